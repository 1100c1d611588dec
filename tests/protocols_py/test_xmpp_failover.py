"""XMPP on three nodes."""

import itertools
import threading
from contextlib import closing, suppress

import pytest

from cluster_handle import free_ports
from support.brokers.nodes import WAIT_SECONDS, until
from support.brokers.servers import ProtocolCluster, accepts
from support.clients.xmpp import Raw, Slix, message
from support.networks.network import StreamingClient

DURABLE = {"activemq.subscriptionName": "ledger"}


@pytest.fixture
def cluster(tmp_path):
    nodes = ProtocolCluster(tmp_path / "cluster")
    for node, port in zip(nodes.members.values(), free_ports(3), strict=True):
        node.configuration.write_text(f'xmpp = "tcp://127.0.0.1:{port}"\n' + node.configuration.read_text())
    with nodes:
        yield nodes


def serving(cluster):
    return [address for address in cluster.addresses("xmpp") if accepts(address)]


def subscriber(node):
    client = StreamingClient(node.stomp, headers={"client-id": "auditor"})
    client.subscribe("/topic/orders", **DURABLE)
    return client


def test_only_the_master_serves_and_confirmed_messages_survive_it(cluster):
    cluster.complete()
    master = cluster.master_node()
    assert until("the port is open", lambda: serving(cluster)) == [master.connector("xmpp")]
    subscriber(master).close()
    confirmed = []

    def produce(client):
        with suppress(OSError):
            for start in itertools.count(0, 5):
                numbers = range(start, start + 5)
                if client.confirm("".join(message("orders", str(number)) for number in numbers)) == []:
                    confirmed.extend(numbers)

    with Raw(master.connector("xmpp")) as client:
        producer = threading.Thread(target=produce, args=(client.log_in("shop"),))
        producer.start()
        until("messages are confirmed", lambda: len(confirmed) >= 100)
        master = cluster.kill_master()
        producer.join(WAIT_SECONDS)
    assert until("the port is open", lambda: serving(cluster)) == [master.connector("xmpp")]

    with Slix(master.connector("xmpp"), "shop", None) as shop:
        shop.send("orders@localhost", "end")
    with closing(subscriber(master)) as ledger:
        stored = [int(text) for text in iter(lambda: ledger.bodies(1)[0], b"end")]
    assert stored[: len(confirmed)] == confirmed == list(range(len(confirmed)))
