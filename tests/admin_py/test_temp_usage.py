"""Temp usage returns to zero however the messages leave."""

import time
from contextlib import closing

import pytest

from support.activemq.http import Jolokia
from support.brokers.nodes import until
from support.clients.stomp import Client

CONFIGURATION = 'compatibility = "activemq"\nmemory_bytes_max = "16MiB"\ntemp_bytes_max = "20MiB"'
DURABLE = {"activemq.subscriptionName": "s"}


@pytest.fixture
def node(start_broker):
    return start_broker(CONFIGURATION)


@pytest.fixture
def jolokia(node):
    return Jolokia(node)


@pytest.fixture
def client(node):
    with closing(Client(node.address("stomp"), headers={"client-id": "c"})) as connected:
        yield connected


def usage(jolokia):
    return jolokia.read(jolokia.broker, "TempPercentUsage")


def overflow(jolokia, client, destination, seconds=0):
    """Each message is more than one percent of the limit. A persistent one precedes them."""
    client.send(destination, bytes(500_000))

    def send():
        expires = int((time.time() + seconds) * 1000) if seconds else 0
        for _ in range(4):
            client.send(destination, bytes(500_000), persistent="false", expires=expires)
        return usage(jolokia)

    until("messages overflow to the store", send)


def assert_released(jolokia):
    until("the temp usage is zero", lambda: usage(jolokia) == 0)


def subscribe_and_leave(client):
    client.subscribe("/topic/t", **DURABLE)
    client.with_receipt(client.connection.unsubscribe, "1")


def test_removal_from_a_queue(jolokia, client):
    queue = jolokia.queue("q")
    for removal in [
        (queue, "purge"),
        (queue, "removeMatchingMessages(S)", "JMSDeliveryMode = 'NON_PERSISTENT'"),
        (jolokia.broker, "removeQueue", "q"),
    ]:
        overflow(jolokia, client, "/queue/q")
        jolokia.execute(*removal)
        assert_released(jolokia)


def test_removal_of_a_durable_subscription(jolokia, client):
    subscribe_and_leave(client)
    overflow(jolokia, client, "/topic/t")
    jolokia.execute(jolokia.broker, "destroyDurableSubscriber", "c", "s")
    assert_released(jolokia)


@pytest.mark.parametrize("destination", ["/queue/q", "/topic/t"])
def test_expiry(jolokia, client, destination):
    subscribe_and_leave(client)
    overflow(jolokia, client, destination, seconds=3)
    assert_released(jolokia)
