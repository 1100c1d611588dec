"""Many failures, groups, expiries or deletions at once, at the broker's real limits."""

import secrets
import subprocess
import tarfile
import time
from contextlib import closing
from pathlib import Path

import pytest
from proton import Delivery

from support.brokers.nodes import until
from support.brokers.servers import Broker
from support.clients.amqp import Amqp
from support.clients.bulk import Bulk
from support.clients.stomp import Client
from support.failover.observe import await_problem, metric
from support.matrix import long_except

QUEUE, FAILED = "/queue/q", 10_500
DELAY = '[[policy]]\nqueue = "q"\nredelivery_delay = "10m"\nredeliveries_max = 1\n'
PARKED = Path(__file__).with_name("parked-0.4.0.tar.gz")


def test_every_failed_message_waits_and_a_new_one_passes(start_broker):
    broker = start_broker(DELAY)
    with Bulk(broker.stomp) as producer, Amqp(broker.amqp_url) as client:
        producer.send([QUEUE] * FAILED)
        inbox = client.receiver("q")
        for received in inbox.take(FAILED):
            received.settle(Delivery.MODIFIED, failed=True)
        client.send("q", "new")
        assert inbox.consume() == ["new"]
    broker.kill()
    with Amqp(broker.start().amqp_url) as client:
        client.send("q", "newer")
        assert client.receiver("q").consume() == ["newer"]
    assert metric(broker, "messages") == FAILED


def test_stored_parked_redeliveries_return_with_their_counts(tmp_path):
    """The fixture has FAILED messages that have failed once. Their delay is over."""
    with tarfile.open(PARKED) as archive:
        archive.extractall(tmp_path)
    with Broker(tmp_path, DELAY) as broker, Bulk(broker.stomp) as client:
        client.subscribe(QUEUE)
        client.settle(FAILED, b"NACK")
        until("all have failed twice", lambda: metric(broker, 'removed_total{reason="dead_lettered"}') == FAILED)


@pytest.mark.long
def test_a_busy_group_keeps_its_owner_and_the_limit_is_reported(start_broker):
    broker = start_broker()
    with closing(Client(broker.stomp)) as owner, Bulk(broker.stomp) as other:
        owner.subscribe(QUEUE, ack="client")
        owner.send(QUEUE, "first", JMSXGroupID="held")
        other.subscribe(f"{QUEUE}\nactivemq.priority:9\nactivemq.prefetchSize:5000")
        for batch in range(66):
            other.send(f"{QUEUE}\nJMSXGroupID:{batch}-{number}" for number in range(1000))
            other.settle(1000)
        owner.send(QUEUE, "second", JMSXGroupID="held")
        assert owner.bodies(2) == [b"first", b"second"]
    assert "message groups" in await_problem(broker, "limit_reached")
    assert metric(broker, 'limits_reached_total{limit="the number of message groups"}') == 66_001 - 65_536


@pytest.mark.long
def test_messages_of_many_queues_expire_after_a_restart(start_broker):
    broker = start_broker()
    with Bulk(broker.stomp) as producer:
        producer.send(f"{QUEUE}{number}\nexpires:{time.time_ns() // 10**6 + 3000}" for number in range(1000))
    broker.kill()
    broker.start()
    until("all have expired", lambda: metric(broker, "dead_letters") == 1000)


DELETIONS = ["purge", "delete", "consume", "restart", "large", "scattered"]


@pytest.mark.parametrize("deletion", long_except(DELETIONS, "purge"))
@pytest.mark.long
def test_a_quiet_broker_frees_the_space_of_deleted_messages(start_broker, deletion):
    no_history = '[[policy]]\nqueue = ">"\nhistory = "0s"'
    broker, count = start_broker(f'log_segment_bytes = "4MiB"\n{no_history}'), 50 if deletion == "large" else 1000

    def used_bytes():
        command = ["du", "-sb", "--exclude=RESERVE", broker.folder / "data"]
        return int(subprocess.run(command, capture_output=True).stdout.split()[0])

    with Bulk(broker.stomp) as client:
        for number in range(count):
            client.send(
                [f"{QUEUE}.{number}" if deletion == "scattered" else QUEUE], secrets.token_hex(30_000_000 // count)
            )
    broker.stop()
    broker.start()
    assert used_bytes() > 50 << 20
    if deletion in ("consume", "scattered"):
        with Bulk(broker.stomp) as client:
            client.subscribe("/queue/>")
            client.settle(count)
            client.request("DISCONNECT")
    else:
        broker.command("queue", "delete" if deletion == "delete" else "purge", "q", "--yes").check_returncode()
    if deletion == "restart":
        broker.stop()
        broker.start()
    until("the space is free", lambda: used_bytes() < 25 << 20)
