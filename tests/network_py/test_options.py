"""The options of a `[[network]]` table, and the policy setting `replay_when_no_consumers`."""

from itertools import pairwise

import pytest

import scenarios
from support.brokers.nodes import until
from support.networks.network import settle, table
from support.networks.traffic import leave, numbered, quiet, remaining, shares

REPLAY = table("policy", queue="orders.>", replay_when_no_consumers=True)
PROBES = "topic://probe.>"


def start_chain(network, names, configuration="", **options):
    brokers = network.brokers(names, configuration)
    for dialer, acceptor in pairwise(brokers):
        dialer.dial(acceptor, **options)
    network.start()
    for dialer, acceptor in pairwise(brokers):
        dialer.bridged(acceptor)
    return brokers


def settle_chain(brokers):
    for source, target in reversed(list(pairwise(brokers))):
        settle(source, target)
    quiet(*brokers)


@pytest.mark.parametrize("kind", ["queue", "topic"])
@pytest.mark.parametrize(
    ("options", "reach"),
    [
        ({}, 1),
        ({"network_ttl": 2}, 2),
        ({"network_ttl": -1}, 3),
        ({"message_ttl": 2, "consumer_ttl": -1}, 2),
        ({"message_ttl": -1, "consumer_ttl": 2}, 2),
    ],
    ids=str,
)
@pytest.mark.matrix
def test_the_ttls_limit_how_far_a_consumer_reaches(network, kind, options, reach):
    destination = f"/{kind}/orders"
    brokers = start_chain(network, "abcd", **options)
    consumer = brokers[-1].consumer(destination)
    settle_chain(brokers)
    for distance in (1, 2, 3):
        brokers[-1 - distance].send(destination, [b"%d" % distance])
    quiet(*brokers)
    assert sorted(remaining(consumer, brokers[-1], destination)) == [b"1", b"2", b"3"][:reach]
    if kind == "queue":
        assert sum(broker.depth(destination) for broker in brokers[:-1]) == 3 - reach


@pytest.mark.long
def test_prefetch_limits_the_messages_that_a_stalled_bridge_takes(network, queue):
    a, b = network.brokers("ab")
    link = network.link(b)
    a.dial(link, prefetch=3)
    network.start()
    remote = b.consumer(queue)
    settle_chain([a, b])
    link.freeze()
    a.send(queue, numbered(20))
    a.counts(b, unconfirmed=3)
    assert a.consumer(queue).bodies(17) == numbered(17, 3)
    link.restore()
    quiet(a, b)
    assert remaining(remote, b, queue) == numbered(3)


