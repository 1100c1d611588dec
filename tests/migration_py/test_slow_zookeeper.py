"""A node keeps its registration current even if the other nodes' registrations change faster than it can read them."""

import pytest

from support.brokers.nodes import until
from support.brokers.resizable import Resizable
from support.faulty_proxy import FaultyProxy, Reply, length_prefixed
from support.networks.ledger import Sender


class SlowProxy(FaultyProxy):
    """Reading all registrations takes more than the second after which a busy node updates its own."""

    def _alter(self, data, _applied):
        return Reply(data, delay=0.15)


@pytest.mark.long
def test_node_with_a_slow_zookeeper_publishes_its_role_under_traffic(tmp_path):
    with Resizable(tmp_path) as cluster:
        cluster.join("n1", "n2")
        until("there is a master", lambda: any(node["role"] == "master" for node in cluster.view().values()))
        sender = Sender(cluster, "/queue/busy")
        try:
            with SlowProxy(int(cluster.zookeeper.rpartition(":")[2]), framing=length_prefixed) as proxy:
                cluster.nodes["n3"].configure(f"127.0.0.1:{proxy.port}").join()
                until("ZooKeeper lists n3 as a replica", lambda: cluster.view()["n3"]["role"] == "replica")
                assert cluster.nodes["n3"].log().count("connected to ZooKeeper") == 1, "reconnecting publishes it too"
        finally:
            sender.finish()
