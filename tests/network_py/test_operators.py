"""What operators see of a network: the command line, the status, the JSON API, the metrics and Jolokia."""

import json
import os
import pty
import re
import subprocess
from urllib.parse import quote

import jsonschema
import pytest

from cluster_handle import binary, clean_environment, free_ports
from support.brokers.nodes import WAIT_SECONDS, replicamq, until
from support.networks.network import static, table
from support.networks.stranded import strand
from support.services.prometheus import MONITORING, promtool

PASSWORD = "never-shown"


def problem(node, code):
    """Waits for the summary of a problem in `replicamq status`."""

    def summaries():
        return [one["summary"] for one in node.command_json("status")["problems"] if one["code"] == code]

    [summary] = until(code, summaries)
    return summary


def metrics(node):
    found = re.findall(r"^replicamq_(network_\S+) (\S+)$", node.get("/metrics").text, re.MULTILINE)
    return {series: float(value) for series, value in found}


def users(folder, *names):
    """Keys for users, each in a group such as `admins` for `admin`. Clients need no login."""
    hashed = replicamq("hash-password", "n", stdin=PASSWORD).stdout.strip().split(":", 1)[1]
    (folder / "users").write_text("".join(f"{name}:{hashed}:{name}s\n" for name in names))
    return f'users_file = "{folder}/users"\nanonymous_access = true\n'


@pytest.fixture(scope="module")
def pair(shared_network):
    """Five messages have gone from `a` to `b`."""
    a, b = shared_network.brokers("ab")
    a.dial(b, name="to-b")
    shared_network.start()
    a.send("/queue/counted", [b"x"] * 5)
    b.consumer("/queue/counted").take(5)
    a.counts(b, forwarded=5, unconfirmed=0)
    return a, b


def test_a_broker_without_a_network_shows_none(network):
    node = network.broker("alone").start().master()
    assert "no network connectors and no peers" in node.command("network", "list").stdout
    assert "PEER" not in node.command("status").stdout
    assert node.command_json("status")["network_peers"] == []
    assert node.get("/api/v1/status").json()["network"] is None
    assert set(metrics(node).values()) == {0}


def test_the_command_line_shows_both_ends(pair):
    a, b = pair
    listed = a.master().command("network", "list").stdout
    assert re.search(r"^b +outbound +5 +0 +0 +1 +0 +ReplicaMQ +\S+$", listed, re.MULTILINE), listed
    assert re.search(rf"^to-b +tcp://127.0.0.1:{b.addresses[0][1]} +connected +\S+ +b$", listed, re.MULTILINE), listed
    assert re.search(r"^a +inbound +0 +5 +0$", b.master().command("status").stdout, re.MULTILINE)
    [peer] = b.master().command_json("status")["network_peers"]
    counts = {"forwarded": 0, "received": 5, "unconfirmed": 0}
    assert peer == {"id": a.api("totals")["broker_id"], "name": "a", "direction": "inbound", **counts}


def test_the_api_matches_its_document_and_the_manual(pair):
    a, _ = pair
    document, answer = a.api("openapi.json"), a.api("network")
    schema = document["paths"]["/api/v1/network"]["get"]["responses"]["200"]["content"]["application/json"]["schema"]
    jsonschema.validate(answer, {**schema, "components": document["components"]})
    assert a.master().command_json("network", "list").keys() == answer.keys()
    [peer], [address] = answer["peers"], answer["addresses"]
    assert (address["broker_id"], answer["problems"]) == (peer["id"], [])
    manual = (MONITORING / "../../docs/monitoring.md").read_text()
    assert [field for field in [*answer, *peer, *peer["bridges"][0], *address] if f"`{field}`" not in manual] == []


def test_the_metrics_count_per_peer_and_connector(pair):
    a, b = pair
    found = metrics(a.master())
    assert found[f'network_peer_forwarded_total{{peer="b",peer_id="{a.peer(b)["id"]}"}}'] == 5
    assert found['network_connector_addresses{connector="to-b",state="connected"}'] == 1
    assert (found["network_connected_peers"], found["network_failing_addresses"]) == (1, 0)
    promtool("check", "metrics", stdin=a.master().get("/metrics").text)
    manual = (MONITORING / "../../docs/monitoring.md").read_text()
    names = {series.split("{")[0] for series in found}
    assert [name for name in names if f"`{name}`" not in manual] == []
    assert set(re.findall(r"replicamq_(network_\w+)", (MONITORING / "grafana.json").read_text())) <= names


def test_jolokia_has_a_bean_for_the_bridge(pair):
    a, _ = pair
    name = "org.apache.activemq:type=Broker,brokerName=a,connector=networkConnectors,networkConnectorName=to-b,*"
    [bean] = a.master().request("POST", "/api/jolokia/", {"type": "read", "mbean": name}).json()["value"].values()
    expected = {"RemoteBrokerName": "b", "EnqueueCounter": 5, "DequeueCounter": 5, "CreatedByDuplex": False}
    assert expected.items() <= bean.items()
    queues = "org.apache.activemq:type=Broker,brokerName=a,destinationType=Queue,destinationName=*"
    counts = a.master().get(f"/api/jolokia/read/{queues}/ForwardCount").json()["value"].values()
    assert sum(one["ForwardCount"] for one in counts) == 5


