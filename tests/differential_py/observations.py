"""Reads what a destination holds. A marker message shows the end, so no test waits for nothing to arrive."""

from typing import Any

from installation import Installation
from support.clients.stomp import Client

END = b"end"
DLQ = "/queue/ActiveMQ.DLQ"
DURABLE = {"activemq.subscriptionName": "s"}
RETROACTIVE = {"activemq.retroactive": "true"}


def drain(client: Client, destination: str) -> list[Any]:
    """The frames that a subscriber of the destination gets before the marker."""
    client.send(destination, END)
    client.until(lambda: any(frame.body == END for frame in client.inbox.wait(0, 0)), "marker")
    return [frame for frame in client.inbox.wait(0, 0) if frame.body != END]


def frames(broker: Installation, destination: str, **headers: str) -> list[Any]:
    client = broker.stomp()
    client.subscribe(destination, **headers)
    return drain(client, destination)


def texts(broker: Installation, destination: str, **headers: str) -> list[str]:
    return [frame.body.decode() for frame in frames(broker, destination, **headers)]
