"""A consumer that acknowledged a message and lost its work gets it again, whatever the protocols."""

import pytest

from support.brokers.nodes import until
from support.brokers.servers import Broker
from support.clients.matrix_peers import PROTOCOLS, Note, peers
from support.history import POLICY, entries, replay


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with Broker(tmp_path_factory.mktemp("history"), POLICY) as running:
        yield running


@pytest.mark.parametrize("source", PROTOCOLS)
# MQTT clients cannot consume from queues.
@pytest.mark.parametrize("target", [it for it in PROTOCOLS if it != "mqtt"])
@pytest.mark.matrix
def test_the_replay_names_the_original(node, name, source, target):
    with peers() as connect:
        consumer = connect(target, node)
        consumer.subscribe(f"/queue/{name}")
        connect(source, node).send(f"/queue/{name}", Note("order", {"color": "red"}))
        first = consumer.receive()
        # Proton writes its acknowledgement only during a later call.
        consumer.send("/topic/unused", Note("flush"))
        [entry] = until("it is in history", lambda: entries(node, name))
        assert replay(node, name) == 1
        second = consumer.receive()
    assert (second.body, second.properties["color"]) == (first.body, "red")
    original = (
        second.native.annotations["x-opt-replayOf"] if source == target == "amqp" else second.properties["replayOf"]
    )
    assert original == entry["message"]["id"]
