"""The settings of an entry for temporary destinations."""

import pytest

from identities import authorization
from support.activemq.xml_file import policies
from support.brokers.nodes import until
from test_authorization_entries import rights
from test_optional_advisories import PREFIX, advisories
from test_queue_order import receivers
from test_topic_subscribers import survivors
from test_wire_details import only_replicamq


@pytest.mark.parametrize(
    ("attributes", "priority", "expected"),
    [
        ("", 5, "bbbb"),
        ('useConsumerPriority="false"', 5, "abab"),
        ('strictOrderDispatch="true"', 0, "aaaa"),
        ('allConsumersExclusiveByDefault="true"', 0, "aaaa"),
    ],
)
@pytest.mark.long
def test_dispatch(broker, attributes, priority, expected):
    client = broker.serve(policies(f'<policyEntry tempQueue="true" {attributes}/>')).stomp()
    client.subscribe("/temp-queue/q", id="a")
    client.subscribe("/temp-queue/q", id="b", **{"activemq.priority": priority})
    for body in "1234":
        client.send("/temp-queue/q", body)
    assert receivers(client, 4) == expected


def test_eviction_at_a_limit_by_prefetch(broker):
    limit = 'prefetchRatePendingMessageLimitStrategy multiplier="2"'
    eviction = "oldestMessageWithLowestPriorityEvictionStrategy"
    assert survivors(broker, limit, eviction, prefetch=2, is_temporary=True) == b"acde"


def subjects(watcher):
    """The advisories so far, without the generated name of their destination."""
    return [it.partition(".ID:")[0] for it in advisories(watcher, is_any_expected=False)]


@pytest.mark.parametrize(
    ("kind", "expected"),
    [
        ("Queue", ["MessageConsumed.TempQueue", "MessageDelivered.TempQueue", "NoConsumer.Queue"]),
        ("Topic", ["MessageDelivered.TempTopic", "NoConsumer.Topic"]),
    ],
)
@pytest.mark.long
def test_advisories(broker, connect_jms, kind, expected):
    attributes = 'advisoryForDelivery="true" advisoryForConsumed="true" sendAdvisoryIfNoConsumers="true"'
    client = broker.serve(policies(f'<policyEntry temp{kind}="true" {attributes}/>')).stomp()
    watcher, destination = connect_jms(), f"/temp-{kind.lower()}/d"
    topics = [f"{PREFIX}{it}.>" for it in ("MessageDelivered", "MessageConsumed", "NoConsumer")]
    watcher("subscribe", ",".join(["/topic/marker", *topics]))
    client.send(destination, "early", persistent="false")
    client.subscribe(destination, ack="client-individual", selector="color = 'red'")
    client.send(destination, "order", color="red")
    client.ack(*client.take(1))
    assert subjects(watcher) == expected


@pytest.mark.parametrize(
    ("is_on", "expected"), [("true", ["MessageDiscarded.TempTopic", "SlowConsumer.TempTopic"]), ("false", [])]
)
@pytest.mark.long
def test_advisories_for_a_slow_subscriber(broker, connect_jms, is_on, expected):
    attributes = f'advisoryForSlowConsumers="{is_on}" advisoryForDiscardingMessages="{is_on}"'
    limit = (
        '<pendingMessageLimitStrategy><constantPendingMessageLimitStrategy limit="3"/></pendingMessageLimitStrategy>'
    )
    client = broker.serve(policies(f'<policyEntry tempTopic="true" {attributes}>{limit}</policyEntry>')).stomp()
    watcher = connect_jms()
    watcher("subscribe", f"/topic/marker,{PREFIX}SlowConsumer.>,{PREFIX}MessageDiscarded.>")
    client.subscribe("/temp-topic/d", ack="client", **{"activemq.prefetchSize": "2"})
    for _ in range(8):
        client.send("/temp-topic/d", "price")
    assert subjects(watcher) == expected


@pytest.mark.parametrize("kind", ["Queue", "Topic"])
@pytest.mark.long
def test_slow_consumer(broker, kind):
    times = 'checkPeriod="50" maxSlowDuration="100" maxTimeSinceLastAck="100"'
    strategy = f'<abortSlowAckConsumerStrategy abortConnection="true" {times}/>'
    content = f"<slowConsumerStrategy>{strategy}</slowConsumerStrategy>"
    client = broker.serve(policies(f'<policyEntry temp{kind}="true">{content}</policyEntry>')).stomp()
    client.subscribe(f"/temp-{kind.lower()}/d", ack="client")
    client.connection.send(f"/temp-{kind.lower()}/d", "order")
    until("the consumer is aborted", lambda: client.inbox.gone)


@only_replicamq
def test_an_advisory_does_not_quote_a_reply_to_a_user_without_rights(broker):
    topics = [
        f"/topic/{PREFIX}{it}.ID:x" for it in ("FULL.TempQueue", "MessageDelivered.TempQueue", "MessageDLQd.TempTopic")
    ]
    assert rights(broker, authorization(), *topics) == ["rw", "w", "w"]
