"""The members of a network of brokers: standalone brokers, replicated groups and Debian's ActiveMQ."""

import itertools
import json
import os
import re
import shutil
from abc import ABC, abstractmethod
from collections.abc import Iterable
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any, Self, TypeVar
from urllib.parse import quote
from xml.sax.saxutils import quoteattr

from cluster_handle import HANDED_OUT_PORTS
from support.activemq.broker import HOME, PLAIN, ActiveMQ
from support.brokers.nodes import Cluster, Node, Standalone, until
from support.clients.stomp import WAIT_SECONDS, Client
from support.lacking import not_tested
from support.networks.link import Address, Link

PROBES = itertools.count(1)
# Keeps ActiveMQ from waiting up to 30 s between attempts.
QUICK_RETRY = "?useExponentialBackOff=false&initialReconnectDelay=200"


def static(*addresses: Address, scheme: str = "static") -> str:
    return "{}:({})".format(scheme, ",".join(f"tcp://{host}:{port}" for host, port in addresses))


def table(kind: str, **keys: object) -> str:
    """One `[[kind]]` table of TOML."""
    return f"\n[[{kind}]]\n" + "".join(f"{key} = {json.dumps(value)}\n" for key, value in keys.items())


class StreamingClient(Client):
    def take(self, count: int) -> list[Any]:
        """The next `count` messages, also if more have arrived."""
        frames: list[Any] = self.inbox.wait(self.taken + count, WAIT_SECONDS)[self.taken : self.taken + count]
        assert len(frames) == count, f"{len(frames)} of {count} messages arrived; errors {self.inbox.errors}"
        self.taken += count
        return frames


class Member(ABC):
    """A broker as the network sees it. Its ports are known before it starts, so that any two can name each other."""

    name: str
    # The OpenWire address of each node.
    addresses: list[Address]

    def __init__(self, name: str) -> None:
        self.name = name
        self.clients: list[Client] = []
        # Used by `client` unless it is given another.
        self.client_login: dict[str, str] = {}

    @abstractmethod
    def start(self) -> Self: ...

    @abstractmethod
    def stop(self) -> None: ...

    @abstractmethod
    def log(self) -> str: ...

    @abstractmethod
    def stomp_addresses(self) -> list[Address]: ...

    def stomp_address(self) -> Address:
        return self.stomp_addresses()[0]

    def client(self, client_id: str = "", **login: str) -> Client:
        """A stomp.py client that is closed after the test. `login` is `username` and `passcode`."""
        headers = {"client-id": client_id} if client_id else {}
        self.clients.append(StreamingClient(self.stomp_address(), headers=headers, **(login or self.client_login)))
        return self.clients[-1]

    def consumer(self, destination: str, **headers: Any) -> Client:
        client = self.client()
        client.subscribe(destination, **headers)
        return client

    def send(self, destination: str, bodies: Iterable[bytes], **headers: Any) -> None:
        """Sends persistent messages, unless `persistent="false"`, and waits for each receipt."""
        with closing(self.client()) as client:
            for body in bodies:
                client.send(destination, body, **headers)

    def close_clients(self) -> None:
        while self.clients:
            self.clients.pop().close()


def uri_of(target: Member | Link | str) -> str:
    if isinstance(target, str):
        return target
    return static(*target.addresses, scheme="static" if len(target.addresses) == 1 else "masterslave")


def settle(source: Member, target: Member) -> None:
    """Waits until topic messages flow from `source` to `target`.

    Demand is announced in order, so `source` then knows of every earlier change to the subscriptions at `target`.
    The bridges must forward `topic://probe.>`.
    """
    topic = f"/topic/probe.{next(PROBES)}"
    with closing(target.consumer(topic)) as consumer, closing(source.client()) as producer:

        def arrived() -> bool:
            if not consumer.inbox.frames:
                producer.send(topic, b"probe", persistent="false")
            return bool(consumer.inbox.frames)

        until(f"{source.name} forwards to {target.name}", arrived)


