"""Large messages over STOMP. Cases of other protocols use it to fill and drain the queues `budget-0`, `budget-1`, …"""

import socket
from collections.abc import Callable
from contextlib import AbstractContextManager
from functools import cache
from typing import Protocol

from benchmarks.budget.case import TIMEOUT_SECONDS, Load
from support.brokers.servers import Broker


class Stream(Protocol):
    def sendall(self, data: bytes, /) -> None: ...

    def recv(self, size: int, /) -> bytes: ...


Dial = Callable[[Broker], AbstractContextManager[Stream]]


@cache
def body(size: int) -> bytes:
    """Text that needs no escaping in any protocol."""
    return (b"abcdefghijklmnopqrstuvwxyz" * (size // 26 + 1))[:size]


def queue(number: int) -> str:
    return f"budget-{number}"


def plain(broker: Broker) -> socket.socket:
    return socket.create_connection(broker.stomp, TIMEOUT_SECONDS)


class Stomp:
    def __init__(self, connection: Stream) -> None:
        self.connection = connection
        self.pending = b""
        connection.sendall(b"CONNECT\naccept-version:1.2\nhost:budget\n\n\0")
        self.expect("CONNECTED")

    def read_until(self, end: bytes) -> bytes:
        parts = []
        while end not in self.pending:
            parts.append(self.pending)
            self.pending = self.connection.recv(1 << 20)
            assert self.pending, "the broker closed the connection"
        last, _, self.pending = self.pending.partition(end)
        return b"".join([*parts, last])

    def expect(self, command: str) -> tuple[dict[str, str], bytes]:
        """Reads a frame whose body has no NUL."""
        while not (found := self.read_until(b"\n").decode()):
            pass
        headers = dict(line.decode().split(":", 1) for line in iter(lambda: self.read_until(b"\n"), b""))
        assert found == command, (found, headers)
        return headers, self.read_until(b"\0")

    def request(self, head: str, content: bytes = b"") -> None:
        """`head` is the command and the headers, each with its line feed. Waits for the receipt."""
        for part in (f"{head}receipt:1\n\n".encode(), content, b"\0"):
            self.connection.sendall(part)
        self.expect("RECEIPT")

    def receive(self, destination: str, headers: str = "") -> bytes:
        self.connection.sendall(f"SUBSCRIBE\nid:1\ndestination:{destination}\nack:client\n{headers}\n\0".encode())
        found, content = self.expect("MESSAGE")
        self.request(f"ACK\nid:{found['ack']}\n")
        return content


def fill(broker: Broker, load: Load, text: bool = False, dial: Dial = plain) -> None:
    """Sends one persistent message to each client's queue."""
    content = body(load.body_bytes)
    length = "" if text else f"content-length:{len(content)}\n"

    def client(number: int) -> None:
        with dial(broker) as connection:
            Stomp(connection).request(f"SEND\ndestination:/queue/{queue(number)}\npersistent:true\n{length}", content)

    load.concurrently(client)


def drain(broker: Broker, load: Load, dial: Dial = plain) -> None:
    """Receives one message from each client's queue, and checks its body."""

    def client(number: int) -> None:
        with dial(broker) as connection:
            assert Stomp(connection).receive(f"/queue/{queue(number)}") == body(load.body_bytes)

    load.concurrently(client)


def drain_maps(broker: Broker, load: Load) -> None:
    """Receives one map message from each client's queue as JSON."""

    def client(number: int) -> None:
        with plain(broker) as connection:
            text = Stomp(connection).receive(f"/queue/{queue(number)}", "transformation:jms-map-json\n")
            assert text.startswith(b'{"map"') and len(text) > load.body_bytes

    load.concurrently(client)
