"""A proxy between a broker and its database that can disturb the transaction which writes one particular message.

It looks for the message's body in the traffic, so the connection must not use TLS.
"""

import socket
import threading
from collections.abc import Callable
from typing import Any

from support.networks.link import Address, Link, shut_down
from support.services.databases import Server

MARKER = b"-the-marked-message-"
# PostgreSQL commits a single statement when it gets the Sync message that follows it.
POSTGRES_COMMIT = b"S\0\0\0\x04"
MYSQL_COMMIT = b"COMMIT"


class Tap(socket.socket):
    """The proxy's end of one connection from the broker."""

    def __init__(self, dialer: socket.socket, link: "Tripwire") -> None:
        super().__init__(fileno=dialer.detach())
        self.link = link
        self.is_marked = False
        self.rest = b""

    def recv(self, size: int, flags: int = 0) -> bytes:
        if not self.rest:
            data = super().recv(size, flags)
            self.link.markers += data.count(MARKER)
            self.is_marked |= bool(self.link.fault) and MARKER in data
            if not (self.is_marked and self.link.before and self.link.before in data):
                return data
            start = data.rindex(self.link.before)
            self.rest = data[start:]
            if start:
                return data[:start]
        self.link.trip(self)
        data, self.rest = self.rest, b""
        return data

    def sendall(self, data: Any, flags: int = 0) -> None:
        if self.is_marked and self.link.at_reply and self.link.at_reply():
            self.link.trip(self)
        super().sendall(data, flags)


class Tripwire(Link):
    """Each method arms the proxy for the next transaction that contains `MARKER`. `tripped` reports the fault."""

    def __init__(self, server: Server) -> None:
        self.commit = POSTGRES_COMMIT if server.is_postgres else MYSQL_COMMIT
        # How often the broker has sent the marker.
        self.markers = 0
        self.tripped = threading.Event()
        self.arm(None)
        super().__init__([("127.0.0.1", server.port)])
        self.port = self.addresses[0][1]

    def relay(self, dialer: socket.socket, target: Address) -> None:
        super().relay(Tap(dialer, self), target)

    def arm(
        self, fault: Callable[[Tap], None] | None, before: bytes = b"", at_reply: Callable[[], bool] | None = None
    ) -> None:
        """The fault occurs `before` the server gets these bytes, or at the first reply for which `at_reply` holds."""
        self.tripped.clear()
        self.fault, self.before, self.at_reply = fault, before, at_reply

    def trip(self, tap: Tap) -> None:
        fault = self.fault
        self.arm(None)
        self.tripped.set()
        if fault:
            fault(tap)

    def stall_in_packet(self) -> None:
        """The server gets the statement up to the marker. Then the proxy freezes."""
        self.arm(lambda _: self.freeze(), before=MARKER)

    def stall_before_commit(self) -> None:
        """The server executes the statements, and so holds the lock row. Then the proxy freezes."""
        self.arm(lambda _: self.freeze(), before=self.commit)

    def lose_commit(self) -> None:
        """Closes the connection instead of passing the commit on."""

        def drop(tap: Tap) -> None:
            tap.rest = b""
            shut_down(tap)

        self.arm(drop, before=self.commit)

    def lose_commit_reply(self, is_committed: Callable[[], bool]) -> None:
        """Closes the connection instead of passing on the first reply after the commit."""
        self.arm(shut_down, at_reply=is_committed)

    def delay_commit(self, release: threading.Event) -> None:
        """Closes the broker's side of the connection at the commit, which the server gets only after `release`."""

        def hold(tap: Tap) -> None:
            shut_down(tap)
            release.wait()

        self.arm(hold, before=self.commit)
