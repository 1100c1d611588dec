"""Tests that find every kind of record that record.py writes.

A suite adds `TESTS` to a module that supplies `broker` and `part`. The letters in the docstrings are the key kinds of
broker/core/src/keyspace.rs. The format record (V) is not visible to clients; the broker checks it at startup.
"""

import json

import pytest

from released.support import xid

SCHEDULER = "/topic/ActiveMQ.Scheduler.Management"


def until_marker(client):
    messages = []
    while (message := client.receive()).body != b"marker":
        messages.append(message)
    return messages


def stored(broker, destination, headers=None, client_id=None):
    """All messages that a subscription receives ahead of a new marker message. None is acknowledged."""
    with broker.connect() as producer:
        # The marker has the lowest priority and matches every selector in use.
        producer.send(destination, "marker", {"priority": "0", "region": "north"})
    with broker.connect(client_id) as consumer:
        consumer.subscribe(destination, headers)
        return until_marker(consumer)


def texts(messages):
    return [message.text for message in messages]


def queue(broker, name):
    return {row["name"]: row for row in json.loads(broker.cli("queue", "list", "--json"))}[name]


def branch(broker, part, name):
    rows = json.loads(broker.cli("transactions", "--json"))["transactions"]
    return {row["xid"]: row for row in rows}.get(xid(part, name))


def scheduled_jobs(client):
    """The job id of each scheduled message, by body. The client must be subscribed to /temp-queue/jobs."""
    client.send(SCHEDULER, "", {"AMQ_SCHEDULER_ACTION": "BROWSE", "reply-to": "/temp-queue/jobs"})
    client.send("/temp-queue/jobs", "marker")
    return {message.text: message.headers["scheduledJobId"] for message in until_marker(client)}


def test_stomp_messages(broker, part):
    """q, m"""
    assert queue(broker, f"{part}.stomp")["depth"] == 2
    text, octets = stored(broker, f"/queue/{part}.stomp")
    assert text.text == "Grüße 📦"
    headers = {"correlation-id": "request-7", "reply-to": "/queue/replies", "type": "greeting", "city": "Zürich"}
    assert headers.items() <= text.headers.items()
    assert "redelivered" not in text.headers
    assert octets.body == bytes(range(256))


def test_openwire_messages(broker, part):
    """m"""
    text, octets, mapping, compressed = stored(broker, f"/queue/{part}.openwire")
    assert text.text == "Grüße 📦"
    headers = {"correlation-id": "request-7", "reply-to": "/queue/replies", "type": "greeting"}
    assert (headers | {"weight": "42", "fragile": "true"}).items() <= text.headers.items()
    assert octets.body == b"\x00\x01\xff"
    assert mapping.headers["type"] == "map"  # STOMP does not show the body of a map message.
    assert compressed.text == "compressed " * 50


def test_priorities(broker, part):
    """q: the index of priority levels"""
    assert texts(stored(broker, f"/queue/{part}.priorities")) == ["9", "7", "4", "1"]


def test_paused_queue(broker, part):
    """q: the paused flag"""
    assert queue(broker, f"{part}.paused")["is_paused"]
    broker.cli("queue", "resume", f"{part}.paused")
    assert texts(stored(broker, f"/queue/{part}.paused")) == ["held"]


def test_delivered_and_acknowledged_messages(broker, part):
    """q: the head and the delivery mark"""
    (message,) = stored(broker, f"/queue/{part}.delivered")
    assert (message.text, message.headers["redelivered"]) == ("delivered", "true")


@pytest.mark.parametrize(("kind", "headers"), [("queue", {}), ("topic", {"activemq.subscriptionName": "failing"})])
def test_failure_counts(broker, part, kind, headers):
    """f, F: two failures are on record, so the third makes a dead letter."""
    name = f"{part}.failing-{kind}"
    with broker.connect(part) as client:
        client.subscribe(f"/{kind}/{name}", headers)
        message = client.receive()
        assert message.headers["JMSXDeliveryCount"] == "4"
        client.nack(message)
    assert texts(stored(broker, f"/queue/DLQ.{name}")) == ["failed twice"]


def test_dead_letter(broker, part):
    """m: the headers of a dead letter"""
    (message,) = stored(broker, f"/queue/DLQ.{part}.rejected")
    assert message.headers["original-destination"] == f"/queue/{part}.rejected"
    assert message.headers["dlqDeliveryFailureCause"]
    broker.cli("queue", "retry", f"DLQ.{part}.rejected")
    assert texts(stored(broker, f"/queue/{part}.rejected")) == ["dead letter"]


def test_durable_subscriptions_are_listed(broker, part):
    """d, D"""
    rows = json.loads(broker.cli("durable", "list", "--json"))
    names = sorted(row["name"] for row in rows if row["client_id"] == part)
    assert names == ["failing", "marks", "no-local", "selective", "shared", "wildcard"]


