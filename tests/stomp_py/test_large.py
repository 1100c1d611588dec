"""Large messages and selectors with default settings."""

import random
import subprocess
from hashlib import sha256

import pytest

from cluster_handle import binary, clean_environment
from support.clients.stomp import Bare

MIB = 1 << 20


def disk_bytes(folder):
    return int(subprocess.run(["du", "-sB1", folder], capture_output=True, text=True).stdout.split()[0])


@pytest.mark.restarts_broker
@pytest.mark.timing
@pytest.mark.long
def test_100_mib_reach_many_virtual_topic_queues_through_a_failover(cluster, client, names):
    topic = f"VirtualTopic.{next(names)}"
    queues = [f"/queue/Consumer.app{number}.{topic}" for number in range(40)]
    subscriber = client()
    for number, queue in enumerate(queues):
        subscriber.subscribe(queue, id=str(number))
    subscriber.connection.disconnect(receipt="gone")
    before, used = cluster.complete(), disk_bytes(cluster.folder)
    body = random.randbytes(100 * MIB)
    client().send(f"/topic/{topic}", body)
    assert cluster.complete()["epoch"] == before["epoch"], "the message caused an election"
    # Each of three nodes has it in its log and in its tables. A copy for each queue would be 12 GB.
    assert disk_bytes(cluster.folder) - used < 3 * 5 * len(body)

    cluster.kill(before["master"])
    try:
        cluster.master(besides=before["master"])
        for queue in (queues[0], queues[-1]):
            # stomp.py needs quadratic time to receive a frame.
            receive = [binary(), "receive", "--broker", cluster.uri, "--count", "1", queue]
            received = subprocess.run(receive, env=clean_environment(), capture_output=True, timeout=120)
            assert sha256(received.stdout).digest() == sha256(body + b"\n").digest(), received.stderr
    finally:
        cluster.restart(before["master"])
    cluster.complete()


def test_a_consumer_that_pauses_inside_a_large_body_gets_it_intact_and_its_receipts_after_it(cluster, client, queue):
    body = random.randbytes(20 * MIB)
    client().send(queue, body)
    with Bare(cluster.clients()[cluster.master()["master"]]) as consumer:
        consumer.send(b"CONNECT\naccept-version:1.2\nheart-beat:0,100\n\n\0")
        consumer.frame()
        consumer.send(f"SUBSCRIBE\nid:1\ndestination:{queue}\n\n\0".encode())
        stream = consumer.socket.makefile("rb")
        while stream.readline() != f"content-length:{len(body)}\n".encode():
            pass
        received = stream.read(1 + MIB)[1:]
        consumer.send(b"BEGIN\ntransaction:t\nreceipt:meanwhile\n\n\0")
        # Heartbeats on another connection mark the time in which the broker gives up the unread chunk.
        with Bare(consumer.socket.getpeername()) as clock:
            clock.send(b"CONNECT\naccept-version:1.2\nheart-beat:0,200\n\n\0")
            clock.frame()
            assert clock.socket.makefile("rb").read(8) == b"\n" * 8
        received += stream.read(len(body) - MIB)
        assert sha256(received).digest() == sha256(body).digest()
        assert stream.read(1) == b"\0"
        assert next(line for line in stream if line != b"\n") == b"RECEIPT\n"


def test_a_resend_is_stored_once_and_a_body_with_another_key_is_kept(client, queue):
    first, second = (b"x" * MIB + end for end in (b"1", b"2"))
    producer = client()
    for body in (first, first, second, b"end"):
        producer.send(queue, body, message_id="same", duplicate_key=body[-1:].decode())
    producer.subscribe(queue)
    assert [body[-3:] for body in producer.bodies(3)] == [b"xx1", b"xx2", b"end"]


@pytest.mark.parametrize("durable", [False, True])
def test_a_selector_of_64_kib(client, topic, names, durable):
    values = [f"{number:036}" for number in range(1700)]
    selector = "id IN (" + ",".join(f"'{value}'" for value in values) + ")"
    assert len(selector) > 64 << 10
    consumer = client(headers={"client-id": next(names)})
    headers = {"activemq.subscriptionName": "long"} if durable else {}
    consumer.subscribe(topic, selector=selector, **headers)
    consumer.send(topic, b"other", id="other")
    consumer.send(topic, b"wanted", id=values[-1])
    assert consumer.bodies(1) == [b"wanted"]


def test_a_selector_beyond_the_limit_is_refused_with_the_key(client, queue):
    consumer = client()
    consumer.connection.subscribe(queue, id="1", headers={"selector": "a = 1" + " " * (128 << 10)})
    assert "selector_bytes_max" in str(consumer.expect_error())
