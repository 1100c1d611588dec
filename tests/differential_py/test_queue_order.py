"""The order of a queue's messages, and which consumer gets each."""

import time

import pytest

from installation import ActiveMQ
from support.activemq.xml_file import policies
from support.brokers.nodes import WAIT_SECONDS
from variation import scenario


@scenario("policyEntry prioritizedMessages", outcomes={"true": [b"high", b"low"], "false": [b"low", b"high"]})
def test_prioritized_messages(broker, value, expected):
    client = broker.serve(policies(f'<policyEntry queue=">" prioritizedMessages="{value}"/>')).stomp()
    client.send("/queue/q", "low", priority=1)
    client.send("/queue/q", "high", priority=9)
    client.subscribe("/queue/q")
    assert client.bodies(2) == expected


def receivers(client, count):
    """The subscription that got each message, in the order of the bodies."""
    return "".join(it.headers["subscription"] for it in sorted(client.take(count), key=lambda it: it.body))


def distribute(broker, attributes, **second):
    """Sends four messages to two consumers. The first has a prefetch of 3 and acknowledges explicitly."""
    client = broker.serve(policies(f'<policyEntry queue=">" {attributes}/>')).stomp()
    client.subscribe("/queue/q", id="a", ack="client", **{"activemq.prefetchSize": 3})
    client.subscribe("/queue/q", id="b", **second)
    for body in "1234":
        client.send("/queue/q", body)
    return client


@scenario("policyEntry strictOrderDispatch", outcomes={"true": "aaab", "false": "abab"})
@pytest.mark.long
def test_strict_order(broker, value, expected):
    assert receivers(distribute(broker, f'strictOrderDispatch="{value}"'), 4) == expected


@pytest.mark.long
def test_strict_order_returns_to_the_oldest_consumer(broker):
    client = distribute(broker, 'strictOrderDispatch="true"', selector="JMSPriority = 4")
    client.ack(next(it for it in client.take(4) if it.body == b"3"))
    for body in "56":
        client.send("/queue/q", body)
    assert receivers(client, 2) == "aa"


@scenario("policyEntry useConsumerPriority", outcomes={"true": "bbbb", "false": "abab"})
@pytest.mark.long
def test_consumer_priority(broker, value, expected):
    assert receivers(distribute(broker, f'useConsumerPriority="{value}"', **{"activemq.priority": 5}), 4) == expected


@scenario("policyEntry allConsumersExclusiveByDefault", outcomes={"true": "aaaa", "false": "abab"})
def test_exclusive_consumers(broker, value, expected):
    client = distribute(broker, f'allConsumersExclusiveByDefault="{value}"')
    client.ack(next(it for it in client.inbox.wait(3, WAIT_SECONDS) if it.body == b"1"))
    assert receivers(client, 4) == expected


@scenario("policyEntry consumersBeforeDispatchStarts", outcomes={"2": "ab", "1": "aa"})
@pytest.mark.long
def test_consumers_before_dispatch(broker, value, expected):
    attributes = f'consumersBeforeDispatchStarts="{value}" timeBeforeDispatchStarts="60000"'
    client = broker.serve(policies(f'<policyEntry queue=">" {attributes}/>')).stomp()
    for body in "12":
        client.send("/queue/q", body)
    client.subscribe("/queue/q", id="a")
    early = client.inbox.wait(2, 0.2 if value == "2" else WAIT_SECONDS)
    assert len(early) == (0 if value == "2" else 2)
    client.subscribe("/queue/q", id="b")
    # ActiveMQ can start dispatching before the consumer that it waited for is ready.
    assert receivers(client, 2) in ({expected, "aa"} if isinstance(broker, ActiveMQ) else {expected})


@scenario("policyEntry timeBeforeDispatchStarts", outcomes={"200": 0.15, "1500": 1.4})
@pytest.mark.long
def test_time_before_dispatch(broker, value, expected):
    attributes = f'consumersBeforeDispatchStarts="2" timeBeforeDispatchStarts="{value}"'
    client = broker.serve(policies(f'<policyEntry queue=">" {attributes}/>')).stomp()
    client.send("/queue/q", "order")
    start = time.monotonic()
    client.subscribe("/queue/q")
    client.take(1)
    assert time.monotonic() - start >= expected