def test_a_wrong_address_and_a_refused_login_are_problems(network, tmp_path):
    a, b = network.broker("a"), network.broker("b", users(tmp_path, "someone"))
    a.dial(static(("127.0.0.1", *free_ports(1))), name="nowhere").dial(b, name="to-b", user="x", password=PASSWORD)
    b.start()
    node = a.start().master()
    until("both addresses fail", lambda: metrics(node)["network_failing_addresses"] == 2)
    nowhere, login = (one["summary"] for one in a.api("status")["problems"] if one["code"] == "bridge_failing")
    assert "connector nowhere" in nowhere and "refused" in nowhere
    assert "connector to-b" in login and re.search("login|password", login)
    shown = node.command("status").stdout + node.command("network", "list").stdout + json.dumps(a.api("network"))
    assert shown.count(f"warning: {login}") == 2 and PASSWORD not in shown


@pytest.mark.long
def test_a_discovered_address_that_is_not_allowed_is_a_problem(multicast_network):
    a = multicast_network.broker("a").dial("multicast://default", user="bridge", password=PASSWORD)
    b = multicast_network.broker("b", 'discovery_uri = "multicast://default"')
    multicast_network.start()
    assert f":{b.addresses[0][1]}, but does not dial it" in problem(a.master(), "bridge_not_allowed")


@pytest.mark.long
def test_a_duplicate_name_and_a_full_queue_are_problems(network, queue):
    a = network.broker("a")
    twin = network.broker("twin", 'broker_name = "a"' + table("policy", queue=">", queue_bytes_max="4KiB"))
    a.dial(twin, statically_included_destinations=["queue://" + queue.removeprefix("/queue/")])
    network.start()
    assert problem(a.master(), "duplicate_broker_name") == "Two brokers in this network are named a."
    a.send(queue, [b"x" * 2000] * 10)
    assert queue.removeprefix("/queue/") in problem(a.master(), "bridge_blocked")
    assert "BLOCKED" in a.master().command("network", "list").stdout
    assert metrics(a.master())["network_stalled_messages"] > 0
    assert a.master().command_json("network", "release", "a", "--yes")["count"] > 0


def answering(node, answer, *arguments):
    """Runs a command with a terminal as its input."""
    keyboard, terminal = pty.openpty()
    try:
        os.write(keyboard, answer)
        command = [binary(), *arguments, "--config", node.configuration]
        options = {"capture_output": True, "text": True, "timeout": WAIT_SECONDS}
        return subprocess.run(command, stdin=terminal, env=clean_environment(), **options)
    finally:
        os.close(keyboard)
        os.close(terminal)


def test_a_replica_shows_the_network_and_releases_a_peer_after_confirmation(network, queue):
    a, b = network.group("a"), network.broker("b")
    link = network.link(b)
    a.dial(link)
    network.start()
    a.bridged(b)
    replica = a.cluster.replica_node()
    for confirmation in ([], ["--yes"]):
        assert "connected" in replica.command("network", "release", "b", *confirmation).stderr
        assert "nobody" in replica.command("network", "release", "nobody", *confirmation).stderr
    strand(a, b, link, queue, 3)
    assert problem(replica, "peer_unconfirmed").startswith("Broker b is disconnected and has not confirmed 3 messages.")
    assert replica.command_json("status")["network_peers"][0]["direction"] == "disconnected"
    assert (metrics(a.master())["network_stalled_messages"], metrics(replica)) == (3, {})
    for refused in (replica.command("network", "release", "b"), answering(replica, b"\n", "network", "release", "b")):
        assert refused.returncode == 1 and "exist twice" in refused.stderr and "nothing was released" in refused.stderr
    assert replica.command_json("network", "list")["peers"][0]["unconfirmed"] == 3
    assert answering(replica, b"y\n", "network", "release", "b").stdout == "Released 3 messages.\n"
    assert a.consumer(queue).bodies(3) == [b"0", b"1", b"2"]
    assert re.search(r'done .*action="release peer".*count=3', a.master().log())


def test_only_an_admin_releases_a_peer_through_the_api(network, tmp_path, queue):
    keys = users(tmp_path, "admin", "operator") + 'admin_groups = "admins"\noperator_groups = "operators"\n'
    a, b = network.broker("a", keys + f'security_token = "{PASSWORD}"'), network.broker("b")
    link = network.link(b)
    a.dial(link)
    network.start()
    a.bridged(b)
    path = f"/api/v1/network/peers/{quote(a.peer(b)['id'], safe='')}/release"
    assert a.master().request("POST", path).status == 409
    strand(a, b, link, queue, 2)
    assert a.master().get("/api/v1/network", login=("operator", PASSWORD)).status == 200
    assert a.master().request("POST", path, login=("operator", PASSWORD)).status == 403
    assert a.master().request("POST", path).json() == {"count": 2}
    assert a.depth(queue) == 2
    assert a.master().request("POST", path).status == 404
