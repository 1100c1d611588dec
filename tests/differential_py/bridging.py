"""Joins installations with network connectors, and waits for what crosses them."""

import itertools

from installation import Installation
from support.brokers.nodes import WAIT_SECONDS
from support.clients.stomp import Client

MARKERS = itertools.count()
QUIET_SECONDS = 0.2


def connector(remote: Installation, attributes: str = "", content: str = "") -> str:
    uri = f"static:({remote.url})?initialReconnectDelay=50&amp;maxReconnectDelay=50"
    return f'<networkConnector uri="{uri}" {attributes}>{content}</networkConnector>'


def network(*connectors: str) -> str:
    return f"<networkConnectors>{''.join(connectors)}</networkConnectors>"


def consumer(broker: Installation, destination: str = "/queue/q", **headers: str) -> Client:
    client = broker.stomp()
    client.subscribe(destination, **headers)
    return client


def produce(broker: Installation, count: int = 1, destination: str = "/queue/q") -> None:
    client = broker.stomp()
    for number in range(count):
        client.send(destination, str(number), number=str(number))


def settle(source: Installation, target: Installation) -> None:
    """Returns when `source` knows the consumers that `target` has now."""
    queue = f"/queue/marker.{next(MARKERS)}"
    client = consumer(target, queue)
    produce(source, 1, queue)
    client.take(1)


def assert_receives(client: Client, count: int) -> None:
    """For routes on which no marker can follow the messages."""
    client.inbox.wait(count, WAIT_SECONDS)
    assert len(client.inbox.wait(count + 1, QUIET_SECONDS)) == count


def send_over_bridge(origin: Installation, target: Installation, queue: str, **headers: str) -> None:
    included = f'<staticallyIncludedDestinations><queue physicalName="{queue}"/></staticallyIncludedDestinations>'
    origin.serve(network(connector(target, 'staticBridge="true"', included)))
    origin.stomp().send(f"/queue/{queue}", "order", **headers)
