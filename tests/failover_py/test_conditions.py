"""Slow disks, wrong clocks, certificates and connection limits: the cluster reacts, and its status names them."""

import json
from contextlib import closing

import pytest

from support.brokers.nodes import until
from support.clients.defining import PASSWORD, users
from support.clients.logins import connect
from support.clients.stomp import Bare, Client
from support.failover.faults import delay_syncs, restart_with_clock, start_with_disk_control
from support.failover.fleet import Fleet
from support.failover.observe import await_problem, metric


@pytest.fixture
def cluster(new_cluster):
    cluster = new_cluster()
    for node in cluster.nodes:
        start_with_disk_control(node)
    return cluster.start()


@pytest.mark.timing
@pytest.mark.parametrize("milliseconds", [pytest.param(200, marks=pytest.mark.long), 1000])
def test_a_master_with_a_slow_disk_hands_over(cluster, milliseconds):
    slow = cluster.serving()
    with Fleet() as fleet:
        fleet.add_python("stomp", cluster.nodes, ["one", "two"])
        delay_syncs(slow, milliseconds)
        until("another node serves", lambda: cluster.serving() is not slow)
        assert slow.name in await_problem(cluster.serving(), "slow_disk")
        fleet.await_work()


@pytest.mark.long
@pytest.mark.parametrize("milliseconds", [1100, 5000])
def test_a_cluster_of_slow_disks_serves_and_elects(cluster, milliseconds):
    master = cluster.serving()
    for node in cluster.nodes:
        delay_syncs(node, milliseconds)
    with closing(Client(master.stomp)) as client:
        for body in "ab":
            client.send("/queue/slow", body)
    master.kill()
    with closing(Client(cluster.serving().stomp)) as client:
        client.subscribe("/queue/slow")
        assert client.bodies(2) == [b"a", b"b"]


def test_a_replica_has_the_discard_counters_that_it_would_increase_as_master(new_cluster):
    cluster = new_cluster().start()
    with closing(Client(cluster.serving().stomp)) as client:
        client.send("/topic/unheard", "x")
    assert metric(cluster.serving(), 'discarded_total{reason="no_subscriber"}') == 1
    text = cluster.replica().get("/metrics").text
    assert all(f'replicamq_discarded_total{{reason="{it}"}} 0\n' in text for it in ("failover", "no_subscriber"))


def test_handovers_avoid_a_wrong_clock_and_a_repeating_job_survives_it(new_cluster):
    cluster = new_cluster().start()
    ahead = cluster.replica().configure(weight=9)
    restart_with_clock(ahead, "+1h")
    master = cluster.start().master()
    # Until a node has heard from both others, it cannot tell whose clock is wrong.
    until("the node is named", lambda: await_problem(master, "clock_difference").startswith(f"On {ahead.name},"))
    assert metric(ahead, "clock_difference_seconds") > 3000
    until("it is no successor", lambda: cluster.command("cluster", "transfer", "--dry-run").returncode == 0)
    assert "the clock differs" in cluster.command("cluster", "transfer", ahead.name).stderr
    cluster.run("cluster", "transfer", ahead.name, "--force")
    with closing(Client(cluster.serving().stomp)) as client:
        for body, delay in (("tomorrow", 86_400_000), ("tick", 0)):
            schedule = {"AMQ_SCHEDULED_DELAY": delay, "AMQ_SCHEDULED_PERIOD": 200, "AMQ_SCHEDULED_REPEAT": 900}
            client.with_receipt(client.connection.send, "/topic/clock", body, persistent="true", **schedule)
    ahead.stop()
    with closing(Client(cluster.serving().stomp)) as client:
        client.subscribe("/topic/clock")
        assert [client.take_next().body for _ in range(4)] == [b"tick"] * 4


@pytest.mark.long
def test_an_expired_certificate_is_announced_and_explains_the_missing_master(new_cluster):
    cluster = new_cluster(has_tls=True).start()
    node = cluster.replica()
    assert "replication" in await_problem(node, "certificate_expiring")
    restart_with_clock(node, "+3d")
    await_problem(node, "certificate_expired")
    assert "certificate has expired" in json.loads(node.command("status", "--json").stdout)["no_master"]


def test_leaked_connections_are_reported_and_closed_together(new_cluster, stack):
    node = new_cluster("connections_max = 10\n" + users("leak", "shop"), size=1).start().serving()
    clients = [stack.enter_context(connect(node, user, PASSWORD)) for user in ["shop", *["leak"] * 8]]
    assert "9 of 10" in await_problem(node, "connections_near_limit")
    for _ in range(2):
        stack.enter_context(Bare(node.stomp))
    until("the refusal is counted", lambda: metric(node, "connections_refused_total") == 1)
    assert node.command_json("connection", "close", "--of-user", "leak") == {"count": 8}
    assert node.command_json("connection", "close", "--from", "127.0.0.2") == {"count": 0}
    clients[0].send("/queue/orders", "still open")
    assert node.command_json("connection", "close", "--from", "127.0.0.1") == {"count": 1}
