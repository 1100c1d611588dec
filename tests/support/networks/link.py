"""A TCP proxy between two brokers, which a test can cut, freeze or slow down."""

import contextlib
import socket
import threading
import time
from collections.abc import Callable, Sequence

from cluster_handle import free_ports

Address = tuple[str, int]
CHUNK_BYTES = 65536
SLOW_CHUNK_BYTES = 32
SLOW_CHUNK_SECONDS = 0.005


class Link:
    """Listens on one loopback port for each target. `addresses` are those ports, in the order of the targets."""

    def __init__(self, targets: Sequence[Address]) -> None:
        self.addresses = [("127.0.0.1", port) for port in free_ports(len(targets))]
        self.listeners = [socket.create_server(address) for address in self.addresses]
        self.lock = threading.Lock()
        self.sockets: list[socket.socket] = []
        self.is_cut = False
        # Data to the dialing broker arrives in small pieces.
        self.is_slow = False
        # Set while data flows from the dialing broker, and to it.
        self.outbound, self.inbound = threading.Event(), threading.Event()
        self.restore()
        for listener, target in zip(self.listeners, targets, strict=True):
            threading.Thread(target=self.accept, args=(listener, target), daemon=True).start()

    def cut(self) -> None:
        """Closes all connections, drops the data in transit, and closes new connections until `restore`."""
        with self.lock:
            self.is_cut = True
            shut_down(*self.sockets)
            self.sockets.clear()

    def freeze(self, outbound: bool = True, inbound: bool = True) -> None:
        """Holds back data in these directions, and keeps the connections open."""
        if outbound:
            self.outbound.clear()
        if inbound:
            self.inbound.clear()

    def restore(self) -> None:
        self.is_cut = False
        self.outbound.set()
        self.inbound.set()

    def close(self) -> None:
        self.cut()
        self.outbound.set()
        self.inbound.set()
        shut_down(*self.listeners)

    def accept(self, listener: socket.socket, target: Address) -> None:
        with contextlib.suppress(OSError), listener:
            while True:
                threading.Thread(target=self.relay, args=(listener.accept()[0], target), daemon=True).start()

    def relay(self, dialer: socket.socket, target: Address) -> None:
        with contextlib.suppress(OSError), dialer, socket.socket() as acceptor:
            with self.lock:
                if self.is_cut:
                    return
                acceptor.connect(target)
                self.sockets += [dialer, acceptor]
            arguments = (acceptor, dialer, self.inbound, lambda: self.is_slow)
            back = threading.Thread(target=pump, args=arguments, daemon=True)
            back.start()
            pump(dialer, acceptor, self.outbound)
            back.join()


def pump(
    source: socket.socket, sink: socket.socket, flowing: threading.Event, is_slow: Callable[[], bool] = lambda: False
) -> None:
    with contextlib.suppress(OSError):
        sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        while data := source.recv(SLOW_CHUNK_BYTES if is_slow() else CHUNK_BYTES):
            if is_slow():
                time.sleep(SLOW_CHUNK_SECONDS)
            flowing.wait()
            sink.sendall(data)
    flowing.wait()
    shut_down(source, sink)


def shut_down(*sockets: socket.socket) -> None:
    for one in sockets:
        with contextlib.suppress(OSError):
            one.shutdown(socket.SHUT_RDWR)