@pytest.mark.parametrize(
    ("headers", "expected"),
    [
        ({"activemq.subscriptionName": "selective", "selector": "region = 'north'"}, ["north"]),
        ({"activemq.subscriptionName": "no-local", "activemq.noLocal": "true"}, ["north", "south"]),
        ({"shared-subscription-name": "shared", "durable": "true"}, ["own", "north", "south"]),
    ],
    ids=["selector", "no-local", "shared"],
)
def test_durable_subscription(broker, part, headers, expected):
    """T, t, d: a subscription whose stored settings differed from these would start again, empty."""
    assert texts(stored(broker, f"/topic/{part}.news", headers, part)) == expected


def test_acknowledgements_of_a_durable_subscription(broker, part):
    """d, a: message 1 was acknowledged in order, message 3 out of order."""
    messages = stored(broker, f"/topic/{part}.marks", {"activemq.subscriptionName": "marks"}, part)
    assert [(message.text, message.headers["redelivered"]) for message in messages] == [("2", "true"), ("4", "true")]


def test_durable_subscription_to_several_topics(broker, part):
    """D: the subscription keeps its messages, and a new matching topic joins it."""
    with broker.connect(part) as client:
        client.send(f"/topic/{part}.prices.salt", "salt")
        client.subscribe(f"/topic/{part}.prices.*", {"activemq.subscriptionName": "wildcard"})
        assert sorted(client.receive().text for _ in range(3)) == ["rice", "salt", "tea"]


def test_virtual_topic(broker, part):
    """q, m: the consumer queue keeps its copy and receives new ones."""
    with broker.connect() as client:
        client.send(f"/topic/VirtualTopic.{part}", "new")
    assert texts(stored(broker, f"/queue/Consumer.audit.VirtualTopic.{part}")) == ["copied", "new"]


def test_scheduled_jobs(broker, part):
    """s: the jobs are listed. S: a new job gets an unused id. j: a job can be removed by its id."""
    with broker.connect() as client:
        client.subscribe("/temp-queue/jobs", {"ack": "auto"})
        client.send(f"/queue/{part}.scheduled", f"{part} new", {"AMQ_SCHEDULED_DELAY": "3600000"})
        jobs = scheduled_jobs(client)
        assert {f"{part} period", f"{part} cron", f"{part} new"} <= jobs.keys()
        assert len(set(jobs.values())) == len(jobs)
        client.send(SCHEDULER, "", {"AMQ_SCHEDULER_ACTION": "REMOVE", "scheduledJobId": jobs.pop(f"{part} cron")})
        assert scheduled_jobs(client) == jobs


def test_duplicate_keys(broker, part):
    """w, W: in the table part, the older key is only in a page. A known message id is replaced."""
    destination = f"/queue/{part}.duplicates"
    with broker.connect() as client:
        client.send(destination, "older again", {"_AMQ_DUPL_ID": "older"})
        client.send(destination, "newer again", {"message-id": "newer"})
        client.send(destination, "unseen", {"_AMQ_DUPL_ID": "unseen"})
    messages = stored(broker, destination)
    assert texts(messages) == ["older", "newer", "newer again", "unseen"]
    assert messages[2].headers["original-message-id"] == "newer"


@pytest.mark.parametrize(
    ("name", "decision", "inputs", "outputs"),
    [("to-commit", "--commit", [], ["output"]), ("to-roll-back", "--rollback", ["input"], [])],
    ids=["commit", "rollback"],
)
def test_prepared_branch(broker, part, name, decision, inputs, outputs):
    """x, X"""
    row = branch(broker, part, name)
    assert (row["state"], row["sends"], row["acknowledgements"]) == ("prepared", 1, 1)
    broker.cli("transactions", decision, xid(part, name))
    assert texts(stored(broker, f"/queue/{part}.xa.{name}.in")) == inputs
    assert texts(stored(broker, f"/queue/{part}.xa.{name}.out")) == outputs


@pytest.mark.parametrize(
    ("name", "state", "inputs", "outputs"),
    [("committed", "committed", [], ["output"]), ("rolled-back", "rolled back", ["input"], [])],
    ids=["commit", "rollback"],
)
def test_heuristically_completed_branch(broker, part, name, state, inputs, outputs):
    """x: the operator's decision"""
    assert branch(broker, part, name)["state"] == state
    assert texts(stored(broker, f"/queue/{part}.xa.{name}.in")) == inputs
    assert texts(stored(broker, f"/queue/{part}.xa.{name}.out")) == outputs
    broker.cli("transactions", "--forget", xid(part, name))
    assert branch(broker, part, name) is None


TESTS = {name: test for name, test in globals().copy().items() if name.startswith("test_")}
