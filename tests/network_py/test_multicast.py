"""Multicast discovery, inside a network namespace."""

from itertools import permutations

import pytest

import scenarios
from support.clients.jms import Jms, java_shell
from support.networks.network import settle
from support.networks.traffic import numbered, quiet, remaining

GROUP = "multicast://default"
ANNOUNCING = f'discovery_uri = "{GROUP}"'


def test_brokers_that_discover_each_other_form_a_mesh(multicast_network, queue, topic):
    a, b, c = brokers = multicast_network.brokers("abc", ANNOUNCING)
    multicast_network.broker("stranger", 'discovery_uri = "multicast://default?group=other"')
    for broker in brokers:
        broker.dial(GROUP, dynamic_only=True, network_ttl=3, prefetch=1, decrease_network_consumer_priority=True)
    multicast_network.start()
    for one, other in permutations(brokers, 2):
        one.bridged(other, 2)
    consumer, subscriber = b.consumer(queue), c.consumer(topic)
    settle(a, b)
    settle(a, c)
    for destination in (queue, topic):
        a.send(destination, numbered(20))
    assert sorted(consumer.bodies(20)) == numbered(20)
    quiet(*brokers)
    assert remaining(subscriber, c, topic) == numbered(20)
    assert sorted(peer["name"] for peer in a.api("network")["peers"]) == ["b", "c"]


@pytest.mark.long
def test_activemq_and_a_java_client_find_the_master_also_after_a_failover(multicast_network, queue):
    group = multicast_network.group("group", ANNOUNCING).dial("multicast://default?group=apache")
    # ActiveMQ announces itself in another group, so that the Java client cannot choose it.
    apache = multicast_network.activemq("apache", discovery_uri="multicast://default?group=apache").dial(GROUP)
    multicast_network.start()
    with java_shell() as shell:
        client = Jms(shell, f"discovery:({GROUP})")
        for stage in ("before", "after"):
            if stage == "after":
                group.kill_master()
            client("send", f"{queue}.{stage}", stage)
            assert group.depth(f"{queue}.{stage}") == 1
            scenarios.queue_messages_follow_a_consumer(group, apache, f"{queue}.out.{stage}", "true")
            scenarios.queue_messages_follow_a_consumer(apache, group, f"{queue}.in.{stage}", "true")
        newcomer = Jms(shell, f"discovery:({GROUP})")
        newcomer("subscribe", f"{queue}.before")
        assert newcomer("receive") == "before"
