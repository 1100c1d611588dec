"""The master dies or hangs under load; what was acknowledged stays, once and in order."""

import signal
import time

import pytest
from stomp_failover import Producer, connect, hosts

from support.clients.stomp import Inbox

pytestmark = pytest.mark.restarts_broker

COUNT = 3000
# A failover takes well under a second; this machine may be busy.
GAP_SECONDS_MAX = 5.0


def send_through(cluster, queue, hurt):
    """Sends COUNT messages while `hurt` happens to the master in the middle. The gap that the producer saw."""
    master = cluster.complete()["master"]
    producer = Producer(cluster.uri, queue, heartbeats=(500, 500))
    hurt_at, before = 0.0, 0
    for number in range(1, COUNT + 1):
        producer.send(f"{queue}-{number}", str(number).encode())
        if number == COUNT // 2:
            before = len(producer.first_receipts)
            hurt_at = hurt(master)
    producer.flush()
    assert len(producer.acknowledged) == COUNT
    assert len(producer.first_receipts) > before, "the producer never noticed"
    producer.close()
    return master, producer.first_receipts[before] - hurt_at


def receive_all(cluster, queue):
    connection, inbox = connect(hosts(cluster.uri), Inbox, time.monotonic() + 20)
    connection.subscribe(queue, id="1", ack="auto")
    frames = inbox.wait(COUNT, 20)
    numbers = [int(frame.body) for frame in frames]
    assert numbers == list(range(1, COUNT + 1))
    connection.disconnect()


@pytest.mark.timing
def test_a_killed_master_costs_nothing_that_was_acknowledged(cluster, queue):
    master, gap = send_through(cluster, queue, cluster.kill)
    try:
        assert cluster.master(besides=master)["master"] != master
        receive_all(cluster, queue)
    finally:
        cluster.restart(master)
    cluster.complete()
    print(f"gap {gap * 1000:.0f} ms")
    assert gap < GAP_SECONDS_MAX


@pytest.mark.replaces_frozen_master
@pytest.mark.timing
def test_a_hanging_master_costs_nothing_either(cluster, queue):
    master, gap = send_through(cluster, queue, lambda node: cluster.signal(node, signal.SIGSTOP))
    try:
        cluster.master(besides=master)
        receive_all(cluster, queue)
    finally:
        cluster.signal(master, signal.SIGCONT)
    # It wakes up in an epoch that is over, and follows.
    status = cluster.complete()
    assert status["master"] != master
    print(f"gap {gap * 1000:.0f} ms")
    assert gap < GAP_SECONDS_MAX


def test_a_stopped_master_hands_over(cluster, queue):
    def stop(node):
        at = time.monotonic()
        cluster.run("stop-node", node.rsplit("-", 1)[1], quiet=True)
        return at

    master, _ = send_through(cluster, queue, stop)
    try:
        receive_all(cluster, queue)
    finally:
        cluster.restart(master)
    cluster.complete()


@pytest.mark.parametrize("rounds", [3])
def test_what_was_consumed_does_not_come_back(cluster, client, queue, rounds):
    """Each round consumes some, kills the master, and finds exactly the rest."""
    total = 30 * rounds
    producer = client()
    for number in range(total):
        producer.send(queue, str(number).encode())
    for round in range(rounds):
        consumer = client()
        consumer.subscribe(queue, ack="client-individual", prefetch_count="30")
        frames = consumer.take(30)
        assert [int(frame.body) for frame in frames] == list(range(30 * round, 30 * round + 30))
        for frame in frames:
            consumer.ack(frame)
        master = cluster.complete()["master"]
        cluster.kill(master)
        try:
            cluster.master(besides=master)
        finally:
            cluster.restart(master)
        cluster.complete()
    assert cluster.depth(queue.rsplit("/", 1)[1]) == (0, 0)


@pytest.mark.timing
@pytest.mark.long
def test_a_replica_that_dies_is_not_noticed(cluster, client, queue):
    status = cluster.complete()
    replica = next(member["node"] for member in status["members"] if member["role"] in ("replica", "standby"))
    one = client()
    one.send(queue, b"before")
    cluster.kill(replica)
    try:
        one.send(queue, b"after")
        one.subscribe(queue)
        assert one.bodies(2) == [b"before", b"after"]
        assert not one.inbox.gone
        after = cluster.master()
        assert (after["master"], after["epoch"]) == (status["master"], status["epoch"])
    finally:
        cluster.restart(replica)
    cluster.complete()


def test_a_send_that_is_repeated_after_it_is_stored_once(cluster, client, queue):
    def send(one, body):
        headers = {"persistent": "true", "_AMQ_DUPL_ID": queue}
        one.with_receipt(lambda receipt: one.connection.send(queue, body, headers={"receipt": receipt, **headers}))

    send(client(), b"once")
    master = cluster.complete()["master"]
    cluster.kill(master)
    try:
        cluster.master(besides=master)
        one = client()
        send(one, b"once")
        one.send(queue, b"afterwards")
        one.subscribe(queue)
        assert one.bodies(2) == [b"once", b"afterwards"]
    finally:
        cluster.restart(master)
    cluster.complete()
