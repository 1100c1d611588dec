"""Machines that drop packets instead of refusing them, with the URLs that the manual and the chart print."""

import pytest

from support.failover.faults import dropped_packets, powered_off
from support.failover.fleet import Fleet, documented_urls, java
from support.java.maven import Client
from support.namespace import network_namespace

pytestmark = pytest.mark.timing

# A Java client spends 30 s on one silent address.
SECONDS_MAX = 25
# It tries only the addresses that the broker has sent.
OLD_CLIENT = Client("5.15.16", "javax", "1.7.36")
PAGES = ("README.md", "docs/failover.md", "docs/kubernetes.md", "docs/load-balancers.md")


@pytest.fixture(autouse=True)
def namespace(stack):
    java()
    java(OLD_CLIENT)
    stack.enter_context(network_namespace())


def names(prefix):
    return [f"{prefix}-{number}" for number in range(4)]


def test_every_protocol_leaves_a_silent_master(new_cluster):
    cluster = new_cluster().configure(lease=None, suspicion=None).start()
    pages = (*PAGES, "deploy/helm/replicamq/templates/NOTES.txt")
    urls = {url for page in pages for url in documented_urls(page, "tcp", cluster.nodes)}
    with Fleet() as fleet:
        for number, url in enumerate([*sorted(urls), *documented_urls("docs/failover.md", "amqp", cluster.nodes)]):
            fleet.add_java(url, names(f"java{number}"))
        for protocol in ("mqtt", "stomp"):
            fleet.add_python(protocol, cluster.nodes, names(protocol))
        fleet.await_work()
        with powered_off(cluster.serving()):
            assert fleet.await_work() < SECONDS_MAX
        assert not fleet.events["error"]


def test_a_silent_site_delays_neither_a_local_failover_nor_a_promotion(new_pair):
    pair = new_pair(nodes=(3, 1)).start()
    (both,) = documented_urls("docs/standby-site.md", "tcp", pair.east.nodes + pair.west.nodes)
    with Fleet() as fleet:
        fleet.add_java(both, names("both"))
        fleet.add_java(both, names("old"), client=OLD_CLIENT)
        with Fleet() as local:
            local.add_java(documented_urls("README.md", "tcp", pair.east.nodes)[0], names("local"))
            local.await_work()
            with dropped_packets(*pair.west.nodes):
                pair.east.fail_over()
                assert local.await_work() < SECONDS_MAX
        for _ in range(2):
            fleet.await_work()
            pair.switchover()
        pair.sync()
        fleet.await_work()
        pair.wan.cut()
        pair.east.wait(is_connected=False)
        with powered_off(*pair.east.nodes):
            pair.promote()
            assert fleet.await_work() < SECONDS_MAX