@pytest.mark.parametrize(
    ("options", "local_share"),
    [({}, 30), ({"conduit_subscriptions": False}, 20), ({"decrease_network_consumer_priority": True}, 60)],
    ids=str,
)
@pytest.mark.long
def test_the_share_of_a_local_consumer_beside_two_remote_ones(network, queue, options, local_share):
    a, b = start_chain(network, "ab", **options)
    consumers = [broker.consumer(queue) for broker in (a, b, b)]
    settle(a, b)
    a.send(queue, numbered(60))
    assert [len(share) for share in shares(60, *consumers)] == [local_share, *[(60 - local_share) // 2] * 2]


@pytest.mark.long
def test_a_remote_consumer_of_lower_priority_gets_what_the_local_one_cannot_take(network, queue):
    a, b = start_chain(network, "ab", decrease_network_consumer_priority=True)
    local, remote = a.consumer(queue, ack="client", **{"activemq.prefetchSize": "2"}), b.consumer(queue)
    settle(a, b)
    a.send(queue, numbered(10))
    assert shares(10, local, remote) == [numbered(2), numbered(8, 2)]


@pytest.mark.long
def test_a_near_consumer_has_priority_over_a_distant_one(network, queue):
    a, near, middle, far = brokers = network.brokers(["a", "near", "middle", "far"])
    for dialer, acceptor in ((a, near), (a, middle), (middle, far)):
        dialer.dial(acceptor, network_ttl=2, decrease_network_consumer_priority=True)
    network.start()
    consumers = near.consumer(queue), far.consumer(queue)
    settle(a, near)
    settle(a, far)
    a.send(queue, numbered(10))
    quiet(*brokers)
    assert shares(10, *consumers) == [numbered(10), []]


@pytest.mark.parametrize("is_suppressed", [False, True])
@pytest.mark.long
def test_duplicate_suppression_uses_the_detour_only_when_the_direct_route_is_down(network, queue, is_suppressed):
    a, detour, c = brokers = network.brokers(["a", "detour", "c"])
    direct = network.link(c)
    for dialer, acceptor in ((a, direct), (a, detour), (detour, c)):
        dialer.dial(acceptor, network_ttl=2, suppress_duplicate_queue_subscriptions=is_suppressed)
    network.start()
    a.bridged(c)
    consumer = c.consumer(queue)
    settle_chain(brokers)
    a.send(queue, numbered(20))
    assert sorted(consumer.bodies(20)) == numbered(20)
    through_detour = (detour.api(queue.replace("/queue/", "queues/")) or {"status": {"enqueued": 0}})["status"]
    assert through_detour["enqueued"] == (0 if is_suppressed else 10)
    quiet(*brokers)
    direct.cut()
    a.bridged(c, 0)
    a.send(queue, numbered(5))
    assert consumer.bodies(5) == numbered(5)


def test_a_static_bridge_forwards_its_destinations_and_ignores_consumers(network):
    a, b = start_chain(network, "ab", static_bridge=True, statically_included_destinations=["queue://out.>", PROBES])
    consumer = b.consumer("/queue/other")
    settle(a, b)
    for queue in ("/queue/other", "/queue/out.1", "/queue/out.2"):
        a.send(queue, numbered(3))
    until("the messages cross without a consumer", lambda: b.depth("out.1") == b.depth("out.2") == 3)
    assert remaining(consumer, b, "/queue/other") == []
    assert a.depth("other") == 3
    assert b.peer(a)["demand_sent"] == 0


@pytest.mark.long
def test_static_destinations_are_forwarded_besides_those_in_demand(network):
    a, b = start_chain(network, "ab", statically_included_destinations=["queue://out", "topic://news"])
    subscriber = b.consumer("/topic/news")
    settle(a, b)
    for destination in ("/queue/out", "/queue/other", "/topic/news"):
        a.send(destination, numbered(3))
    quiet(a, b)
    assert (b.depth("out"), a.depth("other")) == (3, 3)
    assert b.consumer("/queue/other").bodies(3) == numbered(3)
    assert remaining(subscriber, b, "/topic/news") == numbered(3)


def test_a_static_queue_on_a_duplex_bridge_does_not_bounce(network):
    a, b = start_chain(network, "ab", duplex=True, network_ttl=-1, statically_included_destinations=["queue://out"])
    a.send("/queue/out", numbered(3))
    until("the messages cross", lambda: b.depth("out") == 3)
    quiet(a, b)
    assert (b.depth("out"), a.peer(b)["received"]) == (3, 0)


@pytest.mark.parametrize("kind", ["queue", "topic"])
@pytest.mark.parametrize("subscription", ["shop.>", pytest.param("shop.open.1,shop.secret.1", marks=pytest.mark.long)])
@pytest.mark.parametrize(
    "filters",
    [
        {"dynamically_included_destinations": ["shop.open.>"]},
        {"excluded_destinations": ["shop.secret.>"]},
        {"dynamically_included_destinations": ["shop.>"], "excluded_destinations": ["shop.secret.1"]},
        {"statically_included_destinations": ["shop.>"], "excluded_destinations": ["*.secret.*"]},
    ],
    ids=lambda filters: "+".join(key.split("_")[0] for key in filters),
)
@pytest.mark.matrix
def test_destination_filters_hold_for_a_consumer_of_many_destinations(network, kind, subscription, filters):
    options = {key: [f"{kind}://{name}" for name in names] for key, names in filters.items()}
    options.get("dynamically_included_destinations", []).append(PROBES)
    a, b = start_chain(network, "ab", **options)
    consumer = b.consumer(",".join(f"/{kind}/{name}" for name in subscription.split(",")))
    settle(a, b)
    for name in ("secret", "open"):
        a.send(f"/{kind}/shop.{name}.1", [name.encode()])
    quiet(a, b)
    assert remaining(consumer, b, f"/{kind}/shop.open.1") == [b"open"]
    assert a.depth("shop.secret.1") == (kind == "queue")


@pytest.mark.long
def test_two_connectors_to_one_broker_divide_the_destinations(network, queue, topic):
    a, b = network.brokers("ab")
    a.dial(b, name="queues", excluded_destinations=["topic://>"])
    a.dial(b, name="topics", excluded_destinations=["queue://>"])
    network.start()
    a.bridged(b, 2)
    scenarios.queue_messages_follow_a_consumer(a, b, queue, "true")
    scenarios.every_subscriber_gets_one_copy(a, b, topic, "true")


def test_replies_do_not_cross_without_bridge_temp_destinations(network, queue):
    a, b = start_chain(network, "ab", duplex=True, bridge_temp_destinations=False)
    responder, requester = b.consumer(queue), a.consumer("/temp-queue/replies")
    settle(b, a)
    requester.send(queue, b"request", reply_to="/temp-queue/replies")
    responder.send(responder.take(1)[0].headers["reply-to"], b"reply")
    quiet(a, b)
    requester.send("/temp-queue/replies", b"local")
    assert requester.bodies(1) == [b"local"]


@pytest.mark.parametrize("duplex", [False, True])
def test_messages_are_replayed_back_and_forth(network, queue, duplex):
    a, b = network.brokers("ab", REPLAY)
    a.dial(b, duplex=duplex)
    if not duplex:
        b.dial(a)
    network.start()
    scenarios.messages_follow_a_consumer_back_and_forth(a, b, queue)
    assert (a.peer(b)["duplicates"], b.peer(a)["duplicates"]) == (0, 0)


def test_messages_do_not_return_without_replay(network):
    a, b = start_chain(network, "ab", REPLAY, duplex=True, network_ttl=-1)
    remote = b.consumer("/queue/other", ack="client")
    a.send("/queue/other", numbered(5))
    remote.take(5)
    leave(remote)
    consumer = a.consumer("/queue/other")
    settle(b, a)
    quiet(a, b)
    assert b.depth("other") == 5
    b.send("/queue/other", [b"from b"])
    assert consumer.bodies(1) == [b"from b"]


@pytest.mark.long
def test_replay_waits_for_the_last_local_consumer_to_leave(network, queue):
    a, b = start_chain(network, "ab", REPLAY, duplex=True)
    busy = b.consumer(queue, ack="client", **{"activemq.prefetchSize": "1"})
    a.send(queue, numbered(5))
    until("the messages cross", lambda: b.depth(queue) == 5)
    consumer = a.consumer(queue)
    settle(b, a)
    quiet(a, b)
    assert b.depth(queue) == 5
    leave(busy)
    assert consumer.bodies(5) == numbered(5)


def test_a_message_without_a_delivery_mode_is_stored_beyond_the_bridge(network, queue):
    a, b = start_chain(network, "ab")
    remote, sender = b.consumer(queue, ack="client"), a.client()
    sender.with_receipt(sender.connection.send, queue, b"kept")
    sender.close()
    assert "persistent" not in remote.take(1)[0].headers
    a.counts(b, unconfirmed=0)
    b.kill()
    b.start()
    assert b.consumer(queue).bodies(1) == [b"kept"]


def test_a_replayed_message_does_not_hide_a_producer_that_resends(network, queue):
    a, b = start_chain(network, "ab", REPLAY, duplex=True)
    remote = b.consumer(queue, ack="client")
    a.send(queue, [b"once"], duplicate_key="order-1")
    remote.take(1)
    leave(remote)
    consumer = a.consumer(queue)
    assert consumer.bodies(1) == [b"once"]
    a.send(queue, [b"once"], duplicate_key="order-1")
    settle(a, b)
    assert remaining(consumer, a, queue) == []
