"""ActiveMQ as the source of `replicamq migrate`, and a proxy that stops a migration at a chosen command."""

import contextlib
import json
import re
import socket
import subprocess
import threading
from collections.abc import Callable
from typing import Any

from cluster_handle import binary, clean_environment
from support.activemq.jdbc import activemq_on
from support.brokers.nodes import WAIT_SECONDS
from support.networks.link import Address, Link, pump, shut_down
from support.networks.network import Apache, Network, ReplicaMQ
from support.services.databases import Server

MESSAGE_ACK, TRANSACTION_INFO, COMMIT = 22, 7, 2


def activemq(network: Network, elements: str = "", attributes: str = 'schedulerSupport="true"') -> Apache:
    apache = network.activemq("old", elements)
    xml = apache.configuration.read_text()
    apache.configuration.write_text(xml.replace("useJmx=", f"{attributes} useJmx="))
    return apache


def activemq_with_store(network: Network, store: str, elements: str = "") -> Apache:
    """`store` is `kahadb`, or `jdbc` for a PostgreSQL server that stops with the network."""
    if store == "kahadb":
        return activemq(network, elements)
    database = network.enter_context(Server("postgres")).create_database()
    apache, template = activemq(network, elements), activemq_on(network.folder / "jdbc", database, "256m").folder
    jdbc = (template / "conf/activemq.xml").read_text()
    adapter, pool = re.findall(r"(?s)<jdbcPersistenceAdapter.*</jdbcPersistenceAdapter>|<bean .*</bean>", jdbc)
    xml = re.sub(r"<kahaDB [^>]*>", adapter, apache.configuration.read_text())
    apache.configuration.write_text(xml.replace("</beans>", f"{pool}</beans>"))
    (template / "lib").rename(apache.server.folder / "lib")
    return apache


def url(member: Any, client_id: str = "") -> str:
    return "tcp://{}:{}".format(*member.addresses[0]) + (f"?jms.clientID={client_id}" if client_id else "")


class Migration:
    """A running `replicamq migrate --json`. `source` is a member, a link or a URI. `admin` is a proxy to the target."""

    def __init__(self, source: Any, target: ReplicaMQ, *options: object, admin: Address | None = None) -> None:
        address = source if isinstance(source, str) else url(source)
        node = ["--node", "{}:{}".format(*admin)] if admin else ["--config", str(target.nodes[0].configuration)]
        command = [binary(), "migrate", "--json", "--from", address, *node]
        self.process = subprocess.Popen(
            [*map(str, command), *map(str, options)],
            env=clean_environment(),
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
        )

    def finish(self, status: int = 0) -> "Migration":
        try:
            output, self.errors = self.process.communicate(timeout=3 * WAIT_SECONDS)
        finally:
            self.process.kill()
        assert self.process.returncode == status, self.errors
        self.report = json.loads(output) if output else {}
        return self

    def kill(self) -> None:
        self.process.kill()
        self.process.communicate()

    def column(self, field: str) -> dict[str, Any]:
        """A field of each row, by its subscription name, its destination, or `scheduled`."""
        rows = self.report["destinations"]
        return {row["subscription"] or row["destination"] or row["kind"]: row.get(field) for row in rows}


def is_acknowledgement(frame: bytes) -> bool:
    return frame[4] == MESSAGE_ACK and b"MemoryProbe" not in frame


def is_commit(frame: bytes) -> bool:
    return frame[4] == TRANSACTION_INFO and frame[-1] == COMMIT


def is_job_removal(frame: bytes) -> bool:
    return b"\x06REMOVE" in frame


class Gate(Link):
    """Holds back a connection's commands from the first one that matches, until `restore`.

    With `responses`, it lets that command through and holds back the broker's responses instead.
    """

    def __init__(self, source: Apache, matches: Callable[[bytes], bool], responses: bool = False) -> None:
        self.matches, self.holds_responses = matches, responses
        self.reached = threading.Event()
        super().__init__(source.addresses)

    def wait(self) -> None:
        assert self.reached.wait(WAIT_SECONDS), "the migration did not reach the gate"

    def relay(self, dialer: socket.socket, target: Address) -> None:
        with contextlib.suppress(OSError), dialer, socket.create_connection(target) as acceptor:
            acceptor.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            with self.lock:
                self.sockets += [dialer, acceptor]
            threading.Thread(target=pump, args=(acceptor, dialer, self.inbound), daemon=True).start()
            commands = dialer.makefile("rb")
            while size := commands.read(4):
                frame = size + commands.read(int.from_bytes(size))
                is_first_match = not self.reached.is_set() and self.matches(frame)
                if is_first_match:
                    self.freeze(outbound=not self.holds_responses, inbound=self.holds_responses)
                    self.reached.set()
                    self.outbound.wait()
                acceptor.sendall(frame)
            shut_down(acceptor)
