"""Which consumers a slow-consumer strategy aborts."""

import pytest

from support.activemq.xml_file import policies
from support.brokers.nodes import until
from variation import scenario

BY_BACKLOG, BY_ACK = "abortSlowConsumerStrategy", "abortSlowAckConsumerStrategy"
HOUR_MS = 3_600_000


def entry(destination, strategy, **changes):
    """The strategy closes a slow consumer's connection at once, unless `changes` prevent it."""
    _, kind, name = destination.split("/")
    values = {"abortConnection": "true", "checkPeriod": 50, "maxSlowDuration": 100}
    values |= {"maxTimeSinceLastAck": 100} if strategy == BY_ACK else {}
    attributes = " ".join(f'{key}="{value}"' for key, value in (values | changes).items())
    content = f"<slowConsumerStrategy><{strategy} {attributes}/></slowConsumerStrategy>"
    return f'<policyEntry {kind}="{name}">{content}</policyEntry>'


def assert_aborted(broker, strategy, cases, expected):
    """Each case has a destination, the strategy's attributes, and the messages for a consumer with a prefetch of 2."""
    entries = [entry(destination, strategy, **changes) for destination, changes, _ in cases]
    producer = broker.serve(policies(*entries, entry("/queue/timer", BY_ACK, maxSlowDuration=1200))).stomp()
    inboxes = {}
    for destination, _, count in [*cases, ("/queue/timer", {}, 1)]:
        client = broker.stomp(headers={"client-id": destination})
        durable = {"activemq.subscriptionName": "name"} if "durable" in destination else {}
        client.subscribe(destination, ack="client", **{"activemq.prefetchSize": 2}, **durable)
        inboxes[destination] = client.inbox
        for _ in range(count):
            producer.send(destination, "order")
    timer = inboxes.pop("/queue/timer")
    until("the consumer with the longest limit is aborted", lambda: timer.gone)
    assert {name: it.gone for name, it in inboxes.items()} == dict.fromkeys(inboxes, expected)


@scenario(
    "abortSlowAckConsumerStrategy",
    "abortSlowAckConsumerStrategy maxTimeSinceLastAck",
    "abortSlowAckConsumerStrategy maxSlowDuration",
    "abortSlowAckConsumerStrategy maxSlowCount",
    "abortSlowAckConsumerStrategy checkPeriod",
    "abortSlowAckConsumerStrategy ignoreIdleConsumers",
    outcomes={"strict": True, "lenient": False},
)
def test_consumers_that_do_not_acknowledge(broker, value, expected):
    ms, limit, ignores = (100, 2, "false") if value == "strict" else (HOUR_MS, -1, "true")
    cases = [
        ("/queue/since", {"maxTimeSinceLastAck": ms}, 1),
        ("/queue/off", {"maxTimeSinceLastAck": limit}, 1),
        ("/queue/period", {"checkPeriod": ms}, 1),
        ("/queue/count", {"maxSlowDuration": -1, "maxSlowCount": limit}, 1),
        ("/queue/idle", {"ignoreIdleConsumers": ignores, "maxSlowDuration": 600}, 0),
        ("/topic/plain", {"maxSlowDuration": ms}, 1),
        ("/topic/durable", {"maxSlowDuration": ms}, 1),
    ]
    assert_aborted(broker, BY_ACK, cases, expected)


@scenario(
    "abortSlowConsumerStrategy",
    "abortSlowConsumerStrategy maxSlowDuration",
    "abortSlowConsumerStrategy maxSlowCount",
    "abortSlowConsumerStrategy checkPeriod",
    outcomes={"strict": True, "lenient": False},
)
@pytest.mark.long
def test_consumers_with_a_backlog(broker, value, expected):
    ms, limit, messages = (100, 1, 7) if value == "strict" else (HOUR_MS, -1, 1)
    cases = [
        ("/topic/duration", {"maxSlowDuration": ms}, 7),
        ("/topic/period", {"checkPeriod": ms}, 7),
        ("/topic/count", {"maxSlowDuration": -1, "maxSlowCount": limit}, 7),
        ("/topic/durable", {}, messages),
    ]
    assert_aborted(broker, BY_BACKLOG, cases, expected)


def test_a_queue_consumer_without_a_backlog_stays(broker):
    assert_aborted(broker, BY_BACKLOG, [("/queue/holding", {}, 1), ("/queue/full", {}, 2)], expected=False)


@pytest.mark.parametrize("install", ["on_replicamq"], indirect=True)
@pytest.mark.long
def test_a_queue_consumer_with_a_backlog_is_aborted(broker):
    """ActiveMQ 5.17 never marks a queue's consumer as slow."""
    assert_aborted(broker, BY_BACKLOG, [("/queue/q", {}, 3)], expected=True)


@scenario(
    "abortSlowConsumerStrategy abortConnection",
    "abortSlowAckConsumerStrategy abortConnection",
    outcomes={"true": "disconnected", "false": "closed"},
)
@pytest.mark.long
def test_abort_connection(broker, connect_jms, value, expected):
    strategies = {"/topic/t": BY_BACKLOG, "/queue/q": BY_ACK}
    broker.serve(policies(*(entry(*it, abortConnection=value) for it in strategies.items())))
    producer, *consumers = (connect_jms("?jms.prefetchPolicy.all=2") for _ in range(3))
    for consumer, destination in zip(consumers, strategies, strict=True):
        consumer("subscribe", destination)
        producer("send-numbers", destination, "0", "7")
    until("both are aborted", lambda: all(it("state") != "open" for it in consumers))
    assert [it("state") for it in consumers] == [expected] * 2
