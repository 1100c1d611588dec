"""Finds the master, and turns stomp.py's callbacks into a blocking call."""

import itertools
import logging
import os
import queue
import select
import ssl
import threading
import time
from typing import Any

import stomp

BROKERS = os.environ.get("BROKERS", "127.0.0.1:61613,127.0.0.1:61623").split(",")
LOGIN = os.environ.get("BROKER_USER"), os.environ.get("BROKER_PASSWORD")
TLS = ssl.create_default_context(cafile=os.environ.get("BROKER_CA"))
# stomp.py raises the last two if its socket closes in the middle of a call.
CONNECTION_LOST = (OSError, stomp.exception.StompException, AttributeError, TypeError)

# Only the master listens, so a refused connection is not worth a warning.
logging.getLogger("stomp.py").setLevel(logging.CRITICAL)


class TlsSocket:
    """Lets stomp.py's threads take turns. TLS breaks if one writes while another reads."""

    def __init__(self, plain: Any, host: str) -> None:
        self.socket = TLS.wrap_socket(plain, server_hostname=host)
        self.lock = threading.Lock()

    def recv(self, size: int) -> bytes:
        while self.socket.pending() or select.select([self.socket], [], [], 5)[0]:
            with self.lock:
                self.socket.settimeout(0)
                try:
                    return self.socket.recv(size)
                except ssl.SSLWantReadError:
                    pass  # Only a part of a TLS record has arrived.
                finally:
                    self.socket.settimeout(5)
        raise TimeoutError

    def __getattr__(self, name: str) -> Any:
        def locked(*arguments: Any) -> Any:
            with self.lock:
                return getattr(self.socket, name)(*arguments)

        return locked


class Client:
    """One connection. Create a new client when it is lost."""

    def __init__(self, address: str) -> None:
        host, port = address.removeprefix("ssl://").rsplit(":", 1)
        self.frames: queue.Queue[Any] = queue.Queue()
        listener = stomp.ConnectionListener()
        listener.on_connected = listener.on_error = self.frames.put
        listener.on_message = listener.on_receipt = self.frames.put
        listener.on_disconnected = lambda: self.frames.put(None)
        self.connection = stomp.Connection12(
            [(host, int(port))],
            # Heartbeats reveal a master that is frozen or has lost power.
            heartbeats=(5000, 3000),
            timeout=5,
            reconnect_attempts_max=1,
            # Without content-length, JMS consumers receive a TextMessage.
            auto_content_length=False,
        )
        self.connection.set_listener("frames", listener)
        if address.startswith("ssl://"):
            self.use_tls(host)
        self.connection.connect(*LOGIN)
        self.next_frame()  # CONNECTED

    def use_tls(self, host: str) -> None:
        """Replaces stomp.py's set_ssl, with which a busy connection is often lost."""
        transport = self.connection.transport
        open_plain = transport.attempt_connection

        def open_tls() -> None:
            open_plain()
            transport.socket = TlsSocket(transport.socket, host)

        transport.attempt_connection = open_tls

    def next_frame(self) -> Any:
        frame = self.frames.get()
        if frame is None:
            raise ConnectionError("connection lost")
        if frame.cmd == "ERROR":
            raise RuntimeError(f"the broker refused: {frame.body}")
        return frame


def connect() -> Client:
    """Tries each address in turn until the master answers."""
    addresses = itertools.cycle(BROKERS)
    while True:
        address = next(addresses)
        try:
            client = Client(address)
        except ssl.SSLCertVerificationError as error:
            raise SystemExit(f"{address}: {error}") from error
        except CONNECTION_LOST:
            time.sleep(0.2)
        else:
            print(f"connected to {address}", flush=True)
            return client
