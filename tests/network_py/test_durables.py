"""Durable subscriptions whose topic's producers are on another broker."""

import pytest

from support.networks.network import settle
from support.networks.traffic import Durable, numbered, quiet, remaining


@pytest.fixture(params=["one-way", "dynamic_only", pytest.param("duplex, reverse", marks=pytest.mark.long)])
def linked(request, network):
    """The producers' broker, the subscriber's broker and the link between them."""
    source, target = network.brokers("ab")
    if request.param == "duplex, reverse":
        link = network.link(source)
        target.dial(link, duplex=True)
    else:
        link = network.link(target)
        source.dial(link, dynamic_only=request.param == "dynamic_only")
    network.start()
    return source, target, link


def cut(source, target, link):
    link.cut()
    source.bridged(target, 0)


def assert_receives(durable, source, bodies, **headers):
    subscriber = durable.attach()
    assert subscriber.bodies(len(bodies)) == bodies
    assert remaining(subscriber, source, durable.topic, **headers) == []


@pytest.mark.parametrize("restarted", [pytest.param("neither", marks=pytest.mark.long), "source", "target"])
@pytest.mark.matrix
def test_messages_are_collected_while_the_link_is_down(linked, topic, restarted):
    source, target, link = linked
    durable = Durable(target, topic)
    settle(source, target)
    source.send(topic, numbered(5))
    cut(source, target, link)
    source.send(topic, numbered(5, 5))
    if broker := {"source": source, "target": target}.get(restarted):
        broker.kill()
        broker.start()
    source.send(topic, numbered(5, 10))
    link.restore()
    assert_receives(durable, source, numbered(15))


def test_a_subscription_older_than_the_bridge_is_served_while_offline(linked, topic):
    source, target, link = linked
    cut(source, target, link)
    durable = Durable(target, topic)
    link.restore()
    settle(source, target)
    source.send(topic, numbered(5))
    assert_receives(durable, source, numbered(5))


@pytest.mark.parametrize("is_link_down", [False, True])
@pytest.mark.matrix
def test_unsubscribing_ends_the_collection(linked, topic, is_link_down):
    source, target, link = linked
    durable = Durable(target, topic)
    source.counts(target, durables=1)
    assert [one["name"] for one in source.api("durables")["durables"]] == ["NC-DS_" + topic.removeprefix("/topic/")]
    if is_link_down:
        cut(source, target, link)
        source.send(topic, numbered(5))
    durable.delete()
    link.restore()
    source.counts(target, durables=0)
    settle(source, target)
    assert source.api("durables")["durables"] == []


def test_a_subscription_is_served_after_another_on_its_topic_is_deleted(linked, topic):
    source, target, link = linked
    first, second = Durable(target, topic, "first"), Durable(target, topic, "second")
    source.counts(target, durables=2)
    first.delete()
    source.counts(target, durables=1)
    cut(source, target, link)
    source.send(topic, numbered(5))
    link.restore()
    assert_receives(second, source, numbered(5))


def test_subscriptions_with_different_selectors_each_get_their_messages(linked, topic):
    source, target, link = linked
    durables = {color: Durable(target, topic, color, selector=f"color = '{color}'") for color in ("red", "blue")}
    settle(source, target)
    cut(source, target, link)
    for color in ("red", "green", "blue"):
        source.send(topic, [color.encode()], color=color)
    link.restore()
    for color, durable in durables.items():
        assert_receives(durable, source, [color.encode()], color=color)


def test_overlapping_durable_and_plain_subscribers_get_one_copy_each(linked, topic):
    source, target, _ = linked
    exact = f"{topic}.a"
    subscribers = [Durable(target, one).attach() for one in (exact, f"{topic}.>")] + [target.consumer(exact)]
    settle(source, target)
    source.send(exact, numbered(10))
    quiet(source, target)
    target.send(exact, [b"last"])
    assert [one.bodies(11) for one in subscribers] == [[*numbered(10), b"last"]] * 3


def test_a_subscription_two_bridges_away_survives_a_restart_of_the_middle_broker(network, topic):
    a, b, c = network.brokers("abc")
    a.dial(b, network_ttl=2)
    b.dial(c, network_ttl=2)
    network.start()
    durable = Durable(c, topic)
    settle(a, c)
    c.stop()
    a.send(topic, numbered(5))
    b.kill()
    a.send(topic, numbered(5, 5))
    b.start()
    settle(a, b)
    a.send(topic, numbered(5, 10))
    c.start()
    assert_receives(durable, a, numbered(15))


@pytest.mark.long
def test_unsubscribing_in_a_mesh_leaves_no_collection_behind(network, topic):
    brokers = network.brokers("abc")
    for one in brokers:
        for other in brokers:
            if one is not other:
                one.dial(other, network_ttl=3)
    network.start()
    a, b, c = brokers
    durable = Durable(c, topic)
    for one in (a, b):
        settle(one, c)
    quiet(*brokers)
    assert a.api("durables")["durables"]
    durable.delete()
    quiet(*brokers)
    assert [one.api("durables")["durables"] for one in brokers] == [[], [], []]
