"""Which messages a topic's subscribers get under pending limits, eviction strategies and dispatch policies."""

import pytest

from observations import drain
from support.activemq.xml_file import policies
from variation import scenario


def survivors(broker, limit, eviction="oldestMessageEvictionStrategy", prefetch=1, is_temporary=False):
    """Of the messages a to e, those that reach a subscriber whose prefetch was full while they were sent."""
    strategies = f"<pendingMessageLimitStrategy><{limit}/></pendingMessageLimitStrategy>"
    strategies += f"<messageEvictionStrategy><{eviction}/></messageEvictionStrategy>"
    selection, topic = ('tempTopic="true"', "/temp-topic/t") if is_temporary else ('topic="t"', "/topic/t")
    client = broker.serve(policies(f"<policyEntry {selection}>{strategies}</policyEntry>")).stomp()
    # With a receipt, ActiveMQ would compute the limit from a prefetch of 0.
    client.connection.subscribe(topic, "1", "client-individual", {"activemq.prefetchSize": str(prefetch)})
    for _ in range(prefetch):
        client.send(topic, "-")
    for text, priority, symbol in zip("abcde", "91515", "xyyzz", strict=True):
        client.send(topic, text, priority=priority, symbol=symbol, timestamp=ord(text))
    bodies = b""
    while not bodies.endswith(b"e"):
        frame = client.take_next()
        bodies += frame.body
        client.ack(frame)
    return bodies.lstrip(b"-")


@scenario("constantPendingMessageLimitStrategy", outcomes={"2": b"de", "-1": b"abcde"})
def test_constant_limit(broker, value, expected):
    assert survivors(broker, f'constantPendingMessageLimitStrategy limit="{value}"') == expected


@scenario("prefetchRatePendingMessageLimitStrategy", outcomes={"0.5": b"e", "1.5": b"cde"})
@pytest.mark.long
def test_limit_by_prefetch(broker, value, expected):
    assert survivors(broker, f'prefetchRatePendingMessageLimitStrategy multiplier="{value}"', prefetch=2) == expected


@scenario(
    "oldestMessageEvictionStrategy",
    "oldestMessageWithLowestPriorityEvictionStrategy",
    "uniquePropertyMessageEvictionStrategy",
    outcomes={
        "oldestMessageEvictionStrategy": b"bcde",
        "oldestMessageWithLowestPriorityEvictionStrategy": b"acde",
        'uniquePropertyMessageEvictionStrategy propertyName="symbol"': b"ace",
        'uniquePropertyMessageEvictionStrategy propertyName="absent"': b"bcde",
    },
)
@pytest.mark.long
def test_eviction(broker, value, expected):
    assert survivors(broker, 'constantPendingMessageLimitStrategy limit="4"', value) == expected


@scenario(
    "clientIdFilterDispatchPolicy",
    "clientIdFilterDispatchPolicy ptpClientId",
    "clientIdFilterDispatchPolicy ptpSuffix",
    outcomes={
        "priorityDispatchPolicy": [b"a", b"b"],
        "clientIdFilterDispatchPolicy": [b"a"],
        'clientIdFilterDispatchPolicy ptpClientId="to"': [b"b"],
        'clientIdFilterDispatchPolicy ptpSuffix=".other"': [],
    },
)
@pytest.mark.parametrize("headers", [{}, {"activemq.subscriptionName": "s"}], ids=["plain", "durable"])
@pytest.mark.long
def test_dispatch_policy(broker, value, expected, headers):
    broker.serve(policies(f'<policyEntry topic=">"><dispatchPolicy><{value}/></dispatchPolicy></policyEntry>'))
    client = broker.stomp(headers={"client-id": "me"})
    client.subscribe("/topic/t.PTP", **headers)
    client.connection.send("/topic/t.PTP", "a", persistent="true", PTP_CLIENTID="me", to="you")
    client.connection.send("/topic/t.PTP", "b", persistent="true", PTP_CLIENTID="you", to="me")
    assert [frame.body for frame in drain(client, "/topic/t.PTP")] == expected
