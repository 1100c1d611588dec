"""How many messages a consumer gets before it acknowledges any."""

import time

import pytest

from support.activemq.xml_file import policies
from support.brokers.nodes import until
from variation import scenario


def prefetched(consumer, at_least):
    """No marker can pass a full prefetch, so excess messages get a moment to arrive."""
    until("the prefetch fills", lambda: int(consumer("prefetched")) >= at_least)
    time.sleep(0.1)
    return int(consumer("prefetched"))


@scenario("policyEntry queuePrefetch", outcomes={"1": 19, "15": 5})
def test_a_second_worker_gets_the_rest(broker, connect_jms, value, expected):
    broker.serve(policies(f'<policyEntry queue=">" queuePrefetch="{value}"/>'))
    busy, second = connect_jms(), connect_jms()
    busy("send-numbers", "/queue/q", "0", "20")
    busy("subscribe", "/queue/q")
    assert prefetched(busy, 20 - expected) == 20 - expected
    second("subscribe", "/queue/q")
    assert second("receive-numbers", str(expected)).split() == [str(it) for it in range(20 - expected, 20)]


@scenario(
    "policyEntry topicPrefetch",
    "policyEntry durableTopicPrefetch",
    "policyEntry queueBrowserPrefetch",
    outcomes={"1 2 3 4": [1, 2, 3, 4, 9], "8 7 6 5": [8, 7, 6, 5, 9]},
)
@pytest.mark.long
def test_each_kind_of_consumer_has_its_prefetch(broker, connect_jms, value, expected):
    entries = """<policyEntry topic="t" topicPrefetch="{}" durableTopicPrefetch="{}"/>
        <policyEntry queue=">" queueBrowserPrefetch="{}" queuePrefetch="{}"/>"""
    broker.serve(policies(entries.format(*value.split())))
    plain, durable, browser, wildcard, chosen = consumers = [connect_jms(f"?jms.clientID={it}") for it in range(5)]
    plain("subscribe", "/topic/t")
    durable("subscribe-durable", "/topic/t", "name", "", "false")
    wildcard("subscribe", "/queue/w.>")
    chosen("subscribe", "/topic/t?consumer.prefetchSize=9")
    for destination in ("/topic/t", "/queue/q", "/queue/w.1"):
        plain("send-numbers", destination, "0", "12")
    browser("browse", "/queue/q")
    assert list(map(prefetched, consumers, expected)) == expected
    assert [it("receive-numbers", "12").split()[-1] for it in consumers] == ["11"] * 5


@scenario("policyEntry usePrefetchExtension", outcomes={"true": 1, "false": 0})
@pytest.mark.long
def test_prefetch_extension(broker, connect_jms, value, expected):
    broker.serve(policies(f'<policyEntry queue=">" usePrefetchExtension="{value}"/>'))
    consumer = connect_jms("?jms.prefetchPolicy.all=1")
    consumer("subscribe-client-ack", "/queue/q")
    consumer("send", "/queue/q", "first")
    assert consumer("receive") == "first"
    consumer("send", "/queue/q", "second")
    assert prefetched(consumer, expected) == expected


@scenario("policyEntry maxBrowsePageSize", outcomes={"2": [b"a", b"b"], "9": [b"a", b"b", b"c"]})
@pytest.mark.long
def test_browse_limit(broker, value, expected):
    client = broker.serve(policies(f'<policyEntry queue=">" maxBrowsePageSize="{value}"/>')).stomp()
    for body in "abc":
        client.send("/queue/q", body)
    client.subscribe("/queue/q", browser="true")
    *messages, end = client.take(len(expected) + 1)
    assert ([it.body for it in messages], end.headers.get("browser")) == (expected, "end")
