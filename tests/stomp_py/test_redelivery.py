"""What a consumer gives back waits, holds nobody up, and is counted also by the next master."""

import time

import pytest


def count(frame):
    return frame.headers.get("JMSXDeliveryCount", "1")


def clock_ms():
    """As the broker reads it: in whole milliseconds."""
    return time.time_ns() // 1_000_000


@pytest.mark.timing
def test_what_waits_lets_others_pass(client, queue_with):
    queue = queue_with("patient")
    one = client()
    one.send(queue, b"difficult")
    one.send(queue, b"easy")
    one.subscribe(queue, ack="client-individual", prefetch_count="1")
    waits = []
    for expected in ("1", "2"):
        [difficult] = one.take(1)
        assert (difficult.body, count(difficult)) == (b"difficult", expected)
        given_back = clock_ms()
        one.nack(difficult)
        if expected == "1":
            [easy] = one.take(1)
            assert easy.body == b"easy"
            one.ack(easy)
        one.until(lambda: len(one.inbox.frames) > one.taken, "redelivery")
        waits.append(clock_ms() - given_back)
    assert waits[0] >= 300
    assert waits[1] >= 600
    [last] = one.take(1)
    assert count(last) == "3"
    one.ack(last)


@pytest.mark.restarts_broker
@pytest.mark.long
def test_the_next_master_counts_on(cluster, client, queue_with):
    queue = queue_with("patient")
    one = client()
    one.send(queue, b"difficult")
    one.subscribe(queue, ack="client-individual")
    for _ in range(2):
        one.nack(one.take(1)[0])
    master = cluster.complete()["master"]
    cluster.kill(master)
    try:
        cluster.master(besides=master)
        other = client()
        other.subscribe(queue, ack="client-individual")
        [last] = other.take(1)
        assert (last.headers["redelivered"], count(last)) == ("true", "3")
        other.nack(last)
        other.send(queue, b"next")
        assert other.bodies(1) == [b"next"]
    finally:
        cluster.restart(master)
    cluster.complete()
