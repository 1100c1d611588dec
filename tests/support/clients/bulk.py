"""A STOMP client that pipelines, for hundreds of thousands of messages."""

import itertools
import re
import socket
from collections.abc import Iterable
from contextlib import AbstractContextManager

TIMEOUT_SECONDS = 120
PIPELINE = 2_000
ACK_ID = re.compile(rb"\nack:(.*)")


class Bulk(AbstractContextManager["Bulk"]):
    """A head is a command and its headers, without the last line feed. Bodies have no NUL."""

    def __init__(self, address: tuple[str, int], headers: str = "") -> None:
        self.socket = socket.create_connection(address, TIMEOUT_SECONDS)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.partial = b""
        self.ack_ids: list[bytes] = []
        self.request(f"CONNECT\naccept-version:1.2{headers}")

    def __exit__(self, *_: object) -> None:
        self.socket.close()

    def read(self) -> bool:
        """Returns whether a request was answered."""
        data = self.socket.recv(1 << 20)
        assert data, "the broker closed the connection"
        complete, _, self.partial = (self.partial + data).rpartition(b"\0")
        assert b"ERROR\n" not in complete, complete[-500:]
        self.ack_ids += ACK_ID.findall(complete)
        return b"RECEIPT\n" in complete or b"CONNECTED\n" in complete

    def request(self, head: str, body: str = "") -> None:
        self.socket.sendall(f"{head}\nreceipt:1\n\n{body}\0".encode())
        while not self.read():
            pass

    def send(self, destinations: Iterable[str], body: str = "x" * 100) -> None:
        """One persistent message for each destination, which further header lines may follow."""
        heads = (f"SEND\npersistent:true\ndestination:{it}" for it in destinations)
        while batch := list(itertools.islice(heads, PIPELINE)):
            self.socket.sendall("".join(f"{head}\n\n{body}\0" for head in batch[:-1]).encode())
            self.request(batch[-1], body)

    def subscribe(self, destination: str) -> None:
        self.request(f"SUBSCRIBE\nid:1\nack:client-individual\ndestination:{destination}")

    def settle(self, count: int, command: bytes = b"ACK") -> None:
        while count:
            while not self.ack_ids:
                self.read()
            ids, self.ack_ids = self.ack_ids[:count], self.ack_ids[count:]
            self.socket.sendall(b"".join(b"%s\nid:%s\n\n\0" % (command, it) for it in ids))
            count -= len(ids)
