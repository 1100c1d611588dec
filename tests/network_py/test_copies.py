"""Virtual topics, forwarding rules and mirrors that apply at both ends of a bridge."""

import pytest

from support.networks.network import settle, table
from support.networks.traffic import numbered, quiet, remaining

RULES = table("policy", topic="composite", forward_to=["queue://copied"], forward_only=False)
RULES += table("policy", queue="mirrored", mirrored=True)


@pytest.fixture(scope="module", params=["one connector", "two connectors"])
def pair(request, new_network):
    with new_network() as network:
        near, far = network.brokers(("near", "far"), RULES)
        exclusions = [[]] if request.param == "one connector" else [["topic://>"], ["queue://>"]]
        for excluded in exclusions:
            near.dial(far, excluded_destinations=excluded)
        network.start()
        far.bridged(near, len(exclusions))
        yield near, far


@pytest.mark.parametrize(
    ("source", "copy"),
    [
        ("/topic/VirtualTopic.o", "/queue/Consumer.A.VirtualTopic.o"),
        ("/topic/composite", "/queue/copied"),
        ("/queue/mirrored", "/topic/VirtualTopic.Mirror.mirrored"),
    ],
)
def test_remote_consumers_of_a_destination_and_of_its_copy_get_each_message_once(pair, queue, source, copy):
    near, far = pair
    of_source, of_copy, probe = map(far.consumer, (source, copy, queue))
    settle(near, far)
    near.send(queue, [b"the demand for queues has arrived"])
    probe.take(1)
    near.send(source, numbered(20))
    assert of_source.bodies(20) == numbered(20)
    quiet(near, far)
    assert remaining(of_copy, far, copy) == numbered(20)
