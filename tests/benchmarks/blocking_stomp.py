"""A minimal blocking STOMP client."""

from typing import Protocol


class Stream(Protocol):
    def sendall(self, data: bytes, /) -> None: ...

    def recv(self, size: int, /) -> bytes: ...


class Stomp:
    def __init__(self, connection: Stream, headers: str = "", host: str = "budget") -> None:
        self.connection = connection
        self.pending = b""
        connection.sendall(f"CONNECT\naccept-version:1.2\nhost:{host}\n{headers}\n\0".encode())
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
