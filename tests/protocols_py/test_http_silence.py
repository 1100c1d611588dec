"""The manual's two HTTP URLs when the master's packets are dropped."""

import re
from contextlib import ExitStack

import pytest

from cluster_handle import free_ports
from support import ROOT
from support.brokers import nodes
from support.brokers.servers import ProtocolCluster
from support.failover.faults import dropped_packets
from support.namespace import network_namespace
from support.services.nginx import run_nginx


@pytest.mark.long
@pytest.mark.timing
@pytest.mark.parametrize(("host", "seconds_max"), [("proxy", 45), ("broker-1", 400)])
def test_the_client_leaves_a_silent_master(http_client, tmp_path, host, seconds_max):
    def confirms_more(seconds=nodes.WAIT_SECONDS):
        before = int(java.run("confirmed"))
        nodes.until("more sends are confirmed", lambda: int(java.run("confirmed")) > before + 30, seconds)

    def local(text):
        return re.sub(r"(broker-\d):8080|(?<=//)proxy|(?<=listen )80", lambda it: f"127.0.0.1:{ports[it[1]]}", text)

    manual = (ROOT / "docs/http-transport.md").read_text()
    with network_namespace(), http_client.start() as java, ExitStack() as stack:
        cluster = ProtocolCluster(tmp_path)
        ports = dict(zip([*cluster.members, None], free_ports(4), strict=True))
        for member, node in cluster.members.items():
            text, url = node.configuration.read_text(), local(f"http://{member}:8080")
            node.configuration.write_text(re.sub(r'(?m)^(openwire = ".*)"$', rf'\1,{url}"', text))
        master = stack.enter_context(cluster).complete()["master"]
        stack.enter_context(run_nginx(tmp_path, ports[None], local(re.search("(?s)```nginx(.*?)```", manual)[1])))
        java.run("startLedger", local(re.search(rf'failover:\(http://{host}[^"`]*', manual)[0]), "ledger")
        confirms_more()
        with dropped_packets(other_ports=[ports[master]]):
            cluster.kill_master()
            confirms_more(seconds_max)
            assert java.run("finishLedger") == "0"
