"""Full destinations, lost confirmations and long outages."""

import shutil

import pytest

from support.brokers.nodes import replicamq, until
from support.matrix import long_except
from support.networks.network import settle, table
from support.networks.traffic import numbered, quiet, remaining


def blocked(source, target):
    return [one["destination"] for one in source.peer(target)["blocked"]]


@pytest.mark.parametrize("persistent", ["true", "false"])
@pytest.mark.parametrize("demand", ["consumers", "wildcard consumer", "static wildcard"])
@pytest.mark.matrix
def test_a_full_remote_queue_holds_back_that_queue_alone(network, demand, persistent):
    a, b = network.broker("a"), network.broker("b", table("policy", queue="shop.full", queue_messages_max=10))
    a.dial(b, prefetch=5, statically_included_destinations=["queue://shop.>"] if demand == "static wildcard" else [])
    network.start()
    stalled = {"ack": "client", "activemq.prefetchSize": "1"}
    names = {"consumers": ["shop.full", "shop.free"], "wildcard consumer": ["shop.>"], "static wildcard": []}[demand]
    consumers = [b.consumer(f"/queue/{name}", **stalled) for name in names]
    a.send("/queue/shop.full", numbered(50), persistent=persistent)
    until("the full queue is reported", lambda: a.peer(b) and blocked(a, b) == ["queue://shop.full"])
    a.send("/queue/shop.free", numbered(50), persistent=persistent)
    until("the other queue crosses", lambda: b.depth("shop.free") == 50)
    assert b.depth("shop.full") == 10
    settle(a, b)
    for consumer in consumers:
        consumer.close()
    until("the stalled consumers are gone", lambda: b.api("consumers")["total"] == 0)
    drain = b.consumer("/queue/shop.full")
    assert drain.bodies(50) == numbered(50)
    quiet(a, b)
    assert blocked(a, b) == []
    assert remaining(drain, b, "/queue/shop.full") == []


def test_a_full_queue_on_a_duplex_bridge_does_not_hold_back_the_other_direction(network):
    a, b = network.brokers("ab", table("policy", queue="full", queue_messages_max=10))
    a.dial(b, duplex=True)
    network.start()
    b.consumer("/queue/full", ack="client")
    a.send("/queue/full", numbered(15))
    until("the full queue is reported", lambda: a.peer(b) and blocked(a, b) == ["queue://full"])
    b.send("/queue/back", numbered(20))
    assert a.consumer("/queue/back").bodies(20) == numbered(20)


@pytest.fixture
def in_doubt(network, queue):
    """`b` has stored ten messages whose confirmations never reached `a`, and the link is down."""
    a, b, c = network.brokers("abc", "duplicate_window = 1024")
    link = network.link(b)
    a.dial(link, statically_included_destinations=[queue.replace("/queue/", "queue://")])
    a.dial(c)
    c.dial(b, statically_included_destinations=["queue://other"])
    network.start()
    settle(a, b)
    quiet(a, b)
    link.freeze(outbound=False)
    a.send(queue, numbered(10))
    until("the messages are stored", lambda: b.depth(queue) == 10)
    link.cut()
    a.bridged(b, 0)
    a.counts(b, unconfirmed=10)
    return a, b, c, link


@pytest.mark.parametrize("restarted", long_except(["", "a", "b", "ab"], "", "ab"))
def test_other_traffic_during_an_outage_causes_no_duplicates(in_doubt, queue, restarted):
    a, b, c, link = in_doubt
    consumer = b.consumer(queue, ack="client")
    consumer.ack(consumer.take(10)[-1])
    for broker in (b, c):
        sent = replicamq(
            "send", "--broker", "tcp://{}:{}".format(*broker.stomp_address()), "other", "x", "--count=1500"
        )
        assert sent.returncode == 0, sent.stderr
    until("the other traffic has arrived", lambda: b.depth("other") == 3000)
    for broker in (a, b):
        if broker.name in restarted:
            broker.kill()
            broker.start()
    link.restore()
    a.counts(b, unconfirmed=0)
    assert b.peer(a)["duplicates"] == 10
    assert b.depth(queue) == 0


@pytest.mark.parametrize("is_restarted", [False, True])
def test_messages_in_doubt_go_to_no_other_consumer(in_doubt, queue, is_restarted):
    a, b, c, link = in_doubt
    if is_restarted:
        a.kill()
        a.start()
    elsewhere = c.consumer(queue)
    settle(a, c)
    a.send(queue, [b"later"])
    assert elsewhere.bodies(1) == [b"later"]
    link.restore()
    quiet(a, b, c)
    assert remaining(elsewhere, c, queue) == []
    assert remaining(b.consumer(queue), b, queue) == numbered(10)


@pytest.mark.long
def test_both_ends_give_up_a_silent_link_and_forward_again_when_it_returns(network, queue):
    a, b = network.brokers("ab")
    link = network.link(b)
    a.dial(link)
    network.start()
    consumer = b.consumer(queue)
    settle(a, b)
    link.freeze()
    a.send(queue, numbered(10))
    a.bridged(b, 0)
    b.bridged(a, 0)
    link.restore()
    quiet(a, b)
    assert remaining(consumer, b, queue) == numbered(10)


def test_a_broker_that_was_replaced_by_an_empty_one_is_not_taken_for_a_resender(network, queue):
    a, b = network.brokers("ab")
    a.dial(b)
    network.start()
    consumer = b.consumer(queue)
    a.send(queue, numbered(10))
    assert consumer.bodies(10) == numbered(10)
    a.stop()
    shutil.rmtree(a.node.folder / "data")
    a.start().send(queue, numbered(10, 10))
    assert consumer.bodies(10) == numbered(10, 10)


def test_a_restarted_memory_broker_is_not_taken_for_a_resender(network, queue):
    a, b = network.broker("a", 'store = "memory"'), network.broker("b")
    a.dial(b)
    consumer = b.start().consumer(queue)
    for start in (0, 10):
        a.start().send(queue, numbered(10, start))
        assert consumer.bodies(10) == numbered(10, start)
        a.kill()
