"""Health checks, problems, the list of elections and chart history."""

import json
import signal
import time

import pytest

from cluster_handle import free_ports
from support.brokers.nodes import Standalone, replicamq, until
from support.clients.stomp import Client

CHECKS = ("live", "ready", "master")


def passed(node):
    """The HTTP checks that pass."""
    statuses = {check: node.get(f"/health/{check}", login=False).status for check in CHECKS}
    assert set(statuses.values()) <= {200, 503}
    return [check for check in CHECKS if statuses[check] == 200]


def status(node, *flags):
    return json.loads(node.command("status", "--json", *flags).stdout)


def problems(node):
    return {one["code"]: one for one in status(node)["problems"]}


def can_stop(node):
    return node.command("check", "can-stop").returncode == 0


def samples(node, path="/api/v1/history"):
    return node.get(path).json()["samples"]


@pytest.fixture
def roles(cluster):
    """The master's name and the replicas'. The cluster is complete before and after the test."""

    def settled():
        master = cluster.complete()["master"]
        return all(map(can_stop, cluster.nodes.values())) and [
            master,
            *(name for name in cluster.nodes if name != master),
        ]

    yield until("every node is in sync", settled)
    cluster.run("start", quiet=True)
    cluster.complete()


def test_a_standalone_broker_is_ready_and_master_and_cannot_be_stopped(broker):
    until("the checks pass", lambda: passed(broker) == list(CHECKS))
    head = broker.request("HEAD", "/health", headers={"Host": "balancer.example"}, login=False)
    assert (head.status, head.body) == (200, b"")
    assert broker.command("check").stdout == "alone is ready\n"
    refused = broker.command("check", "can-stop")
    assert refused.returncode == 1 and "the only node" in refused.stderr
    report = status(broker)
    assert (report["broker_name"], report["recent_elections"]) == ("alone", [])
    assert 0 < report["started_ms"] <= time.time() * 1000


def test_a_node_that_waits_for_zookeeper_is_live_and_not_ready(tmp_path):
    zookeeper, replication = free_ports(2)
    node = Standalone(tmp_path, f'zk_address = "127.0.0.1:{zookeeper}"\nbind = "tcp://127.0.0.1:{replication}"')
    assert node.command("check", "live").returncode == 1
    try:
        node.start(ready=b"admin listening")
        assert node.command("check", "live", "--wait", "60s").returncode == 0
        assert passed(node) == ["live"]
        assert list(problems(node)) == ["no_master", "zookeeper_unreachable"]
        assert "replicamq_ready 0\n" in node.get("/metrics").text
    finally:
        node.stop()


def test_checks_need_no_login_but_reveal_no_name(cluster, roles):
    master, replica = cluster.nodes[roles[0]], cluster.nodes[roles[1]]
    until("the roles show", lambda: (passed(master), passed(replica)) == (list(CHECKS), ["live", "ready"]))
    assert replica.get("/health/master", login=False).text == "the node is a replica\n"
    address = "{}:{}".format(*replica.address("admin"))
    assert replicamq("check", "--node", address, "--wait", "60s").stdout == f"{address} is ready\n"
    assert replicamq("check", "master", "--node", address).returncode == 1
    refused = replicamq("check", "can-stop", "--node", address)
    assert refused.returncode == 1 and "needs a login" in refused.stderr


def test_losing_one_node_and_then_the_quorum_shows_everywhere(cluster, roles):
    master, second, third = roles
    survivor = cluster.nodes[third]
    cluster.run("kill-node", second[-1], quiet=True)
    for node in (cluster.nodes[master], survivor):
        until("the loss shows", lambda node=node: "no_spare_node" in problems(node))
        assert any(second in one["summary"] for one in problems(node).values())
        assert not can_stop(node)
    until("the reason", lambda: f"not in sync: {second}" in survivor.command("check", "can-stop").stderr)

    cluster.run("kill-node", master[-1], quiet=True)
    until("the survivor is not ready", lambda: passed(survivor) == ["live"])
    assert survivor.command("check").returncode == 1
    text = survivor.command("status")
    assert text.returncode == 0
    assert (
        "destinations are not known without a master" in text.stdout and "critical: There is no master" in text.stdout
    )
    report = status(survivor)
    assert report["problems"][0]["code"] == "no_master" and report["recent_elections"][0]["master"] == ""


