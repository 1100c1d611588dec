"""Machines that drop packets instead of refusing them, with the URLs that the manual and the tools print."""

import subprocess

import pytest

from cluster_handle import LocalCluster, binary, clean_environment
from support import ROOT
from support.brokers.nodes import replicamq, until
from support.failover.faults import dropped_packets, powered_off
from support.failover.fleet import Fleet, documented_urls, java, printed_urls
from support.java.maven import Client
from support.namespace import network_namespace

pytestmark = pytest.mark.timing

# A Java client spends 30 s on one silent address.
SECONDS_MAX = 25
# It tries only the addresses that the broker has sent.
OLD_CLIENT = Client("5.15.16", "javax", "1.7.36")
# The application server reconnects in place of the client.
CONTAINER_OPTION = "maxReconnectAttempts=0"


@pytest.fixture(autouse=True)
def namespace(stack):
    java()
    java(OLD_CLIENT)
    stack.enter_context(network_namespace())


def names(prefix):
    return [f"{prefix}-{number}" for number in range(4)]


@pytest.fixture
def printed(tmp_path):
    """The manual, the chart's notes, the demo's addresses and the output of `cluster init`."""
    demo = LocalCluster(tmp_path / "demo")
    demo.run("configure", str(ROOT / "deploy/demo-policies.toml"), quiet=True)
    init = replicamq("cluster", "init", "a,b,c", "--zk-address", "127.0.0.1", "--output", tmp_path / "init").stdout
    assert "failover:(" in init
    pages = [ROOT / "README.md", *ROOT.glob("docs/*.md"), ROOT / "deploy/helm/replicamq/templates/NOTES.txt"]
    return "\n".join([init, *demo.settings().values(), *(page.read_text() for page in pages)])


def test_every_protocol_leaves_a_silent_master(new_cluster, printed):
    cluster = new_cluster().configure(lease=None, suspicion=None).start()
    urls = {url for scheme in ("tcp", "amqp") for url in printed_urls(printed, scheme, cluster.nodes)}
    with Fleet() as fleet:
        for number, url in enumerate(sorted(url for url in urls if CONTAINER_OPTION not in url)):
            print(f"java{number}: {url}")
            fleet.add_java(url, names(f"java{number}"))
        for protocol in ("mqtt", "stomp"):
            fleet.add_python(protocol, cluster.nodes, names(protocol))
        fleet.await_work()
        with powered_off(cluster.serving()):
            assert fleet.await_work() < SECONDS_MAX, min(fleet.round_trips, key=lambda it: len(fleet.round_trips[it]))
        assert not fleet.events["error"]


@pytest.mark.long
def test_the_commands_leave_a_silent_master(new_cluster, stack, tmp_path):
    cluster = new_cluster().configure(lease=None, suspicion=None).start()
    url = f"failover:({','.join(f'tcp://127.0.0.1:{node.stomp[1]}' for node in cluster.nodes)})"
    output = tmp_path / "received"
    command = [binary(), "receive", "q", "--broker", url]
    receiver = subprocess.Popen(command, stdout=stack.enter_context(output.open("w")), env=clean_environment())
    stack.callback(stack.enter_context(receiver).kill)

    def pass_on(text):
        replicamq("send", "q", text, "--broker", url).check_returncode()
        until(f"{text!r} arrives", lambda: text in output.read_text())

    pass_on("before")
    with powered_off(cluster.serving()):
        pass_on("after")


@pytest.mark.long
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
