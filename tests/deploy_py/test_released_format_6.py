"""The current binary finds the records that release 0.2.0 adds, in every fixture that has them.

tests/released/format_6.py wrote them. The letters in the docstrings are the key kinds of broker/core/src/keyspace.rs.
"""

import subprocess

import pytest

from cluster_handle import binary
from released import format_6
from released.format_6 import client_id, durable
from released.support import HERE, PARTS, Broker, version, xid
from released.test_records import SCHEDULER, branch, queue, stored, texts, until_marker
from test_released_data import RELEASES

MINUTE_MS = 60_000

pytestmark = pytest.mark.parametrize("part", PARTS)


@pytest.fixture(scope="module", params=[name for name in RELEASES if version(name) >= format_6.FIRST_RELEASE])
def broker(request, tmp_path_factory):
    """One broker per release, in the default compatibility mode. Each test uses its own destinations."""
    directory = tmp_path_factory.mktemp("released")
    subprocess.run(["tar", "-xzf", HERE / request.param / "store.tar.gz", "-C", directory], check=True)
    broker = Broker(binary(), directory)
    try:
        yield broker
        broker.stop()
    finally:
        broker.kill()


def bodies(messages):
    return [message.body for message in messages]


def due_minute(broker, body):
    """The minute of the day, in UTC, at which the scheduled message with this body is due next."""
    with broker.connect() as client:
        client.subscribe("/temp-queue/jobs", {"ack": "auto"})
        client.send(SCHEDULER, "", {"AMQ_SCHEDULER_ACTION": "BROWSE", "reply-to": "/temp-queue/jobs"})
        client.send("/temp-queue/jobs", "marker")
        jobs = {message.text: message for message in until_marker(client)}
    return int(jobs[body].headers["scheduledTime"]) // MINUTE_MS % (24 * 60)


@pytest.mark.parametrize(
    ("name", "copies", "body"),
    [
        ("{part}.large.{number}", 2, format_6.LARGE_BODY),
        ("Consumer.{number}.VirtualTopic.{part}-shared", format_6.SHARED_COPIES, format_6.SHARED_BODY),
    ],
    ids=["large", "many-copies"],
)
def test_shared_body(broker, part, name, copies, body):
    """B, b, r: the body stays until the last queue has delivered it."""
    for number in range(copies):
        queue_name = name.format(part=part, number=number)
        with broker.connect() as client:
            client.send(f"/queue/{queue_name}", "marker")
            client.subscribe(f"/queue/{queue_name}")
            (message,) = until_marker(client)
            assert message.body == body
            client.ack(message)


def test_large_body_of_a_topic_message(broker, part):
    """B, b, r"""
    assert bodies(stored(broker, f"/topic/{part}.large", durable("large"), client_id(part))) == [format_6.LARGE_BODY]


@pytest.mark.parametrize(
    ("name", "decision", "delivered"),
    [("staged-to-commit", "--commit", format_6.STAGED_SENDS), ("staged-to-roll-back", "--rollback", 0)],
    ids=["commit", "rollback"],
)
def test_prepared_branch_with_staged_sends(broker, part, name, decision, delivered):
    """x, U, u"""
    row = branch(broker, part, name)
    assert (row["state"], row["sends"]) == ("prepared", format_6.STAGED_SENDS)
    broker.cli("transactions", decision, xid(part, name))
    expected = [str(number) + " " * format_6.STAGED_PADDING for number in range(delivered)]
    assert texts(stored(broker, f"/queue/{part}.xa.{name}")) == expected


def test_wildcard_consumer_queue(broker, part):
    """q: the wildcard collects from a new virtual topic although it has no consumer."""
    with broker.connect() as client:
        client.send(f"/topic/VirtualTopic.{part}-shop.rice", "rice")
    for name in ("tea", "rice"):
        assert texts(stored(broker, f"/queue/Consumer.all.VirtualTopic.{part}-shop.{name}")) == [name]


def test_range_marks(broker, part):
    """a: the ranges cover every message but two."""
    messages = stored(broker, f"/topic/{part}.ranges", durable("ranges"), client_id(part))
    assert texts(messages) == list(format_6.UNACKNOWLEDGED)


def test_long_selector(broker, part):
    """d"""
    headers = durable("long", format_6.LONG_SELECTOR)
    assert texts(stored(broker, f"/topic/{part}.long", headers, client_id(part))) == ["north"]


@pytest.mark.parametrize(
    ("name", "topic"), [("dialect", "dialect"), ("dialects", "dialects.*")], ids=["one", "several"]
)
def test_selector_in_the_dialect_of_activemq(broker, part, name, topic):
    """d, D: the subscription keeps its dialect, also for a topic that joins it now."""
    with broker.connect(client_id(part)) as client:
        destination = f"/topic/{part}.{topic.replace('*', 'b')}"
        client.send(destination, "unselected", {"low": "b", "high": "a"})
        client.send(destination, "new", {"low": "a", "high": "b"})
        client.subscribe(f"/topic/{part}.{topic}", durable(name, format_6.ACTIVEMQ_SELECTOR))
        assert sorted(client.receive().text for _ in range(2)) == ["new", "stored"]


@pytest.mark.parametrize("level", format_6.ODD_LEVELS)
def test_queue_name_with_a_foreign_wildcard(broker, part, level):
    """q"""
    assert queue(broker, f"{part}.odd.{level}")["depth"] == 1
    assert texts(stored(broker, f"/queue/{part}.odd.{level}")) == [level]


def test_pattern_with_a_repeated_wildcard(broker, part):
    """D"""
    with broker.connect(client_id(part)) as client:
        client.send(f"/topic/{part}.deep.c.d", "new")
        client.subscribe(f"/topic/{part}.deep.>.>", durable("deep"))
        assert sorted(client.receive().text for _ in range(2)) == ["new", "stored"]


def test_extended_cron_expression(broker, part):
    """s"""
    assert due_minute(broker, f"{part} extended cron") == 6 * 60


def test_cron_expression_in_the_dialect_of_activemq(broker, part):
    """s: the job is overdue, so the broker computes its next time from the stored dialect and time zone.

    The remainder for `1-59/4` would be 0 without the zone, 3 without the dialect and 1 without both.
    """
    assert due_minute(broker, f"{part} ActiveMQ cron") % 4 == 2


def test_message_id_with_its_content(broker, part):
    """w: another message with a known id gets a new one."""
    destination = f"/queue/{part}.reused-id"
    with broker.connect() as client:
        client.send(destination, "third", {"message-id": "reused"})
    messages = stored(broker, destination)
    assert texts(messages) == ["first", "second", "third"]
    assert [message.headers.get("original-message-id") for message in messages] == [None, "reused", "reused"]


def test_broker_id(broker, part):
    """I"""
    assert texts(stored(broker, f"/queue/{part}.broker-id")) == [format_6.broker_id(broker)]
