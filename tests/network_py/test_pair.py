"""Forwarding between two ReplicaMQ brokers with default options."""

import time

import pytest

import scenarios
from support.brokers.nodes import until
from support.networks.network import settle
from support.networks.traffic import leave, numbered, quiet, remaining, shares

persistence = pytest.mark.parametrize("persistent", ["true", "false"])
kinds = pytest.mark.parametrize("kind", ["queue", "topic"])


@pytest.fixture(scope="module")
def pairs(shared_network):
    a, b, c, d, e, f = shared_network.brokers("abcdef")
    a.dial(b)
    c.dial(d, duplex=True)
    e.dial(f)
    f.dial(e)
    shared_network.start()
    return {"one-way": (a, b), "duplex": (c, d), "duplex, reverse": (d, c), "two bridges": (e, f)}


@pytest.fixture(params=["one-way", "duplex", "duplex, reverse"])
def pair(request, pairs):
    return pairs[request.param]


@pytest.fixture(params=["duplex", "duplex, reverse", "two bridges"])
def two_way(request, pairs):
    source, target = pairs[request.param]
    settle(source, target)
    settle(target, source)
    return source, target


@persistence
@pytest.mark.matrix
def test_queue_messages_follow_a_consumer(pair, queue, persistent):
    scenarios.queue_messages_follow_a_consumer(*pair, queue, persistent)


@persistence
@pytest.mark.matrix
def test_every_subscriber_gets_one_copy(pair, topic, persistent):
    scenarios.every_subscriber_gets_one_copy(*pair, topic, persistent)


def test_an_offline_durable_subscriber_misses_nothing(pair, topic):
    scenarios.an_offline_durable_subscriber_misses_nothing(*pair, topic)


@kinds
@pytest.mark.matrix
def test_wildcards_match_new_destinations(pair, kind, request):
    scenarios.wildcards_match_new_destinations(*pair, request.getfixturevalue(kind))


@kinds
@persistence
@pytest.mark.matrix
def test_a_large_message_arrives_intact(pairs, kind, persistent, request):
    scenarios.a_large_message_arrives_intact(*pairs["one-way"], request.getfixturevalue(kind), persistent)


def test_jms_messages_are_unchanged(pair, queue, jms):
    scenarios.jms_messages_are_unchanged(*pair, queue, jms)


@kinds
@pytest.mark.matrix
def test_stomp_request_and_reply(two_way, queue, kind):
    scenarios.stomp_request_and_reply(*two_way, queue, kind)


@kinds
@pytest.mark.matrix
def test_jms_request_and_reply(two_way, pairs, queue, kind, jms):
    # Over two connections, a request can overtake the demand of a new topic subscriber.
    needs_demand = kind == "topic" and two_way == tuple(pairs["two bridges"])
    scenarios.jms_request_and_reply(*two_way, queue, kind, jms, wait=needs_demand)


def test_a_one_way_bridge_forwards_nothing_to_the_dialer(pairs, queue):
    a, b = pairs["one-way"]
    consumer = a.consumer(queue)
    settle(a, b)
    b.send(queue, numbered(3))
    quiet(a, b)
    assert b.depth(queue) == 3
    assert remaining(consumer, a, queue) == []


def test_a_remote_subscriber_sees_the_same_headers_as_a_local_one(pair, topic):
    source, target = pair
    local, remote = source.consumer(topic), target.consumer(topic)
    settle(source, target)
    headers = {"correlation_id": "7", "reply_to": "/queue/replies", "type": "quote", "priority": "8", "größe": "大"}
    source.send(topic, [b"\0\xff"], expires=str(int(time.time() + 3600) * 1000), JMSXGroupID="g", **headers)
    (here,), (there,) = local.take(1), remote.take(1)
    assert here.headers["größe"] == "大"
    assert (there.body, there.headers) == (here.body, here.headers)


def test_a_topic_message_crosses_once_and_does_not_return(two_way, topic):
    source, target = two_way
    local = source.consumer(f"{topic}.a")
    remote = [target.consumer(pattern) for pattern in (f"{topic}.a", f"{topic}.*", f"{topic}.>")]
    settle(source, target)
    settle(target, source)
    quiet(source, target)
    before = target.peer(source)["received"]
    source.send(f"{topic}.a", numbered(10))
    quiet(source, target)
    assert target.peer(source)["received"] - before == 10
    assert remaining(local, source, f"{topic}.a") == numbered(10)
    assert [consumer.bodies(11) for consumer in remote] == [[*numbered(10), b"end"]] * 3


def test_queue_messages_that_no_remote_selector_matches_stay(pair, queue):
    source, target = pair
    red, blue = (target.consumer(queue, selector=f"color = '{color}'") for color in ("red", "blue"))
    settle(source, target)
    for color in ("green", "red", "blue"):
        source.send(queue, [color.encode()] * 2, color=color)
    assert (red.bodies(2), blue.bodies(2)) == ([b"red"] * 2, [b"blue"] * 2)
    quiet(source, target)
    assert (source.depth(queue), target.depth(queue)) == (2, 0)