class ReplicaMQ(Member):
    """A standalone broker or a group. Changes to the configuration apply at the next start."""

    nodes: list[Node]

    @abstractmethod
    def master(self) -> Node: ...

    def append(self, toml: str) -> Self:
        for node in self.nodes:
            node.configuration.write_text(node.configuration.read_text() + toml)
        return self

    def dial(self, target: Member | Link | str, **options: object) -> Self:
        """Adds a `[[network]]` table. A string is its URI."""
        options.setdefault("name", f"NC{self.nodes[0].configuration.read_text().count('[[network]]') or ''}")
        return self.append(table("network", uri=uri_of(target), **options))

    def stomp_addresses(self) -> list[Address]:
        return [node.address("stomp") for node in self.nodes]

    def stomp_address(self) -> Address:
        return self.master().address("stomp")

    def api(self, path: str) -> Any:
        """The master's answer to `GET /api/v1/PATH`, or None for 404."""
        response = self.master().get(f"/api/v1/{path}")
        assert response.status in (200, 404), response.text
        return response.json() if response.status == 200 else None

    def depth(self, queue: str) -> int:
        """The messages in a queue, with those in flight. `queue` may start with `/queue/`."""
        found = self.api(f"queues/{quote(queue.removeprefix('/queue/'), safe='')}")
        return int(found["status"]["depth"]) if found else 0

    def peer(self, other: Member) -> Any:
        """The status of a directly connected broker, or None."""
        return next((peer for peer in self.api("network")["peers"] if peer["name"] == other.name), None)

    def bridged(self, other: Member, bridges: int = 1) -> None:
        """Waits until there are exactly this many bridges with `other`, whichever side dialed."""
        what = f"{self.name} has {bridges} bridge(s) with {other.name}"
        until(what, lambda: len((self.peer(other) or {"bridges": []})["bridges"]) == bridges)

    def counts(self, other: Member, **expected: int) -> None:
        """Waits until the status of the peer has these values, such as `unconfirmed=0`."""
        what = f"{self.name} reports {expected} for {other.name}"
        until(what, lambda: expected.items() <= (self.peer(other) or {}).items())

    def log(self) -> str:
        return "".join(node.log() for node in self.nodes if node.configuration.with_suffix(".log").exists())


class Broker(ReplicaMQ):
    """A standalone broker. `configuration` is TOML: keys first, then tables."""

    def __init__(self, folder: Path, name: str, configuration: str = "") -> None:
        super().__init__(name)
        named = "" if "broker_name" in configuration else f'broker_name = "{name}"\n'
        self.node = Standalone(folder, named + configuration)
        self.nodes = [self.node]
        self.addresses = [self.node.address("openwire")]

    def master(self) -> Node:
        return self.node

    def start(self) -> Self:
        self.node.start()
        return self

    def stop(self) -> None:
        self.node.stop()

    def kill(self) -> None:
        assert self.node.process
        self.node.process.kill()
        self.node.process.wait()
        self.node.process = None


class Group(ReplicaMQ):
    """Three nodes that use the shared ZooKeeper."""

    def __init__(self, folder: Path, name: str, configuration: str = "") -> None:
        super().__init__(name)
        self.cluster = cluster_on_unused_ports(folder, f'broker_name = "{name}"\n{configuration}')
        self.nodes = list(self.cluster.nodes.values())
        self.addresses = [node.address("openwire") for node in self.nodes]
        self.zookeeper: str = self.cluster.settings()["ZOOKEEPER"]

    def master(self) -> Node:
        return self.cluster.master_node()

    def start(self) -> Self:
        self.cluster.run("start", quiet=True)
        return self

    def stop(self) -> None:
        self.cluster.run("stop", quiet=True)

    def kill_master(self, under_load: bool = False) -> str:
        """Sends SIGKILL, waits for another master, and returns the name of the dead node."""
        dead = self._settled_master(under_load)
        self.cluster.kill(dead)
        self.cluster.master(besides=dead)
        return dead

    def fail_over(self, under_load: bool = False) -> None:
        """Kills the master, and restarts it as a replica."""
        self.cluster.restart(self.kill_master(under_load))
        self._settled_master(under_load)

    def _settled_master(self, under_load: bool) -> str:
        """Waits for the replicas. Under load, a moment without replication lag may never come."""
        master: str = (self.cluster.in_sync() if under_load else self.cluster.complete())["master"]
        return master


def cluster_on_unused_ports(folder: Path, configuration: str, owns_zookeeper: bool = False) -> Cluster:
    """Another process chooses a cluster's ports, and cannot know those of members that have not started."""
    if os.environ.get("TEST_PORTS"):
        # The processes of a lane share a counter, and a long suite uses the lane's ports more than once.
        return Cluster(folder, configuration, owns_zookeeper)
    while True:
        cluster = Cluster(folder, configuration, owns_zookeeper)
        text = "".join(node.configuration.read_text() for node in cluster.nodes.values())
        keys = "bind|stomp|openwire|admin" + ("|zk_address" if owns_zookeeper else "")
        ports = {int(port) for port in re.findall(rf'(?m)^(?:{keys}) = ".*:(\d+)"', text)}
        if ports.isdisjoint(HANDED_OUT_PORTS):
            HANDED_OUT_PORTS.update(ports)
            return cluster
        shutil.rmtree(folder)


