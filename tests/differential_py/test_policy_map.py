"""Which entry applies to a destination, and how entries limit the number and lifetime of destinations."""

import time

import pytest

from observations import texts
from support.activemq.xml_file import policies
from support.brokers.nodes import until
from variation import scenario

KINDS = ("queue", "topic", "temp-queue", "temp-topic")


def prioritizes(broker, destination):
    """Whether an urgent message overtakes another while the consumer's prefetch is full."""
    client = broker.stomp()
    client.subscribe(destination, ack="client", **{"activemq.prefetchSize": 1})
    client.send(destination, "first")
    [first] = client.take(1)
    client.send(destination, "low", priority=1)
    client.send(destination, "high", priority=9)
    client.ack(first)
    return client.bodies(1) == [b"high"]


def prioritized(selection):
    """Makes a queue deliver by priority, and a topic keep only its newest pending message."""
    limit = '<constantPendingMessageLimitStrategy limit="1"/>'
    content = f"<pendingMessageLimitStrategy>{limit}</pendingMessageLimitStrategy>"
    return f'<policyEntry {selection} prioritizedMessages="true">{content}</policyEntry>'


@scenario(
    "policyMap",
    "policyEntry",
    "policyEntry queue",
    "policyEntry topic",
    "policyEntry tempQueue",
    "policyEntry tempTopic",
    outcomes={
        'queue=">"': ["queue"],
        'queue="b.>"': [],
        'topic="a.*"': ["topic"],
        'tempQueue="true"': ["temp-queue"],
        'tempTopic="true"': ["temp-topic"],
    },
)
@pytest.mark.long
def test_selection(broker, value, expected):
    broker.serve(policies(prioritized(value)))
    assert [kind for kind in KINDS if prioritizes(broker, f"/{kind}/a.b")] == expected


@pytest.mark.long
def test_a_subscriber_policy_lets_a_topic_prioritize(broker):
    cursor = "<pendingSubscriberPolicy><vmCursor/></pendingSubscriberPolicy>"
    broker.serve(policies(f'<policyEntry topic="t" prioritizedMessages="true">{cursor}</policyEntry>'))
    assert prioritizes(broker, "/topic/t")


@scenario("defaultEntry", outcomes={"a.b": ["temp-queue"], "other": ["queue", "temp-queue"]})
def test_the_default_entry_applies_where_no_other_does(broker, value, expected):
    default = f"<defaultEntry>{prioritized('')}</defaultEntry>"
    broker.serve(policies(f'<policyEntry queue="{value}"/>').replace("<policyMap>", f"<policyMap>{default}"))
    assert [kind for kind in ("queue", "temp-queue") if prioritizes(broker, f"/{kind}/a.b")] == expected


@scenario("policyEntry maxDestinations", outcomes={"1": True, "2": False})
@pytest.mark.long
def test_max_destinations(broker, value, expected):
    client = broker.serve(policies(f'<policyEntry queue="a.>" maxDestinations="{value}"/>')).stomp()
    for name in ("other", "a.1", "a.1"):
        client.send(f"/queue/{name}", "order")
    client.connection.send("/queue/a.2", "order", receipt="last")
    client.until(lambda: client.inbox.errors or "last" in client.inbox.receipts, "answer")
    assert bool(client.inbox.errors) == expected
    assert texts(broker, "/queue/a.1") == ["order"] * 2


@scenario(
    "broker schedulePeriodForDestinationPurge",
    "policyEntry gcInactiveDestinations",
    "policyEntry inactiveTimeoutBeforeGC",
    "policyEntry inactiveTimoutBeforeGC",
    outcomes={"50": ["misspelt", "short"], "0": []},
)
def test_inactive_destinations(broker, connect_jms, value, expected):
    """A deleted consumer queue misses the messages of its virtual topic."""
    queues = {
        "off": 'gcInactiveDestinations="false" inactiveTimeoutBeforeGC="100"',
        "long": 'gcInactiveDestinations="true" inactiveTimeoutBeforeGC="3600000"',
        "short": 'gcInactiveDestinations="true" inactiveTimeoutBeforeGC="100"',
        "misspelt": 'gcInactiveDestinations="true" inactiveTimoutBeforeGC="100"',
    }
    entries = (f'<policyEntry queue="Consumer.{name}.>" {attributes}/>' for name, attributes in queues.items())
    client = broker.serve(policies(*entries), schedulePeriodForDestinationPurge=value).stomp()
    advisories = connect_jms()
    advisories("subscribe", "/topic/ActiveMQ.Advisory.Queue")
    for name in queues:
        client.subscribe(f"/queue/Consumer.{name}.VirtualTopic.t", id=name)
        client.with_receipt(client.connection.unsubscribe, name)
    until("each creation and removal is advised", lambda: int(advisories("prefetched")) >= len(queues) + len(expected))
    time.sleep(0 if expected else 1.2)
    client.send("/topic/VirtualTopic.t", "order")
    assert sorted(name for name in queues if not texts(broker, f"/queue/Consumer.{name}.VirtualTopic.t")) == expected