def test_topic_messages_that_no_remote_selector_matches_do_not_cross(pair, topic):
    source, target = pair
    subscriber = target.consumer(topic, selector="price > 7")
    settle(source, target)
    quiet(source, target)
    before = target.peer(source)["received"]
    for price in range(10):
        source.send(topic, [b"%d" % price], price=str(price))
    assert subscriber.bodies(2) == [b"8", b"9"]
    assert target.peer(source)["received"] - before == 2


def test_a_browser_attracts_no_messages(pair, queue):
    source, target = pair
    source.send(queue, numbered(3))
    target.consumer(queue, browser="true")
    settle(source, target)
    assert source.depth(queue) == 3


def test_the_demand_lasts_until_the_last_consumer_leaves(pair, queue):
    source, target = pair
    first, second = target.consumer(queue), target.consumer(queue)
    settle(source, target)
    leave(first)
    settle(source, target)
    source.send(queue, numbered(4))
    assert second.bodies(4) == numbered(4)


def test_only_a_committed_transaction_is_forwarded(pair, queue):
    source, target = pair
    consumer, producer = target.consumer(queue), source.client()
    settle(source, target)
    for name, end in (("aborted", producer.connection.abort), ("committed", producer.connection.commit)):
        producer.connection.begin(name)
        producer.send(queue, name, transaction=name)
        producer.with_receipt(end, name)
    assert consumer.bodies(1) == [b"committed"]


def test_a_scheduled_message_is_delivered_once(pair, queue):
    source, target = pair
    consumer = target.consumer(queue)
    headers = {"AMQ_SCHEDULED_DELAY": "50", "AMQ_SCHEDULED_PERIOD": "50", "AMQ_SCHEDULED_REPEAT": "2"}
    producer = source.client()
    producer.with_receipt(producer.connection.send, queue, b"due", headers={"persistent": "true", **headers})
    assert consumer.bodies(3) == [b"due"] * 3
    until("nothing is scheduled", lambda: not any(one.api("scheduled")["total"] for one in pair))
    quiet(source, target)
    assert remaining(consumer, target, queue) == []


def test_a_message_group_stays_on_one_side(pair, queue):
    source, target = pair
    consumers = source.consumer(queue), target.consumer(queue)
    settle(source, target)
    for group in "abcd" * 5:
        source.send(queue, [group.encode()], JMSXGroupID=group)
    local, remote = map(set, shares(20, *consumers))
    assert local and remote and local.isdisjoint(remote)


def test_each_application_of_a_virtual_topic_gets_one_copy(network):
    a, b = network.brokers("ab")
    a.dial(b, duplex=True)
    network.start()
    queues = {name: f"/queue/Consumer.{name}.VirtualTopic.orders" for name in ("billing", "shipping")}
    billing, shipping = a.consumer(queues["billing"]), b.consumer(queues["shipping"])
    settle(a, b)
    settle(b, a)
    a.send("/topic/VirtualTopic.orders", numbered(5))
    b.send("/topic/VirtualTopic.orders", numbered(5, 5))
    quiet(a, b)
    assert sorted(remaining(billing, a, queues["billing"])) == numbered(10)
    assert sorted(remaining(shipping, b, queues["shipping"])) == numbered(10)


def test_a_remote_subscriber_of_a_virtual_topic_causes_no_second_copy_in_the_queues(network):
    a, b = network.brokers("ab")
    a.dial(b)
    network.start()
    topic, queue = "/topic/VirtualTopic.orders", "/queue/Consumer.billing.VirtualTopic.orders"
    subscriber, billing = b.consumer(topic), b.consumer(queue)
    settle(a, b)
    a.send(topic, numbered(5))
    assert subscriber.bodies(5) == numbered(5)
    quiet(a, b)
    assert remaining(billing, b, queue) == numbered(5)


def test_a_forwarded_virtual_topic_fills_the_excluded_queues_of_the_receiver(network):
    a, b = network.brokers("ab")
    a.dial(
        b,
        excluded_destinations=["queue://Consumer.*.VirtualTopic.>"],
        statically_included_destinations=["topic://VirtualTopic.>"],
    )
    network.start()
    queues = [f"/queue/Consumer.{name}.VirtualTopic.orders" for name in ("billing", "shipping")]
    consumers = [b.consumer(queue) for queue in queues]
    settle(a, b)
    a.send("/topic/VirtualTopic.orders", numbered(5))
    quiet(a, b)
    assert [remaining(one, b, queue) for one, queue in zip(consumers, queues, strict=True)] == [numbered(5)] * 2


def test_a_temporary_queue_disappears_from_the_other_broker_with_its_connection(two_way, queue, jms):
    source, target = two_way
    requester, responder = jms(source), jms(target)
    requester("subscribe-temporary", "queue")
    requester("send", queue, "too late")
    responder("subscribe", queue)
    until("the request has crossed", lambda: target.depth(queue) == 1)
    requester.close()
    settle(target, source)
    with pytest.raises(AssertionError, match="InvalidDestinationException"):
        responder("answer")