class Apache(Member):
    """Debian's ActiveMQ with KahaDB. `elements` is XML inside `<broker>`, such as `<plugins>`."""

    def __init__(self, folder: Path, name: str, elements: str = "", discovery_uri: str = "", heap: str = "256m"):
        super().__init__(name)
        if not HOME.exists():
            not_tested("ActiveMQ is missing: run make deps")
        xml = PLAIN.replace('brokerName="localhost"', f'brokerName="{name}"')
        xml = xml.replace(
            "<persistenceAdapter>", f"{elements}<networkConnectors></networkConnectors><persistenceAdapter>"
        )
        if discovery_uri:
            xml = xml.replace('name="openwire"', f'name="openwire" discoveryUri="{discovery_uri}"')
        self.server = ActiveMQ(folder, xml, heap, "openwire", "stomp")
        self.configuration = folder / "conf/activemq.xml"
        self.addresses = [("127.0.0.1", self.server.ports["openwire"])]
        (folder / "conf/log4j.properties").write_text(
            "log4j.rootLogger=INFO,out\nlog4j.appender.out=org.apache.log4j.ConsoleAppender\n"
            "log4j.appender.out.layout=org.apache.log4j.PatternLayout\n"
            "log4j.appender.out.layout.ConversionPattern=%d %p %c{1} %m%n\n"
        )

    def dial(self, target: Member | Link | str, elements: str = "", **attributes: object) -> Self:
        """Adds a `<networkConnector>` with ActiveMQ's own attribute names, such as `networkTTL=2`."""
        xml = self.configuration.read_text()
        uri = target if isinstance(target, str) else uri_of(target) + QUICK_RETRY
        attributes = {"name": f"NC{xml.count('<networkConnector ')}", "uri": uri, **attributes}
        values = {
            key: str(value).lower() if isinstance(value, bool) else str(value) for key, value in attributes.items()
        }
        listed = " ".join(f"{key}={quoteattr(value)}" for key, value in values.items())
        end = "</networkConnectors>"
        self.configuration.write_text(
            xml.replace(end, f"<networkConnector {listed}>{elements}</networkConnector>{end}")
        )
        return self

    def stomp_addresses(self) -> list[Address]:
        return [("127.0.0.1", self.server.ports["stomp"])]

    def start(self) -> Self:
        self.server.start()
        return self

    def stop(self) -> None:
        if hasattr(self.server, "process"):
            self.server.kill()

    def log(self) -> str:
        path: Path = self.server.folder / "log"
        return path.read_text(errors="replace") if path.exists() else ""


M = TypeVar("M", bound=Member)


class Network(ExitStack):
    """Creates members without starting them, and stops them all at the end."""

    def __init__(self, folder: Path) -> None:
        super().__init__()
        self.folder = folder
        self.members: list[Member] = []
        self.callback(self.delete_stores)

    def delete_stores(self) -> None:
        """Stores preallocate their files, and the suite starts hundreds. Logs and configurations stay."""
        for member in self.members:
            for store in (self.folder / member.name).glob("data*"):
                shutil.rmtree(store)

    def add(self, member: M) -> M:
        self.members.append(member)
        self.callback(member.stop)
        self.callback(member.close_clients)
        return member

    def broker(self, name: str, configuration: str = "") -> Broker:
        return self.add(Broker(self.folder / name, name, configuration))

    def brokers(self, names: Iterable[str], configuration: str = "") -> list[Broker]:
        return [self.broker(name, configuration) for name in names]

    def group(self, name: str, configuration: str = "") -> Group:
        return self.add(Group(self.folder / name, name, configuration))

    def activemq(self, name: str, elements: str = "", **options: str) -> Apache:
        return self.add(Apache(self.folder / name, name, elements, **options))

    def link(self, target: Member) -> Link:
        """A proxy in front of the target's OpenWire ports, to be given to `dial`."""
        return self.enter_context(closing(Link(target.addresses)))

    def start(self) -> None:
        """Starts all members, in the order of their creation."""
        for member in self.members:
            member.start()
