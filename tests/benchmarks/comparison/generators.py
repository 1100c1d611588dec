"""Runs the load generators: load/queue.c, Bench.java with ActiveMQ's JMS client, and load/peers."""

import json
import subprocess
from collections.abc import Callable
from dataclasses import asdict, dataclass, field
from pathlib import Path
from subprocess import PIPE

from benchmarks.comparison.plan import Load
from cluster_handle import NotReached
from support.java.programs import CLASS_PATH, compile_sources

SOURCES = Path(__file__).resolve().parents[1] / "load"


@dataclass(frozen=True)
class Timing:
    warm_up: float
    seconds: float


@dataclass(frozen=True)
class Report:
    """`messages` includes those before and after the measured time. Only a fixed rate has `latencies_us`.

    With them, load/peers also reports the Unix time at which the first measured send was due.
    """

    per_second: float
    messages: int
    client_us: float
    p50_us: int = 0
    latencies_us: list[int] = field(default_factory=list)
    began: float = 0


def compile_program(name: str, folder: Path, *libraries: str) -> Path:
    program = folder / f"{name}-program"
    if not program.exists():
        subprocess.run(["cc", "-O2", "-Wall", "-o", program, SOURCES / f"{name}.c", *libraries], check=True)
    return program


def words(load: Load, timing: Timing, **more: object) -> list[str]:
    return [f"{key}={value}" for key, value in (asdict(load) | asdict(timing) | more).items()]


class Lean:
    def __init__(self, folder: Path) -> None:
        self.program = compile_program("queue", folder, "-lssl")

    def run(self, protocol: str, port: int, tls: bool, load: Load, timing: Timing) -> Report:
        command = [str(self.program), *words(load, timing, protocol=protocol, port=port, tls=int(tls))]
        done = subprocess.run(command, capture_output=True, text=True)
        if done.returncode != 0:
            raise NotReached(done.stderr.strip() or f"the load generator ended with {done.returncode}")
        return Report(**json.loads(done.stdout))


class Jvm:
    """One JVM for all runs, started by the first. `prepare` compiles the program and returns its command."""

    def __init__(self, prepare: Callable[[], list[str]]) -> None:
        self.prepare = prepare
        self.process: subprocess.Popen[str] | None = None

    def run(self, port: int, tls: bool, load: Load, timing: Timing, **more: object) -> Report:
        if not self.process:
            self.process = subprocess.Popen(self.prepare(), stdin=PIPE, stdout=PIPE, text=True)
        assert self.process.stdin and self.process.stdout
        broker = f"{'ssl' if tls else 'tcp'}://127.0.0.1:{port}"
        print(*words(load, timing, broker=broker, **more), file=self.process.stdin, flush=True)
        answer = self.process.stdout.readline()
        if not answer:
            self.stop()
            raise NotReached("the Java client failed")
        return Report(**json.loads(answer))

    def pids(self) -> list[int]:
        return [self.process.pid] if self.process else []

    def stop(self) -> None:
        if self.process:
            self.process.kill()
            self.process.wait()
            self.process = None


class Jms(Jvm):
    def __init__(self, trust_store: Path | None = None, password: str = "") -> None:
        super().__init__(self.compiled)
        self.command = ["java", "-Xms1g", "-Xmx1g", "-cp", CLASS_PATH]
        if trust_store:
            self.command += [f"-Djavax.net.ssl.trustStore={trust_store}"]
            self.command += [f"-Djavax.net.ssl.trustStorePassword={password}"]
        self.command += ["-Djdk.tls.client.cipherSuites=TLS_AES_128_GCM_SHA256", "replicamq.bench.Bench"]

    def compiled(self) -> list[str]:
        compile_sources()
        return self.command
