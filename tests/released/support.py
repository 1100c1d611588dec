"""A standalone broker process and a minimal STOMP client, shared by record.py and the test that opens its fixtures."""

import os
import re
import socket
import subprocess
import time
from collections import deque
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

HERE = Path(__file__).resolve().parent
TIMEOUT_SECONDS = 20

# A fixture holds the same records twice, under names that start with one of these words. The "table" records were
# flushed to RocksDB tables by a clean shutdown. The "log" records exist only in the broker's log.
PARTS = ("table", "log")

JARS = ("activemq-client", "geronimo-jms_1.1_spec", "geronimo-j2ee-management-1.1-spec", "hawtbuf", "slf4j-api")
CLASS_PATH = ":".join(f"/usr/share/java/{jar}.jar" for jar in (*JARS, "slf4j-nop"))

ESCAPES = {"\\": "\\\\", ":": "\\c", "\n": "\\n", "\r": "\\r"}
UNESCAPES = {escaped: plain for plain, escaped in ESCAPES.items()}

Headers = Mapping[str, str]


@dataclass(frozen=True)
class Frame:
    command: str
    headers: Headers
    body: bytes

    @property
    def text(self) -> str:
        return self.body.decode()


class Stomp:
    """A STOMP 1.2 connection. Every request waits for its receipt; an ERROR frame or a timeout raises."""

    def __init__(self, port: int, client_id: str | None) -> None:
        self._socket = socket.create_connection(("127.0.0.1", port), TIMEOUT_SECONDS)
        self._input = self._socket.makefile("rb")
        self._messages: deque[Frame] = deque()
        identity = {"client-id": client_id} if client_id else {}
        self._write("CONNECT", {"accept-version": "1.2", "host": "localhost", **identity}, b"")
        self._read()

    def request(self, command: str, headers: Headers, body: bytes = b"") -> None:
        self._write(command, {**headers, "receipt": "done"}, body)
        while (frame := self._read()).command != "RECEIPT":
            self._messages.append(frame)

    def send(self, destination: str, body: str | bytes, headers: Headers | None = None) -> None:
        content = body.encode() if isinstance(body, str) else body
        fixed = {"destination": destination, "persistent": "true", "content-length": str(len(content))}
        self.request("SEND", fixed | dict(headers or {}), content)

    def subscribe(self, destination: str, headers: Headers | None = None) -> None:
        fixed = {"id": destination, "destination": destination, "ack": "client-individual"}
        self.request("SUBSCRIBE", fixed | dict(headers or {}))

    def receive(self) -> Frame:
        return self._messages.popleft() if self._messages else self._read()

    def ack(self, message: Frame) -> None:
        self.request("ACK", {"id": message.headers["ack"]})

    def nack(self, message: Frame, *, requeue: bool = True) -> None:
        self.request("NACK", {"id": message.headers["ack"], "requeue": str(requeue).lower()})

    def close(self) -> None:
        self._input.close()
        self._socket.close()

    def _write(self, command: str, headers: Headers, body: bytes) -> None:
        lines = [command, *(f"{name}:{value.translate(str.maketrans(ESCAPES))}" for name, value in headers.items())]
        self._socket.sendall("\n".join(lines).encode() + b"\n\n" + body + b"\0")

    def _read(self) -> Frame:
        while not (command := self._line()):
            pass
        headers: dict[str, str] = {}
        while line := self._line():
            name, _, value = line.partition(":")
            headers.setdefault(name, re.sub(r"\\.", lambda match: UNESCAPES[match[0]], value))
        body = bytearray(self._input.read(int(headers.get("content-length", 0))))
        while text := self._input.peek().partition(b"\0")[0]:
            body += self._input.read(len(text))
        self._input.read(1)
        if command == "ERROR":
            raise ConnectionError(f"the broker sent an ERROR frame: {headers} {body!r}")
        return Frame(command, headers, bytes(body))

    def _line(self) -> str:
        line = self._input.readline()
        if not line:
            raise ConnectionError("the broker closed the connection")
        return line.decode().removesuffix("\n")


class Broker:
    """A standalone broker on free loopback ports. It accepts STOMP and OpenWire clients on `port` once constructed."""

    def __init__(self, binary: Path, directory: Path, environment: Mapping[str, str] | None = None) -> None:
        self._binary = binary
        self._environment = {name: value for name, value in os.environ.items() if not name.startswith("REPLICAMQ_")}
        with socket.create_server(("127.0.0.1", 0)) as clients, socket.create_server(("127.0.0.1", 0)) as admin:
            self.port: int = clients.getsockname()[1]
            self._admin = f"127.0.0.1:{admin.getsockname()[1]}"
        command = [str(binary), "serve", "--config", str(HERE / "policies.toml"), "--directory", str(directory)]
        command += ["--node", "released", "--log-segment-bytes", "1MiB", "--log", "warn"]
        command += ["--stomp", f"127.0.0.1:{self.port}", "--openwire", "none", "--admin", self._admin]
        self._process = subprocess.Popen(command, env=self._environment | dict(environment or {}))
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while self._process.poll() is None and time.monotonic() < deadline:
            with socket.socket() as probe:
                if probe.connect_ex(("127.0.0.1", self.port)) == 0:
                    return
            time.sleep(0.02)
        self.kill()
        raise RuntimeError(f"the broker did not start on {directory} (exit status {self._process.returncode})")

    @contextmanager
    def connect(self, client_id: str | None = None) -> Iterator[Stomp]:
        client = Stomp(self.port, client_id)
        try:
            yield client
            client.request("DISCONNECT", {})
        finally:
            client.close()

    def cli(self, *arguments: str) -> str:
        """Runs an admin command against this broker and returns its output."""
        command = [str(self._binary), *arguments, "--node", self._admin]
        return subprocess.check_output(command, env=self._environment, text=True, timeout=TIMEOUT_SECONDS)

    def stop(self) -> None:
        """Shuts down cleanly, which flushes RocksDB."""
        self._process.terminate()
        if status := self._process.wait(TIMEOUT_SECONDS):
            raise RuntimeError(f"the broker exited with status {status}")

    def kill(self) -> None:
        self._process.kill()
        self._process.wait()


def run_java(source: str, broker: Broker, *arguments: str) -> None:
    """Runs a program in this folder with the broker's address as its first argument."""
    command = ["java", "-cp", CLASS_PATH, str(HERE / source), f"tcp://127.0.0.1:{broker.port}", *arguments]
    subprocess.run(command, check=True, timeout=120)


def version(text: str) -> tuple[int, ...]:
    """The numbers of the first version in a fixture's name or in the output of `--version`."""
    return tuple(map(int, re.findall(r"\d+", text)[:3]))


def xid(part: str, name: str) -> str:
    """The CLI's notation for a transaction branch that RecordJms.java or RecordStaged.java prepared."""
    return f"XID:[7,globalId={part.encode().hex()},branchId={name.encode().hex()}]"
