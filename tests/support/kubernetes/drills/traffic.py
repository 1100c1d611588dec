"""Runs JMS, AMQP and MQTT clients against a release, and checks that they receive what was confirmed, in order.

Each client sends numbered persistent messages and prints the events of `support.ledger`. It consumes most messages at
once. Every `HELD_EVERY`th goes to a destination that has no consumer until a line arrives on standard input, so those
messages must survive the fault in the store.
"""

import os
import subprocess
import sys
import threading
import time
import uuid
from collections import defaultdict
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Self

from support import ROOT
from support.java.classes import Classes
from support.java.programs import LIBRARIES
from support.kubernetes.waiting import until
from support.ledger import Ledger

SINGLE_ADDRESS_CLIENTS = ("jms", "amqp", "mqtt")
CLIENTS = (*SINGLE_ADDRESS_CLIENTS, "jms-pods")
HELD_EVERY = 4
DRAIN_SECONDS = 90
JAVA = ("java", "-Xmx96m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1")
CLASSES = Classes([Path(__file__).with_name("JmsClient.java")], "-cp", LIBRARIES)


@dataclass(frozen=True)
class Target:
    service_host: str
    pod_hosts: list[str]
    user: str
    password: str


def failover_url(*hosts: str) -> str:
    return "failover:({})".format(",".join(f"tcp://{host}:61616" for host in hosts))


class Traffic:
    """Enter it in a thread that is inside the cluster's network."""

    def __init__(self, target: Target, interval_ms: int = 400) -> None:
        self.target, self.interval_ms = target, interval_ms
        self.ledger = Ledger(CLIENTS)
        self.started = time.monotonic()
        self.highest: dict[tuple[str, bool], int] = defaultdict(int)
        self.processes: list[subprocess.Popen[str]] = []

    def __enter__(self) -> Self:
        target = self.target
        environment = os.environ | {
            "PYTHONPATH": f"{ROOT}/tests",
            "LEDGER_USER": target.user,
            "LEDGER_PASSWORD": target.password,
            "LEDGER_PREFIX": f"ledger-{uuid.uuid4().hex[:8]}",
            "LEDGER_INTERVAL_MS": str(self.interval_ms),
            "LEDGER_HELD_EVERY": str(HELD_EVERY),
        }
        urls = [f"jms={failover_url(target.service_host)}", f"jms-pods={failover_url(*target.pod_hosts)}"]
        for command in (
            [*JAVA, "-cp", f"{CLASSES.compile()}:{LIBRARIES}", "JmsClient", *urls],
            [sys.executable, "-m", "support.kubernetes.drills.clients", target.service_host],
        ):
            process = subprocess.Popen(
                command, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
            )
            self.processes.append(process)
            threading.Thread(target=self.read, args=(process,), daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        for process in self.processes:
            process.kill()
            process.wait()

    def now(self) -> float:
        return time.monotonic() - self.started

    def read(self, process: subprocess.Popen[str]) -> None:
        for line in process.stdout or ():
            name, event, detail = line.split(" ", 2)
            if event == "received" and int(detail) not in self.ledger.accounts[name].received:
                self.first_delivery(name, int(detail))
            elif event == "retry":
                print(time.strftime("%T"), line, end="", file=sys.stderr)
            self.ledger.record(line, self.now())

    def first_delivery(self, name: str, number: int) -> None:
        destination = (name, number % HELD_EVERY == 0)
        if number < self.highest[destination]:
            self.ledger.record(f"{name} violation {number} arrived after {self.highest[destination]}", self.now())
        self.highest[destination] = max(number, self.highest[destination])
        self.ledger.record(f"{name} progress", self.now())

    def wait(self, what: str, condition: Callable[[], bool]) -> None:
        def check() -> bool:
            assert not self.ledger.violations(), self.ledger.violations()
            assert all(process.poll() is None for process in self.processes), "a client exited"
            return condition()

        until(what, check)

    def confirmed(self) -> dict[str, int]:
        return {name: len(account.confirmed) for name, account in self.ledger.accounts.items()}

    def flows(self) -> None:
        """Waits until each client has sent and received more messages, and has added a held one."""
        accounts = self.ledger.accounts
        goals = {name: account.steps + HELD_EVERY + 1 for name, account in accounts.items()}
        for name in CLIENTS:
            self.wait(f"messages of {name} flow", lambda: accounts[name].steps >= goals[name])  # noqa: B023

    def take_pauses(self) -> dict[str, float]:
        """Each client's longest time without a new message since the previous call, in seconds."""
        with self.ledger.lock:
            pauses = {name: account.pause(self.now()) for name, account in self.ledger.accounts.items()}
            for account in self.ledger.accounts.values():
                account.longest_pause = 0
        return pauses

    def verify(self) -> None:
        """Stops the sends, consumes the held messages, and fails if a confirmed message does not arrive."""
        self.flows()
        for process in self.processes:
            print("drain", file=process.stdin, flush=True)
        deadline = self.now() + DRAIN_SECONDS

        def is_complete() -> bool:
            losses = self.ledger.losses()
            assert not losses or self.now() < deadline, losses
            return not losses

        self.wait("every confirmed message arrives", is_complete)
        assert not self.ledger.violations(), self.ledger.violations()
