"""A TCP proxy on loopback that truncates, delays and corrupts a server's replies. Requests pass unchanged.

with FaultyProxy(server_port, seed=7) as proxy:
    ...  # point the broker at proxy.port
    injection = proxy.inject(truncate, skip=2)
    ...  # make the broker talk to the server
    injection.wait_until_closed()
"""

import contextlib
import random
import socket
import threading
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from typing import Literal, Self

READ_BYTES = 1 << 16


@dataclass(frozen=True)
class Reply:
    """The bytes that the client gets in place of a reply, and what happens to the connection afterward."""

    data: bytes
    delay: float = 0
    # "stall" keeps the client's connection open and discards all later replies.
    then: Literal["continue", "close", "stall"] = "continue"


Fault = Callable[[bytes, random.Random], Reply]
# Returns the length of the first reply in a buffer, or None if its header is incomplete.
Framing = Callable[[bytes], int | None]


def truncate(data: bytes, rng: random.Random) -> Reply:
    """Closes the connection in the middle of the reply."""
    return Reply(data[: rng.randrange(len(data))], then="close")


def stall(data: bytes, rng: random.Random) -> Reply:
    """Goes silent in the middle of the reply."""
    return Reply(data[: rng.randrange(len(data))], then="stall")


def corrupt(data: bytes, rng: random.Random) -> Reply:
    """Changes one byte. The result may still be well-formed."""
    at = rng.randrange(len(data))
    return Reply(data[:at] + bytes([data[at] ^ rng.randrange(1, 256)]) + data[at + 1 :])


def garbage(data: bytes, rng: random.Random) -> Reply:
    """Replaces the reply with as many random bytes."""
    return Reply(rng.randbytes(len(data)))


def delay(seconds: float) -> Fault:
    return lambda data, _: Reply(data, delay=seconds)


def replace(replacement: bytes) -> Fault:
    return lambda _data, _rng: Reply(replacement)


def overwrite(offset: int, patch: bytes) -> Fault:
    """Overwrites a field, such as a length."""
    return lambda data, _: Reply(data[:offset] + patch + data[offset + len(patch) :])


def length_prefixed(buffer: bytes) -> int | None:
    """The framing of ZooKeeper and OpenWire."""
    return 4 + int.from_bytes(buffer[:4]) if len(buffer) >= 4 else None


@dataclass
class Injection:
    fault: Fault
    skip: int
    when: Callable[[bytes], bool]
    applied: threading.Event = field(default_factory=threading.Event)
    # Set when the connection that got the fault has ended.
    closed: threading.Event = field(default_factory=threading.Event)

    def wait_until_applied(self, timeout: float = 60) -> None:
        assert self.applied.wait(timeout), "the server sent no matching reply"

    def wait_until_closed(self, timeout: float = 60) -> None:
        self.wait_until_applied(timeout)
        assert self.closed.wait(timeout), "the client kept the connection after the fault"


class FaultyProxy:
    """Forwards `port` to `server_port`. Without `framing`, each read from the server counts as one reply."""

    def __init__(
        self, server_port: int, seed: int = 0, framing: Framing = len, address: tuple[str, int] = ("127.0.0.1", 0)
    ) -> None:
        self.server_port = server_port
        # The number of connections accepted so far.
        self.connections = 0
        self._framing = framing
        self._rng = random.Random(seed)
        self._lock = threading.Lock()
        self._injection: Injection | None = None
        self._clients: set[socket.socket] = set()
        self._listener = socket.create_server(address)
        self.port: int = self._listener.getsockname()[1]
        self._acceptor = threading.Thread(target=self._accept, daemon=True)
        self._acceptor.start()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def inject(self, fault: Fault, skip: int = 0, when: Callable[[bytes], bool] = bool) -> Injection:
        """Applies `fault` once, on any connection, after `skip` replies that match `when`. Replaces a pending fault."""
        with self._lock:
            self._injection = Injection(fault, skip, when)
            return self._injection

    def heal(self) -> None:
        """Cancels a pending fault."""
        with self._lock:
            self._injection = None

    def disconnect(self) -> None:
        """Closes the current connections."""
        with self._lock:
            for client in self._clients:
                _shut_down(client)

    def close(self) -> None:
        _shut_down(self._listener)
        self._acceptor.join()
        self._listener.close()
        self.disconnect()

    def _accept(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                client, _ = self._listener.accept()
                with self._lock:
                    self.connections += 1
                    self._clients.add(client)
                threading.Thread(target=self._serve, args=(client,), daemon=True).start()

    def _serve(self, client: socket.socket) -> None:
        applied: list[Injection] = []
        ended = threading.Event()
        with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", self.server_port)) as server:
            for end in (client, server):
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            replies = threading.Thread(target=self._forward, args=(server, client, applied, ended), daemon=True)
            replies.start()
            with contextlib.suppress(OSError):
                while request := client.recv(READ_BYTES):
                    # A stalled connection outlives the server's end of it.
                    with contextlib.suppress(OSError):
                        server.sendall(request)
            ended.set()
            _shut_down(server)
            _shut_down(client)
            replies.join()
        with self._lock:
            self._clients.discard(client)
        client.close()
        for injection in applied:
            injection.closed.set()

    def _forward(
        self, server: socket.socket, client: socket.socket, applied: list[Injection], ended: threading.Event
    ) -> None:
        is_stalled = False
        with contextlib.suppress(OSError):
            for data in self._replies(server):
                if is_stalled:
                    continue
                reply = self._alter(data, applied)
                if ended.wait(reply.delay):
                    break
                client.sendall(reply.data)
                if reply.then == "close":
                    break
                is_stalled = reply.then == "stall"
        if not is_stalled:
            _shut_down(client)

    def _replies(self, server: socket.socket) -> Iterator[bytes]:
        buffer = b""
        while data := server.recv(READ_BYTES):
            buffer += data
            while buffer and (length := self._framing(buffer)) and length <= len(buffer):
                yield buffer[:length]
                buffer = buffer[length:]

    def _alter(self, data: bytes, applied: list[Injection]) -> Reply:
        with self._lock:
            injection = self._injection
            if injection is None or not injection.when(data):
                return Reply(data)
            if injection.skip:
                injection.skip -= 1
                return Reply(data)
            self._injection = None
            reply = injection.fault(data, self._rng)
        applied.append(injection)
        injection.applied.set()
        return reply


def _shut_down(end: socket.socket) -> None:
    with contextlib.suppress(OSError):
        end.shutdown(socket.SHUT_RDWR)
