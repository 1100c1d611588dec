"""Networks of more than two brokers, and the layouts that deployment guides for ActiveMQ describe."""

from itertools import chain, combinations, pairwise, permutations

import pytest

import scenarios
from support.matrix import long_except
from support.networks.network import settle, static, table
from support.networks.traffic import Durable, numbered, quiet, remaining, shares, take_and_leave

# The connectors as (dialer, acceptor), and their options. Every broker can reach every other.
TOPOLOGIES = {
    "chain": (list(pairwise("abc")), {"duplex": True, "network_ttl": 2}),
    "ring": (list(pairwise("abcda")), {"network_ttl": 3}),
    "duplex ring": (list(pairwise("abcda")), {"duplex": True, "network_ttl": -1}),
    "hub": ([(spoke, "b") for spoke in "acd"], {"duplex": True, "network_ttl": 2}),
    "mesh": (list(permutations("abcd", 2)), {}),
    "mesh with TTL 3": (list(combinations("abcd", 2)), {"duplex": True, "network_ttl": 3}),
}


@pytest.fixture(scope="module", params=long_except(TOPOLOGIES, "chain", "ring", "mesh with TTL 3"))
def brokers(request, new_network):
    """In the chain, the rings and the hub, the first and the third are two bridges apart."""
    connectors, options = TOPOLOGIES[request.param]
    with new_network() as network:
        named = {name: network.broker(name) for name in sorted(set(chain(*connectors)))}
        for dialer, acceptor in connectors:
            named[dialer].dial(named[acceptor], **options)
        network.start()
        for dialer, acceptor in connectors:
            named[dialer].bridged(named[acceptor], 2 if (acceptor, dialer) in connectors else 1)
        yield list(named.values())


def settle_all(brokers):
    for source, target in permutations(brokers, 2):
        settle(source, target)
    quiet(*brokers)


def test_one_consumer_gets_the_queue_messages_of_all_brokers(brokers, queue):
    for number, broker in enumerate(brokers):
        broker.send(queue, numbered(10, number * 10))
    consumer = brokers[2].consumer(queue)
    assert sorted(consumer.bodies(10 * len(brokers))) == numbered(10 * len(brokers))
    quiet(*brokers)
    assert remaining(consumer, brokers[2], queue) == []


def test_consumers_on_all_brokers_share_a_queue(brokers, queue):
    consumers = [broker.consumer(queue) for broker in brokers]
    settle_all(brokers)
    brokers[0].send(queue, numbered(200))
    quiet(*brokers)
    received = shares(200, *consumers)
    assert sorted(chain(*received)) == numbered(200)
    assert all(received)


@pytest.mark.parametrize("is_durable", [False, True])
@pytest.mark.matrix
def test_every_subscriber_gets_each_topic_message_once_and_in_order(brokers, topic, is_durable):
    subscribers = [Durable(one, topic).attach() if is_durable else one.consumer(topic) for one in brokers]
    settle_all(brokers)
    sent = [numbered(10, number * 10) for number in range(len(brokers))]
    for broker, bodies in zip(brokers, sent, strict=True):
        broker.send(topic, bodies)
    quiet(*brokers)
    brokers[0].send(topic, [b"last"])
    for subscriber in subscribers:
        *received, last = subscriber.bodies(10 * len(brokers) + 1)
        assert last == b"last"
        assert [[body for body in received if body in bodies] for bodies in sent] == sent


def test_request_and_reply_cross_several_bridges(brokers, queue, jms):
    scenarios.stomp_request_and_reply(brokers[0], brokers[2], queue, "queue")
    scenarios.jms_request_and_reply(brokers[0], brokers[2], f"{queue}.jms", "queue", jms)


def test_a_ring_routes_around_a_dead_broker(network, queue, topic):
    a, b, c, _ = ring = network.brokers("abcd")
    for dialer, acceptor in pairwise([*ring, a]):
        dialer.dial(acceptor, duplex=True, network_ttl=3)
    network.start()
    consumers = {destination: c.consumer(destination) for destination in (queue, topic)}
    for dead in (b, ring[3]):
        settle_all(ring)
        dead.kill()
        for neighbour in (a, c):
            neighbour.bridged(dead, 0)
        settle(a, c)
        for destination, consumer in consumers.items():
            a.send(destination, numbered(10))
            assert consumer.bodies(10) == numbered(10)
        dead.start()
        for neighbour in (a, c):
            neighbour.bridged(dead)


@pytest.mark.long
def test_brokers_that_name_each_other_by_the_wildcard_address(network, queue):
    a, b = network.brokers("ab")
    for dialer, acceptor in ((a, b), (b, a)):
        dialer.dial(f"static:(tcp://0.0.0.0:{acceptor.addresses[0][1]})", duplex=False)
    network.start()
    scenarios.queue_messages_follow_a_consumer(a, b, queue, "true")
    scenarios.queue_messages_follow_a_consumer(b, a, f"{queue}.back", "true")


@pytest.mark.long
def test_one_list_of_all_brokers_on_every_broker_with_replay(network, queue):
    a, b = network.brokers("ab", table("policy", queue=">", replay_when_no_consumers=True))
    for broker in (a, b):
        broker.dial(static(*a.addresses, *b.addresses).replace("static:", "static://"))
    network.start()
    scenarios.messages_follow_a_consumer_back_and_forth(a, b, queue)
    assert [peer["name"] for peer in a.api("network")["peers"]] == ["b"]


@pytest.mark.long
def test_a_single_broker_and_a_group_that_fails_over(network, queue):
    single, group = network.broker("single"), network.group("group")
    single.dial(group)
    group.dial(single)
    network.start()
    for number in range(2):
        if number:
            group.kill_master()
        scenarios.queue_messages_follow_a_consumer(single, group, f"{queue}.in.{number}", "true")
        scenarios.queue_messages_follow_a_consumer(group, single, f"{queue}.out.{number}", "true")


@pytest.mark.long
def test_groups_and_a_memory_broker_that_list_all_nodes_statically(network, queue):
    east = network.group("east")
    west = network.group("west")
    memory = network.broker("memory", 'store = "memory"')
    for dialer in (east, west, memory):
        dialer.dial(static(*east.addresses, *west.addresses).replace("(", "( "))
    network.start()
    for number, (source, target) in enumerate([(east, west), (west, east), (memory, east), (memory, west)]):
        source.send(queue, numbered(5, number * 5))
        if number == 1:
            east.kill_master()
        assert take_and_leave(target, queue, 5) == numbered(5, number * 5)
        for other in {east, west, memory} - {target}:
            settle(other, target)
