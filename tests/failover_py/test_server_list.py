"""Qpid JMS replaces the addresses of its URL with the list that it receives when it connects."""

import pytest

from support.failover.fleet import Fleet, documented_urls


@pytest.mark.parametrize("is_remembered", [True, pytest.param(False, marks=pytest.mark.long)])
def test_client_finds_a_master_that_was_down_when_it_connected(new_cluster, is_remembered):
    cluster = new_cluster().start()
    absent = cluster.replica()
    absent.stop()
    if not is_remembered:
        cluster.stop()
        for node in set(cluster.nodes) - {absent}:
            node.start()
    cluster.serving()
    with Fleet() as fleet:
        fleet.add_java(documented_urls("docs/failover.md", "amqp", cluster.nodes)[0], ["worker"])
        fleet.await_work()
        cluster.start().run("cluster", "transfer", absent.name)
        fleet.await_work()
        assert not fleet.events["error"]
