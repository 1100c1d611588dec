"""Measures a broker's resident memory for each idle connection."""

import re
import resource
import socket
import struct
import time
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

# Below the broker's listen backlog.
BATCH = 200
QUEUES = 100
WAIT_SECONDS = 60
# On a slow machine, the first clients would reach AMQP's idle timeout before the last ones have connected.
HEARTBEAT_SECONDS = 10


@dataclass
class Opening:
    """What a client sends, and the bytes that show that the broker has accepted all of it."""

    request: bytes
    confirmation: bytes
    heartbeat: bytes = b""


def mqtt(number: int) -> Opening:
    """A clean session with one QoS 1 subscription to a topic of its own."""

    def text(value: str) -> bytes:
        return struct.pack(">H", len(value)) + value.encode()

    connect = text("MQTT") + b"\x04\x02\x02\x58" + text(f"device-{number}")
    subscribe = b"\x00\x01" + text(f"devices/{number}/commands") + b"\x01"
    return Opening(
        bytes([0x10, len(connect)]) + connect + bytes([0x82, len(subscribe)]) + subscribe, b"\x90\x03\0\x01\x01"
    )


def amqp(number: int) -> Opening:
    """One session with a receiver that has credit, on a queue that it shares with other connections."""

    def text(value: str) -> bytes:
        return bytes([0xA1, len(value)]) + value.encode()

    def composite(descriptor: int, *fields: bytes) -> bytes:
        body = b"".join(fields)
        return bytes([0, 0x53, descriptor, 0xC0, len(body) + 1, len(fields)]) + body

    def frame(descriptor: int, *fields: bytes) -> bytes:
        body = composite(descriptor, *fields)
        return struct.pack(">IBBH", len(body) + 8, 2, 0, 0) + body

    null, true, zero, window = b"\x40", b"\x41", b"\x43", b"\x52\xff"
    queue = f"idle.{number % QUEUES}.jobs"
    frames = (
        frame(0x10, text(f"client-{number}")),
        frame(0x11, null, zero, window, window),
        frame(0x12, text("receiver"), zero, true, null, null, composite(0x28, text(queue)), composite(0x29)),
        frame(0x13, null, window, zero, window, zero, zero, window),
    )
    return Opening(b"AMQP\0\x01\0\0" + b"".join(frames), queue.encode(), b"\0\0\0\x08\x02\0\0\0")


def resident_kib(pid: int) -> int:
    """Anonymous memory only: pages of the executable do not depend on the number of connections."""
    return int(re.findall(r"RssAnon:\s+(\d+)", Path(f"/proc/{pid}/status").read_text())[0])


def kib_per_connection(pid: int, port: int, opening: Callable[[int], Opening], count: int) -> float:
    hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    before = resident_kib(pid)
    clients: list[socket.socket] = []
    heartbeat_due = time.monotonic() + HEARTBEAT_SECONDS
    with ExitStack() as stack:
        for first in range(0, count, BATCH):
            openings = [opening(number) for number in range(first, min(first + BATCH, count))]
            for one in openings:
                clients.append(stack.enter_context(socket.create_connection(("127.0.0.1", port), WAIT_SECONDS)))
                clients[-1].sendall(one.request)
            for client, one in zip(clients[first:], openings, strict=True):
                received = b""
                while one.confirmation not in received:
                    more = client.recv(4096)
                    assert more, f"the broker closed a connection after {received!r}"
                    received += more
            if time.monotonic() > heartbeat_due:
                heartbeat_due = time.monotonic() + HEARTBEAT_SECONDS
                for client in clients:
                    client.sendall(openings[0].heartbeat)
        after = resident_kib(pid)
        established = 1
        states = (client.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 1)[0] for client in clients)
        assert all(state == established for state in states), "the broker closed an idle connection"
    return (after - before) / count
