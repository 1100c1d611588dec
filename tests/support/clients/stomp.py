"""A stomp.py connection with an inbox that a test can wait on, a bare socket for what stomp.py would not send, and our own tools."""

import itertools
import socket
import subprocess
from functools import partial
from typing import Any

import stomp
import stomp.adapter.ws
from cluster_handle import binary, clean_environment
from stomp_failover import Deliveries, close

WAIT_SECONDS = 20
CONNECTIONS = {"1.0": stomp.Connection10, "1.1": stomp.Connection11, "1.2": stomp.Connection12}


def tool(*arguments) -> subprocess.CompletedProcess:
    """Runs a command of our own to its end."""
    command = [str(binary()), *map(str, arguments)]
    return subprocess.run(command, env=clean_environment(), capture_output=True, text=True, timeout=3 * WAIT_SECONDS)


def over_websocket(hosts: list[tuple[str, int]], **options: Any) -> Any:
    header = ["Sec-WebSocket-Protocol: v12.stomp"]
    return stomp.adapter.ws.WSStompConnection(hosts, ws_path="/ws", header=header, **options)


def receive_growing(transport: Any) -> bytes:
    """stomp.py reads 1 KiB at a time and copies the partial frame each time, which takes seconds for a few megabytes."""
    return transport.socket.recv(max(1024, len(transport._BaseTransport__recvbuf) // 16))


class Inbox(Deliveries):
    """Deliveries, receipts and the CONNECTED frame of one connection."""

    def __init__(self):
        super().__init__()
        self.greeting = None
        self.receipts = set()

    def on_connected(self, frame):
        with self.arrived:
            self.greeting = frame
            self.arrived.notify_all()

    def on_receipt(self, frame):
        with self.arrived:
            self.receipts.add(frame.headers["receipt-id"])
            self.arrived.notify_all()


class Client:
    """Connected once made."""

    def __init__(self, host, version="1.2", heartbeats=None, headers=None, make=None, **connect):
        options = {"prefer_localhost": False, "try_loopback_connect": False, "auto_decode": False}
        if heartbeats:
            options["heartbeats"] = heartbeats
        self.connection = (make or CONNECTIONS[version])([host], **options)
        if make is None:
            self.connection.transport.receive = partial(receive_growing, self.connection.transport)
        self.version = version
        self.inbox = Inbox()
        self.connection.set_listener("inbox", self.inbox)
        self.connection.connect(wait=False, headers=headers or {}, **connect)
        try:
            self.until(lambda: self.inbox.greeting, "CONNECTED")
        except AssertionError:
            # An open socket would keep its client id.
            close(self.connection)
            raise
        self.numbers = itertools.count(1)
        self.taken = 0

    def until(self, condition, what):
        with self.inbox.arrived:
            self.inbox.arrived.wait_for(lambda: condition() or self.inbox.errors or self.inbox.gone, WAIT_SECONDS)
            assert condition(), f"no {what}; errors {self.inbox.errors}, connection gone: {self.inbox.gone}"

    def with_receipt(self, action, *arguments, **options):
        """Does it, and waits for its receipt."""
        receipt = f"r-{next(self.numbers)}"
        action(*arguments, receipt=receipt, **options)
        self.until(lambda: receipt in self.inbox.receipts, f"receipt {receipt}")

    def send(self, destination, body, **headers):
        """Returns once the broker has said that the message is safe. `duplicate_key` sets `_AMQ_DUPL_ID`."""
        key = {"_AMQ_DUPL_ID": headers.pop("duplicate_key")} if "duplicate_key" in headers else {}
        headers = key | {name.replace("_", "-"): value for name, value in headers.items()}
        receipt = f"r-{next(self.numbers)}"
        self.connection.send(destination, body, headers={"persistent": "true", "receipt": receipt, **headers})
        self.until(lambda: receipt in self.inbox.receipts, f"receipt {receipt}")

    def subscribe(self, destination, ack="auto", id="1", **headers):
        headers = {name.replace("_", "-"): value for name, value in headers.items()}
        receipt = f"r-{next(self.numbers)}"
        self.connection.subscribe(destination, id=id, ack=ack, headers={"receipt": receipt, **headers})
        self.until(lambda: receipt in self.inbox.receipts, "receipt for SUBSCRIBE")

    def take(self, count):
        """The next `count` messages, in order."""
        frames = self.inbox.wait(self.taken + count, WAIT_SECONDS)[self.taken :]
        assert len(frames) == count, f"{len(frames)} of {count} messages came; errors {self.inbox.errors}"
        self.taken += count
        return frames

    def take_next(self) -> Any:
        """The next message. Unlike `take`, it allows that later ones have arrived too."""
        self.until(lambda: len(self.inbox.frames) > self.taken, "message")
        self.taken += 1
        return self.inbox.frames[self.taken - 1]

    def bodies(self, count):
        return [frame.body for frame in self.take(count)]

    def ack(self, frame, **options):
        self.answer(self.connection.ack, frame, **options)

    def nack(self, frame, **options):
        self.answer(self.connection.nack, frame, **options)

    def answer(self, action, frame, **options):
        if self.version == "1.2":
            self.with_receipt(action, frame.headers["ack"], **options)
        elif self.version == "1.1":
            self.with_receipt(action, frame.headers["message-id"], frame.headers["subscription"], **options)
        else:
            self.with_receipt(action, frame.headers["message-id"], **options)

    def expect_error(self):
        """The ERROR frame's text; the broker closes the connection after it."""
        with self.inbox.arrived:
            self.inbox.arrived.wait_for(lambda: self.inbox.errors and self.inbox.gone, WAIT_SECONDS)
            assert self.inbox.errors, "no ERROR frame"
            assert self.inbox.gone, "the connection stays open after an ERROR frame"
            return self.inbox.errors[0]

    def close(self):
        close(self.connection)


class Bare:
    """A socket: what is sent is what the test wrote."""

    def __init__(self, host):
        self.socket = socket.create_connection(host, timeout=WAIT_SECONDS)

    def send(self, data: bytes):
        self.socket.sendall(data)

    def frame(self) -> bytes:
        """Up to the next NUL."""
        data = b""
        while not data.endswith(b"\0"):
            byte = self.socket.recv(1)
            assert byte, f"closed after {data!r}"
            data += byte
        return data.lstrip(b"\n")

    def rest(self) -> bytes:
        """Everything until the broker closes."""
        data = b""
        while chunk := self.socket.recv(65536):
            data += chunk
        return data.lstrip(b"\n")

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.socket.close()
