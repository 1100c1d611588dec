"""Brokers and clusters with AMQP and MQTT connectors."""

import re
import signal
import socket
import tomllib
from collections.abc import Mapping
from pathlib import Path
from typing import Self

from cluster_handle import ask, free_ports
from support.brokers import doors
from support.brokers.nodes import WAIT_SECONDS, Cluster, Node, Standalone, replicamq, until

Address = tuple[str, int]


def accepts(address: Address) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(address) == 0


class ProtocolNode(Node):
    def connector(self, key: str, scheme: str = "tcp") -> Address:
        """The address of the connector in `key` with the scheme `tcp`, `ssl`, `ws` or `wss`."""
        uris = self.key(key).split(",")
        uri = next(uri for uri in uris if uri.startswith(f"{scheme}://"))
        return "127.0.0.1", int(uri.split("?")[0].rsplit(":", 1)[1])

    @property
    def amqp(self) -> Address:
        return self.connector("amqp")

    @property
    def mqtt(self) -> Address:
        return self.connector("mqtt")

    @property
    def stomp(self) -> Address:
        return self.address("stomp")

    @property
    def openwire(self) -> Address:
        return self.address("openwire")

    @property
    def amqp_url(self) -> str:
        return "amqp://{}:{}".format(*self.amqp)


class Broker(ProtocolNode, Standalone):
    """A standalone broker on disk.

    `configuration` is TOML. `users` maps names to passwords; a name may be followed by its groups, as in `shop:sales`.
    `certificates` is a folder from `doors.certificates`, and adds ssl:// and wss:// connectors to tcp:// and ws://.
    """

    def __init__(
        self,
        folder: Path,
        configuration: str = "",
        users: Mapping[str, str] | None = None,
        certificates: Path | None = None,
    ) -> None:
        folder.mkdir(parents=True, exist_ok=True)
        schemes = ("tcp", "ws", "ssl", "wss") if certificates else ("tcp", "ws")
        keys = {}
        for key in ("amqp", "mqtt"):
            ports = free_ports(len(schemes))
            keys[key] = ",".join(f"{scheme}://127.0.0.1:{port}" for scheme, port in zip(schemes, ports, strict=True))
        if certificates:
            keys["tls_certificate"] = str(certificates / "broker.pem")
            keys["tls_key"] = str(certificates / "broker.key")
            keys["tls_client_ca"] = str(certificates / "ca.pem")
            keys["tls_client_auth"] = "want"
        for user, password in (users or {}).items():
            keys["users_file"] = str(folder / "users")
            name, _, groups = user.partition(":")
            options = ("--groups", groups) if groups else ()
            added = replicamq("user", "add", name, "--users-file", folder / "users", *options, stdin=password)
            assert added.returncode == 0, added.stderr
        given = tomllib.loads(configuration)
        lines = [f'{key} = "{value}"\n' for key, value in keys.items() if key not in given]
        Standalone.__init__(self, folder, "".join(lines) + configuration)

    def start(self, ready: bytes = b"listening for") -> Self:
        """Returns when every connector listens."""
        uris = [self.key(key) for key in ("stomp", "openwire", "amqp", "mqtt")]
        connectors = sum(len(text.split(",")) for text in uris if text != "none")
        before = self.listeners_logged() if self.configuration.with_suffix(".log").exists() else 0
        super().start(ready)
        until("every connector listens", lambda: self.listeners_logged() >= before + connectors)
        return self

    def listeners_logged(self) -> int:
        return len(re.findall(r"listening for \w+ clients", self.log()))

    def kill(self) -> None:
        """Sends SIGKILL. `start` restarts the broker with its data and ports."""
        assert self.process
        self.process.kill()
        self.process.wait(WAIT_SECONDS)
        self.process = None


class ProtocolCluster(Cluster):
    """ZooKeeper and three nodes, each with one plain connector for each protocol."""

    def __init__(self, folder: Path, configuration: str = "") -> None:
        super().__init__(folder, configuration)
        self.members = {name: ProtocolNode(node.configuration) for name, node in self.nodes.items()}

    def addresses(self, key: str) -> list[Address]:
        """Every node's address for `amqp`, `mqtt`, `stomp` or `openwire`. Only the master's accepts connections."""
        return [node.connector(key) for node in self.members.values()]

    def master_node(self, besides: str = "") -> ProtocolNode:
        """Waits until the master accepts clients."""

        def serving() -> ProtocolNode | None:
            node = self.members[self.master(besides)["master"]]
            return node if accepts(node.mqtt) and accepts(node.amqp) else None

        return until("the master accepts clients", serving)

    def kill_master(self, number: signal.Signals = signal.SIGKILL) -> ProtocolNode:
        """Returns the next master. Call `heal` before the next kill, or no quorum is left."""
        name = self.master()["master"]
        self.signal(name, number)
        return self.master_node(besides=name)

    def heal(self) -> None:
        """Restarts the nodes that do not answer, and waits until all have caught up."""
        for name, node in self.members.items():
            if not ask(node.configuration):
                self.run("kill-node", name.rsplit("-", 1)[1], quiet=True)
                self.restart(name)
        self.complete()


def make_certificates(folder: Path) -> Path:
    """Writes ca.pem, broker.pem and .key (127.0.0.1 and localhost), and orders.pem and .key (CN=orders,O=Shop)."""
    doors.authority(folder)
    doors.issue(folder, "broker", "subjectAltName=IP:127.0.0.1,DNS:localhost")
    doors.issue(folder, "orders", "extendedKeyUsage=clientAuth")
    return folder
