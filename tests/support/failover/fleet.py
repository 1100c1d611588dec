"""Third-party clients that each send a persistent message to themselves once a second, and wait for it.

The password of the user NAME is NAME-secret.
"""

import functools
import os
import re
import subprocess
import sys
import threading
import time
from collections import Counter
from collections.abc import Iterable, Sequence
from contextlib import ExitStack
from pathlib import Path

from support.brokers.nodes import until
from support.java.maven import JAKARTA, Client
from support.sites.site import SiteNode

HERE = Path(__file__).parent
ROOT = HERE.parents[2]
QPID = "org.apache.qpid:qpid-jms-client:2.10.0"
# Paho uses select(), which limits the descriptors of a process.
USERS_PER_PROCESS = 250


@functools.cache
def java(client: Client = JAKARTA) -> list[str]:
    """The first call may download, so it must happen outside a network namespace."""
    return client.java([HERE / "Echo.java"], *([QPID] if client == JAKARTA else []))


def documented_urls(page: str, scheme: str, nodes: Sequence[SiteNode]) -> list[str]:
    return printed_urls((ROOT / page).read_text(), scheme, nodes)


def printed_urls(text: str, scheme: str, nodes: Sequence[SiteNode]) -> list[str]:
    """The `failover:` URLs in a text, with their options but with the addresses of `nodes`."""
    ports = [node.address("amqp" if scheme == "amqp" else "openwire")[1] for node in nodes]
    found = re.findall(rf"failover:\({scheme}://[^?)]*(\?[^,)]*)?\)(\?[\w.&=]*)?", text)
    assert found, f"no {scheme} URL in {text[:200]!r}"
    return [
        f"failover:({','.join(f'{scheme}://127.0.0.1:{port}{inner}' for port in ports)}){outer}"
        for inner, outer in found
    ]


class Fleet(ExitStack):
    """Each client pauses between its round trips."""

    def __init__(self, pause_seconds: int = 1) -> None:
        super().__init__()
        self.variables = os.environ | {"ECHO_PAUSE_SECONDS": str(pause_seconds)}
        self.processes: list[subprocess.Popen[str]] = []
        self.events: Counter[str] = Counter()
        self.round_trips: dict[str, list[float]] = {}

    def add_java(self, url: str, users: Sequence[str], *options: str, client: Client = JAKARTA) -> None:
        factory = "qpid.jms.Jms" if "(amqp" in url else "activemq.ActiveMQ"
        quiet = "-Dorg.slf4j.simpleLogger.defaultLogLevel=off"
        self._start([*java(client), quiet, *options, "Echo", f"org.apache.{factory}ConnectionFactory", url], users)

    def add_python(self, protocol: str, nodes: Sequence[SiteNode], users: Sequence[str], ca: str = "") -> None:
        ports = ",".join(str(node.address(protocol)[1]) for node in nodes)
        for first in range(0, len(users), USERS_PER_PROCESS):
            self._start([sys.executable, str(HERE / "echo.py"), protocol, ports, ca], users[first:][:USERS_PER_PROCESS])

    def add_crowd(self, nodes: Sequence[SiteNode], users: Sequence[str], ca: str) -> None:
        ports = ",".join(str(node.stomp[1]) for node in nodes)
        self._start([sys.executable, str(HERE / "crowd.py"), ports, ca], users)

    def _start(self, command: list[str], users: Sequence[str]) -> None:
        self.round_trips |= {user: [] for user in users}
        command = [*command, *users]
        process = subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, env=self.variables
        )
        self.processes.append(self.enter_context(process))
        reader = threading.Thread(target=self._read, args=(process.stdout,))
        reader.start()
        self.callback(reader.join)
        self.callback(process.kill)

    def wake(self) -> None:
        """Ends the pause of the Java clients, whose libraries hide a disconnection."""
        for process in self.processes:
            print(file=process.stdin, flush=True)

    def _read(self, lines: Iterable[str]) -> None:
        for user, _, event in (line.strip().partition(" ") for line in lines):
            self.events[event] += 1
            if event == "ok":
                self.round_trips[user].append(time.monotonic())

    def idle_since(self, moment: float) -> list[str]:
        """The users that have not finished two round trips. The first may have been under way."""
        return [user for user, ends in self.round_trips.items() if len(ends) < 2 or ends[-2] < moment]

    def await_work(self) -> float:
        """Returns the seconds until every client has worked."""
        began = time.monotonic()
        try:
            until("every client works", lambda: not self.idle_since(began))
        except AssertionError as failure:
            failure.add_note(f"idle: {self.idle_since(began)}")
            raise
        return time.monotonic() - began