@pytest.mark.long
def test_a_frozen_master_delays_no_check_and_charts_continue(cluster, roles, name):
    master, *replicas = roles
    node, chart = cluster.nodes[replicas[0]], f"/api/v1/queues/{name}/history"
    client = Client(cluster.nodes[master].address("stomp"))

    def has_traffic():
        client.send(f"/queue/{name}", "x")
        return any(one["enqueue_rate"] > 0 for one in samples(node, chart))

    until("a replica has the queue's chart", has_traffic)
    client.close()
    before = samples(node, chart)
    epoch = status(node)["epoch"]
    cluster.signal(master, signal.SIGSTOP)
    try:
        assert "live" in passed(node)
        until("a new master", lambda: status(node, "--local")["master"] in replicas)
        frozen_ms = time.time() * 1000
    finally:
        cluster.signal(master, signal.SIGCONT)
    for one in cluster.nodes.values():
        election = until(
            "the election",
            lambda one=one: [e for e in status(one)["recent_elections"] if e["epoch"] > epoch and e["master"]],
        )
        assert f"master {master}" in election[-1]["cause"]
    after = until("the chart continues", lambda: (found := samples(node, chart))[-1]["time_ms"] > frozen_ms and found)
    assert after[: len(before)] == before and after[-1]["depth"] >= before[-1]["depth"] > 0
    assert all(min(one["enqueue_rate"], one["dequeue_rate"]) >= 0 for one in after + samples(node))


@pytest.mark.long
def test_every_node_knows_the_cause_of_a_transfer(cluster, roles):
    master = cluster.nodes[roles[0]]
    epoch = status(master)["epoch"]
    assert master.command("cluster", "transfer").returncode == 0
    cause = f"{roles[0]} handed over the master role"
    for node in cluster.nodes.values():
        until(
            cause,
            lambda node=node: any(e["epoch"] > epoch and e["cause"] == cause for e in status(node)["recent_elections"]),
        )
    assert cause in master.command("status").stdout


@pytest.mark.long
def test_a_replica_reports_the_masters_dead_letters(cluster, roles):
    client = Client(cluster.nodes[roles[0]].address("stomp"))
    client.send("/queue/ActiveMQ.DLQ", "x")
    client.close()
    replica = cluster.nodes[roles[1]]
    until("the problem shows", lambda: "dead_letters" in problems(replica))
    assert replica.command("queue", "purge", "ActiveMQ.DLQ").returncode == 0
    until("the problem is gone", lambda: "dead_letters" not in problems(replica))


def test_a_full_store_and_its_blocked_producer_are_problems(start_broker):
    node = start_broker('store_bytes_max = "1MiB"\n[[policy]]\nqueue = ">"\nqueue_bytes_max = "1MiB"\n')
    assert problems(node) == {}
    client = Client(node.address("stomp"))
    for number in range(40):
        client.connection.send(f"/queue/full.{number % 2}", "x" * 30_000, headers={"persistent": "true"})
    found = until(
        "both show", lambda: (found := problems(node)).keys() == {"store_near_limit", "producers_blocked"} and found
    )
    assert "store_bytes_max" in found["producers_blocked"]["remedy"]
    assert all(f"KiB in /queue/full.{number}" in found["store_near_limit"]["summary"] for number in range(2))
    client.close()


def test_a_full_budget_is_shown_with_the_destinations_that_fill_it(start_broker):
    node = start_broker('[[policy]]\nqueue = "team.>"\ntopic = "team.>"\ntotal_bytes_max = "100KiB"\n')
    client = Client(node.address("stomp"))
    client.connection.send("/queue/team.expired", "x" * 70_000, headers={"persistent": "true", "expires": "1"})
    client.connection.send("/queue/team.unread", "x" * 40_000, headers={"persistent": "true"})
    client.connection.send("/topic/team.news", "x")
    found = until("the producer is blocked", lambda: "producers_blocked" in (found := problems(node)) and found)
    assert "total_bytes_max" in found["producers_blocked"]["remedy"]
    for text in found["store_near_limit"]["summary"], node.command("queue", "show", "team.unread").stdout:
        assert "queue team.> and topic team.>" in text
        assert "KiB in dead letters and scheduled messages of /queue/team.expired" in text
        assert "KiB in /queue/team.unread" in text
    client.close()


@pytest.mark.long
def test_a_quiet_queue_has_a_chart_once_it_is_asked_for(cluster, roles, name):
    replica, chart = cluster.nodes[roles[1]], f"/api/v1/queues/{name}/history"
    client = Client(cluster.nodes[roles[0]].address("stomp"))
    client.subscribe(f"/queue/{name}")
    assert until("samples", lambda: samples(replica, chart))[0]["depth"] == 0
    client.close()
