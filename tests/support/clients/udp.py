"""Clients of udp:// connectors: ActiveMQ's own in a JVM, and single datagrams from a socket."""

import functools
import select
import socket
import struct
import subprocess
from pathlib import Path
from typing import Self

from support.brokers.nodes import WAIT_SECONDS
from support.java.classes import Classes
from support.java.programs import LIBRARIES

SOURCE = Path(__file__).with_name("udp_java") / "UdpClient.java"
JVM_OPTIONS = ("-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC")

CONNECTION_INFO, KEEP_ALIVE, FLUSH, CONNECTION_ERROR, BYTES_MESSAGE = 3, 10, 15, 16, 24
RESPONSE, EXCEPTION_RESPONSE, FRAGMENT, REPLAY = 30, 31, 60, 65
RESET = b"\0\0\0\1\xff"


@functools.cache
def classes() -> Path:
    return Classes([SOURCE], "-Xlint:all,-path", "-cp", LIBRARIES).compile()


class JmsError(Exception):
    """A Java exception, as its class and message."""


class Java:
    """Runs UdpClient.java. Calling it runs one of that program's commands."""

    def __init__(self) -> None:
        command = ["java", *JVM_OPTIONS, "-cp", f"{classes()}:{LIBRARIES}", "UdpClient"]
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def __call__(self, *words: object) -> str:
        assert self.process.stdin and self.process.stdout
        print(*words, file=self.process.stdin, flush=True)
        assert select.select([self.process.stdout], [], [], 3 * WAIT_SECONDS)[0], f"no answer to {words}"
        status, _, result = str(self.process.stdout.readline()).strip().partition(" ")
        if status != "ok":
            raise JmsError(result)
        return result

    def send(self, queue: str, numbers: range, size: int = 100) -> None:
        self("send", queue, numbers.start, len(numbers), size)

    def receive(self, queue: str, count: int) -> list[int]:
        return [int(number.rstrip("r")) for number in self("receive", queue, count).split()]

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.process.kill()
        self.process.communicate()


def command(code: int, number: int, fields: bytes = b"", response_required: bool = False) -> bytes:
    return struct.pack(">iBi?", 6 + len(fields), code, number, response_required) + fields


def fragment(number: int, data: bytes) -> bytes:
    return struct.pack(">iBi?i", 10 + len(data), FRAGMENT, number, True, len(data)) + data


def text(value: str) -> bytes:
    return struct.pack(">?H", True, len(value)) + value.encode()


def connection_info(name: str, user: str = "", password: str = "") -> bytes:
    fields = b"\1\x78" + text(name) + text(name) + text(password) + text(user) + bytes(7)
    return command(CONNECTION_INFO, 1, fields, True)


class Datagrams:
    """A socket that counts the bytes in each direction."""

    def __init__(self, address: tuple[str, int]) -> None:
        self.socket = socket.socket(type=socket.SOCK_DGRAM)
        self.socket.connect(address)
        self.socket.settimeout(WAIT_SECONDS)
        self.sent_bytes = self.received_bytes = 0

    def send(self, datagram: bytes) -> None:
        self.sent_bytes += self.socket.send(datagram)

    def receive(self) -> bytes:
        datagram = self.socket.recv(65536)
        self.received_bytes += len(datagram)
        return datagram

    def expect(self, code: int) -> bytes:
        """Skips datagrams of other types."""
        while (datagram := self.receive())[4] != code:
            assert datagram != RESET
        return datagram

    def open(self, opening: bytes) -> None:
        """Proves the address as the Java client does, and repeats the first datagram."""
        self.send(opening)
        self.send(self.expect(KEEP_ALIVE)[:-1] + b"\0")
        self.expect(REPLAY)
        self.send(opening)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.socket.close()
