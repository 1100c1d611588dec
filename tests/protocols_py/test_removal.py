"""Messages leave only for a reason that operators can see."""

import time
from contextlib import closing

import pytest
from proton.reactor import DurableSubscription, Selector

from support.brokers.nodes import until
from support.clients.amqp import Amqp, capabilities
from support.clients.stomp import Client
from support.clients.workers import queue_status, remaining


def test_every_interface_counts_the_reasons(start_broker):
    broker = start_broker()
    with closing(Client(broker.stomp)) as client:
        for fate in ("done", "done", "failed", "moved", "purged"):
            client.send("/queue/jobs", fate, fate=fate)
        for _ in range(2):
            client.send("/queue/jobs", "again", duplicate_key="one")
        client.send("/queue/jobs", "old", persistent="false", expires="1")
        client.subscribe("/queue/jobs", "client-individual", selector="fate IN ('done', 'failed')")
        *done, failed = client.take(3)
        for frame in done:
            client.ack(frame)
        client.nack(failed, requeue="false")
    assert broker.command("queue", "move", "jobs", "other", "--selector", "fate = 'moved'").returncode == 0
    assert broker.command("queue", "purge", "jobs", "--yes").returncode == 0
    expected = {"acknowledged": 2, "dead_lettered": 1, "duplicate": 1, "expired": 1, "moved": 1, "purged": 2}
    assert {it["reason"]: it["count"] for it in queue_status(broker, "jobs")["removed"]} == expected
    shown, page = broker.command("queue", "show", "jobs").stdout, broker.get("/admin/queue?name=jobs").text
    for reason, count in expected.items():
        assert f"{count} {reason}" in shown
        assert f"<dt>{reason}</dt><dd>{count}</dd>" in page
    samples = {f'replicamq_removed_total{{reason="{reason}"}} {count}' for reason, count in expected.items()}
    until("the metric has them", lambda: samples <= set(broker.get("/metrics").text.splitlines()))
    assert "acknowledged" not in broker.command_json("status")["discarded"]
    until("the dead letter is logged", lambda: "/queue/jobs to /queue/ActiveMQ.DLQ" in broker.log())
    assert "acknowledged by a consumer" not in broker.log()


@pytest.mark.parametrize("pattern", ["{}.a", "{}.>"])
def test_a_durable_subscription_keeps_its_messages_for_another_protocol(broker, name, pattern):
    topics, selector = pattern.format(name), "kind = 'job'"
    with closing(Client(broker.stomp)) as client:
        client.subscribe(f"/topic/{topics}", shared_subscription_name=name, durable="true", selector=selector)
        client.with_receipt(client.connection.unsubscribe, "1")
        for kind in ("job", "other", "job"):
            client.send(f"/topic/{name}.a", kind, kind=kind)
    with Amqp(broker.amqp_url) as client:
        options = (DurableSubscription(), capabilities("shared", "global"), Selector(selector))
        assert client.receiver(f"topic://{topics}", *options, name=f"{name}|global").consume() == [b"job"] * 2


@pytest.mark.parametrize("action", ["retry", "move"])
@pytest.mark.parametrize("kind", [{}, {"durable": "true"}, {"shared_subscription_name": "pool"}])
def test_a_message_that_would_reach_nobody_stays(broker, name, action, kind):
    topic = f"/topic/{name}"
    command = ("queue", action, name, *([topic] if action == "move" else []))
    with closing(Client(broker.stomp, headers={"client-id": name})) as client:
        for color in ("red", "blue"):
            client.send(f"/queue/{name}", color, color=color, original_destination=topic)
        assert "Skipped 2" in broker.command(*command).stdout
        client.subscribe(topic, selector="color = 'red'", **kind)
        assert "Skipped 1" in broker.command(*command).stdout
        assert client.bodies(1) == [b"red"]
    assert remaining(broker, name) == [b"blue"]


def test_a_policy_for_all_queues_does_not_delete_consumer_queues(start_broker):
    policy = '[[policy]]\nqueue = "{}"\nforget_after = "1s"\n'
    broker = start_broker(policy.format(">") + policy.format("Consumer.Brief.>"))
    kept, *deleted = queues = ("Consumer.A.VirtualTopic.t", "Consumer.Brief.VirtualTopic.t", "plain")
    for queue in queues:
        broker.command_json("queue", "create", queue)
    until("the others are deleted", lambda: all(broker.command("queue", "show", it).returncode for it in deleted))
    with closing(Client(broker.stomp)) as client:
        client.send("/topic/VirtualTopic.t", "later")
    assert remaining(broker, kept) == [b"later"]


@pytest.mark.parametrize("policy", ["", '[[policy]]\nqueue = ">"\ntime_to_live = "1h"\n'])
def test_a_message_that_is_moved_to_the_dead_letters_does_not_expire(start_broker, policy):
    broker, expires = start_broker(policy), str(int(time.time() + 600) * 1_000)
    with closing(Client(broker.stomp)) as client:
        client.send("/queue/jobs", "job", expires=expires)
        assert broker.command("queue", "move", "jobs", "ActiveMQ.DLQ").returncode == 0
        client.subscribe("/queue/ActiveMQ.DLQ")
        headers = client.take_next().headers
    assert (headers["expires"], headers["originalExpiration"]) == ("0", expires)
