"""A wide-area network between two sites: TCP proxies on loopback that delay, throttle, freeze and cut their traffic."""

import contextlib
import math
import queue
import socket
import subprocess
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass, field

from cluster_handle import free_ports
from support.namespace import network_namespace
from support.networks.link import Address, shut_down

SITES = ("east", "west")
CHUNK_BYTES = 256 << 10
# A sender blocks when this many reads of one connection are in transit.
CHUNKS_MAX = 128


@dataclass
class Direction:
    """The traffic toward one site, whichever site opened the connection."""

    delivered: int = 0
    # Data is held back once `delivered` reaches this.
    limit: float = math.inf


@dataclass
class Pipe:
    """One half of a connection."""

    source: socket.socket
    sink: socket.socket
    direction: Direction
    # Each chunk with the time at which it is due. An empty chunk ends the stream.
    chunks: queue.Queue[tuple[float, bytes]] = field(default_factory=lambda: queue.Queue(CHUNKS_MAX))
    is_cut: bool = False


class Wan:
    """`round_trip`, in seconds, and `bytes_per_second` may be changed at any time."""

    def __init__(self, round_trip: float = 0.0) -> None:
        self.round_trip = round_trip
        self.bytes_per_second: float | None = None
        self.listeners: list[socket.socket] = []
        self._changed = threading.Condition()
        self._directions = {site: Direction() for site in SITES}
        self._pipes: list[Pipe] = []
        self._is_cut = False

    def listen(self, target: Address, dialer: str = "east", acceptor: str = "west") -> Address:
        """Returns the address at which the site `dialer` reaches `target`, a port of the site `acceptor`."""
        address = "127.0.0.1", free_ports(1)[0]
        listener = socket.create_server(address)
        self.listeners.append(listener)

        def accept() -> None:
            with contextlib.suppress(OSError), listener:
                while True:
                    spawn(self._relay, listener.accept()[0], target, dialer, acceptor)

        spawn(accept)
        return address

    def cut(self) -> None:
        """Closes all connections, drops the data in transit, and closes new connections until `restore`."""
        with self._changed:
            self._is_cut = True
            for pipe in self._pipes:
                pipe.is_cut = True
                shut_down(pipe.sink)
            self._pipes.clear()
            self._changed.notify_all()

    def freeze(self, toward: str | None = None) -> None:
        """Holds back the data for one site or both, and keeps the connections open."""
        for site in [toward] if toward else SITES:
            self.freeze_after(0, site)

    def freeze_after(self, count: int, toward: str) -> None:
        """Delivers `count` more bytes, rounded up to a chunk, and then freezes."""
        with self._changed:
            self._directions[toward].limit = self.delivered(toward) + count
            self._changed.notify_all()

    def is_frozen(self, toward: str) -> bool:
        return self.delivered(toward) >= self._directions[toward].limit

    def delivered(self, toward: str) -> int:
        return self._directions[toward].delivered

    def restore(self) -> None:
        """Ends a cut or a freeze."""
        with self._changed:
            self._is_cut = False
            for direction in self._directions.values():
                direction.limit = math.inf
            self._changed.notify_all()

    def close(self) -> None:
        self.cut()
        shut_down(*self.listeners)

    def _relay(self, near: socket.socket, target: Address, dialer: str, acceptor: str) -> None:
        with contextlib.suppress(OSError), near, socket.socket() as far:
            if self._is_cut:
                return
            far.connect(target)
            for end in (near, far):
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            pipes = [Pipe(near, far, self._directions[acceptor]), Pipe(far, near, self._directions[dialer])]
            with self._changed:
                if self._is_cut:
                    return
                self._pipes += pipes
            for thread in [spawn(work, pipe) for pipe in pipes for work in (self._read, self._write)]:
                thread.join()

    def _read(self, pipe: Pipe) -> None:
        with contextlib.suppress(OSError):
            while data := pipe.source.recv(CHUNK_BYTES):
                pipe.chunks.put((time.monotonic() + self.round_trip / 2, data))
        pipe.chunks.put((time.monotonic() + self.round_trip / 2, b""))

    def _write(self, pipe: Pipe) -> None:
        """Empties the queue even after an error, so that the reader can finish."""
        direction = pipe.direction
        while True:
            due, data = pipe.chunks.get()
            time.sleep(max(0.0, due - time.monotonic()))
            with self._changed:
                self._changed.wait_for(lambda: pipe.is_cut or direction.delivered < direction.limit)
            if not data:
                shut_down(pipe.source, pipe.sink)
                return
            with contextlib.suppress(OSError):
                pipe.sink.sendall(data)
                with self._changed:
                    direction.delivered += len(data)
                if rate := self.bytes_per_second:
                    time.sleep(len(data) / rate)


def spawn(work: Callable[..., None], *arguments: object) -> threading.Thread:
    thread = threading.Thread(target=work, args=arguments, daemon=True)
    thread.start()
    return thread


class PacketLoss(contextlib.ExitStack):
    """Moves the calling thread into a new network namespace, whose firewall drops packets at random."""

    def __init__(self) -> None:
        super().__init__()
        self.enter_context(network_namespace())

    def apply(self, wan: Wan, probability: float) -> None:
        """Affects both directions of a `Wan` that was created inside the namespace."""
        for listener in wan.listeners:
            port = listener.getsockname()[1]
            for end in ("--sport", "--dport"):
                rule = f"-p tcp {end} {port} -m statistic --mode random --probability {probability}"
                subprocess.run(["iptables", "-w", "-A", "INPUT", *rule.split(), "-j", "DROP"], check=True)

    def dropped(self) -> int:
        rules = subprocess.check_output(["iptables", "-w", "-nvxL", "INPUT"], text=True).splitlines()[2:]
        return sum(int(rule.split()[0]) for rule in rules)
