"""Starts the brokers that are compared. `store_bytes` limits the store of a row that fills it, and is otherwise 0."""

import os
import shutil
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

from benchmarks.comparison import peers
from benchmarks.comparison.contenders import CACHE, kill_rabbitmq
from benchmarks.rabbitmq import VIRTUAL_HOST, RabbitMQ
from cluster_handle import free_ports
from support.brokers.servers import Address, ProtocolCluster, ProtocolNode
from support.clients.bulk import Bulk

ACTIVEMQ_STORE_BYTES = 100 << 30


@dataclass(frozen=True)
class Target:
    stomp: Address
    folder: Path
    node: ProtocolNode | None = None

    def client(self) -> Bulk:
        return Bulk(self.stomp, f"\nhost:{VIRTUAL_HOST}")

    @property
    def master(self) -> ProtocolNode:
        """Only ReplicaMQ has one."""
        assert self.node
        return self.node


def replicamq(folder: Path, stack: ExitStack, store_bytes: int) -> Target:
    cluster = stack.enter_context(ProtocolCluster(folder, f"store_bytes_max = {store_bytes}" if store_bytes else ""))
    cluster.complete()
    master = cluster.master_node()
    return Target(master.stomp, folder, master)


def activemq(folder: Path, stack: ExitStack, store_bytes: int) -> Target:
    servers, (port,) = peers.Servers(folder, stack), free_ports(1)
    version = peers.VERSIONS["activemq6"]
    libraries = (f"org.apache.activemq:activemq-{name}:{version}" for name in ("kahadb-store", "stomp"))
    classes = peers.class_path([Path(__file__).with_name("StockBroker.java")], peers.LOGGER, *libraries)
    servers.spawn(*peers.JAVA, "-cp", classes, "StockBroker", folder, port, store_bytes or ACTIVEMQ_STORE_BYTES)
    servers.await_log(") started")
    return Target(("127.0.0.1", port), folder)


def rabbitmq(folder: Path, stack: ExitStack, store_bytes: int) -> Target:
    """It has no limit for its store, so its disk alarm is set to that much below the free space, for each node."""
    os.environ["PATH"] = f"{CACHE}/rabbitmq/bin:{os.environ['PATH']}"
    cluster = RabbitMQ(folder)
    stack.callback(kill_rabbitmq, cluster)
    cluster.start()
    if store_bytes:
        cluster.control("set_disk_free_limit", str(shutil.disk_usage(folder).free - len(cluster.names) * store_bytes))
    return Target(("127.0.0.1", cluster.ports[0][2]), folder)


BROKERS: dict[str, Callable[[Path, ExitStack, int], Target]] = {
    "replicamq": replicamq,
    "activemq": activemq,
    "rabbitmq": rabbitmq,
}
