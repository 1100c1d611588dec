"""A broker with default settings survives heavy but legal traffic in a container with 512 MiB of memory."""

import random
import socket
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest

from cluster_handle import binary, free_ports
from support import ROOT
from support.services.containers import docker, require_docker

MIB = 1 << 20
WAIT_SECONDS = 300


class Connection:
    """A bare socket, because stomp.py reads whatever arrives and copies each body several times."""

    def __init__(self, port):
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=WAIT_SECONDS)
        self.input = self.socket.makefile("rb")
        self.write("CONNECT\naccept-version:1.2")
        self.expect("CONNECTED")

    def write(self, head, body=b""):
        for part in (f"{head}\n\n".encode(), body, b"\0"):
            self.socket.sendall(part)

    def expect(self, command):
        """Reads a frame, and returns its body."""
        lines = []
        while (line := self.input.readline()) != b"\n" or not lines:
            assert line, "the broker closed the connection"
            lines += [line.decode().strip()] if line.strip() else []
        headers = dict(line.split(":", 1) for line in lines[1:])
        body = self.input.read(int(headers.get("content-length", 0)) + 1)[:-1]
        assert lines[0] == command, body
        return body

    def send(self, queue, body, headers="receipt:sent", has_length=True):
        length = f"\ncontent-length:{len(body)}" if has_length else ""
        self.write(f"SEND\ndestination:/queue/{queue}\npersistent:true\n{headers}{length}", body)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.input.close()
        self.socket.close()


@pytest.fixture
def port():
    require_docker()
    subprocess.run([ROOT / "deploy/docker/base-image"], check=True, capture_output=True)
    (port,) = free_ports(1)
    limits = ["--memory", "512m", "--memory-swap", "512m", "--ulimit", "nofile=20000", "--network", "host"]
    serve = ["serve", "--directory", "/data", "--stomp", f"127.0.0.1:{port}", "--openwire", "none", "--admin", "none"]
    mount = f"{binary()}:/replicamq:ro"
    container = docker("run", "-d", *limits, "-v", mount, "debian:bookworm-slim", "/replicamq", *serve).strip()
    try:
        deadline = time.monotonic() + WAIT_SECONDS
        while True:
            with socket.socket() as probe:
                if probe.connect_ex(("127.0.0.1", port)) == 0:
                    break
            assert is_running(container) and time.monotonic() < deadline
        yield port
        assert is_running(container)
        print(docker("exec", container, "grep", "VmHWM", "/proc/1/status"))
    finally:
        print(docker("logs", container))
        docker("rm", "-f", container)


def is_running(container):
    return docker("inspect", "--format", "{{.State.Running}}", container).strip() == "true"


def produce(port, producers, body, count=1, has_length=True):
    def one(_):
        with Connection(port) as producer:
            for _ in range(count):
                producer.send("in", body, has_length=has_length)
                producer.expect("RECEIPT")

    with ThreadPoolExecutor(producers) as pool:
        list(pool.map(one, range(producers)))


@pytest.mark.long
@pytest.mark.parametrize(
    ("producers", "size", "count", "has_length"),
    [(50, 10 * MIB, 1, True), (500, MIB, 2, True), (500, MIB, 1, False), (500, MIB // 2, 2, True)],
)
def test_every_producer_gets_its_receipts(port, producers, size, count, has_length):
    produce(port, producers, random.randbytes(size).replace(b"\0", b"x"), count, has_length)


@pytest.mark.long
@pytest.mark.parametrize("size", [MIB, MIB // 4])
def test_consumers_that_do_not_read_stop_neither_producers_nor_other_consumers(port, size):
    body = random.randbytes(size)
    produce(port, 10, body, count=60 * MIB // size)
    with ExitStack() as stack:
        for number in range(50):
            stuck = stack.enter_context(Connection(port))
            stuck.write(f"SUBSCRIBE\nid:1\ndestination:/queue/in\nack:{'client' if number % 2 else 'auto'}")
        produce(port, 50, body, count=4 * MIB // size)
        reader = stack.enter_context(Connection(port))
        reader.send("other", body, "x:y")
        reader.write("SUBSCRIBE\nid:1\ndestination:/queue/other")
        assert hash(reader.expect("MESSAGE")) == hash(body)


def test_a_transaction_of_256_mib_in_small_messages(port):
    body, count = random.randbytes(16 << 10), 16 << 10
    with Connection(port) as client:
        client.write("BEGIN\ntransaction:t")
        for _ in range(count):
            client.send("in", body, "transaction:t")
        client.write("COMMIT\ntransaction:t\nreceipt:done")
        client.expect("RECEIPT")
        client.write("SUBSCRIBE\nid:1\ndestination:/queue/in")
        assert all(client.expect("MESSAGE") == body for _ in range(count))
