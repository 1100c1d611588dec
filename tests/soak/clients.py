"""Starts the client processes, and feeds their events to the ledger."""

import os
import subprocess
import sys
import threading
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Self

from soak.runner import WORKLOADS
from support import ROOT
from support.java import programs as java
from support.ledger import Ledger

JAVA_WORKLOADS = ("jms-transactions", "jms-requests", "jms-durable", "jms-backlog")
JAVA = ("java", "-Xmx192m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", java.CLASS_PATH)
LOGGED_PAUSE_SECONDS = 10


class Clients:
    def __init__(self, folder: Path, jms_uri: str, speed: float, clock: Callable[[], float]) -> None:
        self.folder, self.clock = folder, clock
        self.ledger = Ledger([*JAVA_WORKLOADS, *WORKLOADS])
        self.commands = {"jms": [*JAVA, "replicamq.soak.Soak", jms_uri, str(speed)]} | {
            name: [sys.executable, "-m", "soak.runner", name, str(folder), str(speed)] for name in WORKLOADS
        }
        self.processes: dict[str, subprocess.Popen[str]] = {}
        self.readers: list[threading.Thread] = []

    def __enter__(self) -> Self:
        (self.folder / "clients").mkdir()
        environment = os.environ | {"PYTHONPATH": f"{ROOT}/tests:{ROOT}/deploy:{ROOT}/deploy/python"}
        for name, command in self.commands.items():
            with self.log_of(name).open("a") as log:
                self.processes[name] = subprocess.Popen(
                    command, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True
                )
            self.readers.append(threading.Thread(target=self.read, args=(name,), daemon=True))
            self.readers[-1].start()
        return self

    def __exit__(self, *_: object) -> None:
        for process in self.processes.values():
            process.kill()
            process.wait()
        for reader in self.readers:
            reader.join()

    def log_of(self, name: str) -> Path:
        return self.folder / f"clients/{name}.log"

    def read(self, name: str) -> None:
        with self.log_of(name).open("a", buffering=1) as log:
            for line in self.processes[name].stdout or ():
                now, (workload, event, *_) = self.clock(), line.split()
                pause = now - self.ledger.accounts[workload].last_progress
                self.ledger.record(line, now)
                if event in ("retry", "violation"):
                    log.write(f"{now:7.1f} {line}")
                elif event == "progress" and pause >= LOGGED_PAUSE_SECONDS:
                    log.write(f"{now:7.1f} {workload} resumed after {pause:.0f} s\n")

    def drain(self) -> None:
        """Stops the sends that the ledger tracks. Consumers continue."""
        for process in self.processes.values():
            assert process.stdin
            with suppress(BrokenPipeError):
                print("drain", file=process.stdin, flush=True)

    def exits(self) -> list[str]:
        return [
            f"the client {name} exited with {process.returncode}; see {self.log_of(name)}"
            for name, process in self.processes.items()
            if process.poll() is not None
        ]
