"""Runs a batch of applications against one broker, with one JVM for each client library."""

import json
import select
import subprocess
from collections.abc import Sequence
from contextlib import ExitStack
from functools import cache
from pathlib import Path

from applications.compare import SCENARIOS, Outcome
from applications.draw import Application
from support.activemq.version6 import ActiveMQ6
from support.brokers.servers import Broker
from support.java.classes import Classes
from support.java.maven import JAKARTA, JAVAX, JVM_OPTIONS, resolve

SOURCES = Path(__file__).resolve().parents[1] / "java/applications"
QPID = "org.apache.qpid:qpid-jms-client:2.10.0"
RESPONSE_SECONDS = 800

# The outcome for each seed and scenario.
Outcomes = dict[tuple[int, str], Outcome]


@cache
def java(client: str) -> list[str]:
    sources = sorted(SOURCES.glob("*.java"))
    if client == "qpid":
        libraries = resolve(QPID)
        classes = Classes([*sources, SOURCES / "qpid/Provider.java"], "-proc:none", "-cp", libraries).compile()
        return ["java", *JVM_OPTIONS, "-cp", f"{classes}:{libraries}"]
    return {"activemq6": JAKARTA, "activemq5": JAVAX}[client].java([*sources, SOURCES / "activemq/Provider.java"])


class Program:
    """A running Applications.java. All of its applications have the same client."""

    def __init__(self, applications: Sequence[Application], broker: Broker | ActiveMQ6) -> None:
        first = applications[0]
        self.applications = applications
        self.log = broker.folder / f"{first.client}.log"
        address = "{}:{}".format(*(broker.openwire if first.is_openwire else broker.amqp))
        options = ["-Xmx512m", "-Dorg.slf4j.simpleLogger.defaultLogLevel=off"]
        options.append(f"-DreleasesClientIdsLate={isinstance(broker, ActiveMQ6)}")
        command = [*java(first.client), *options, "Applications", address, *map(str, applications)]
        with self.log.open("w") as log:
            pipe = subprocess.PIPE
            self.process = subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=log, text=True)

    def response(self) -> str:
        assert self.process.stdout
        is_ready = select.select([self.process.stdout], [], [], RESPONSE_SECONDS)[0]
        line = self.process.stdout.readline() if is_ready else ""
        assert line, f"the applications hang or have crashed; {self.log} ends:\n{self.log.read_text()[-4000:]}"
        return line

    def close(self) -> None:
        self.process.kill()
        self.process.communicate()


def ask(programs: Sequence[Program], command: str) -> list[str]:
    for program in programs:
        print(command, file=program.process.stdin, flush=True)
    return [program.response() for program in programs]


def run_batch(applications: Sequence[Application], broker: Broker | ActiveMQ6) -> Outcomes:
    """Starts the broker, and runs all applications at once in each scenario. The restart is a kill."""
    outcomes: Outcomes = {}
    with ExitStack() as stack:
        stack.enter_context(broker)
        programs = []
        for client in sorted({each.client for each in applications}):
            programs.append(Program([each for each in applications if each.client == client], broker))
            stack.callback(programs[-1].close)
        for scenario in SCENARIOS:
            ask(programs, f"open {scenario}")
            ask(programs, "start")
            if scenario == "restart":
                broker.kill()
                broker.start()
            for program, response in zip(programs, ask(programs, "finish"), strict=True):
                for application, values in zip(program.applications, json.loads(response), strict=True):
                    outcomes[application.seed, scenario] = Outcome(**values)
    return outcomes
