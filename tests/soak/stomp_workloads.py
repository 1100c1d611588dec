"""Workloads for stomp.py."""

import time
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from typing import Any

import stomp

from soak.workload import Context, Steps, Workload
from support.clients.stomp import Client, over_websocket
from support.clients.tunnel import through_tls

HEARTBEATS = (10_000, 10_000)
DELAY_MILLISECONDS = 3000


@contextmanager
def connected(context: Context, scheme: str = "tcp", **options: Any) -> Iterator[Client]:
    """Ends by closing the socket, without DISCONNECT."""
    address = context.node.connector("stomp", scheme)
    if scheme in ("ssl", "wss"):
        address = through_tls(address, context.folder)
    make = over_websocket if scheme in ("ws", "wss") else partial(stomp.Connection12, reconnect_attempts_max=1)
    client = Client(address, make=make, **options)
    try:
        yield client
    finally:
        client.close()


def disconnect(client: Client) -> None:
    client.with_receipt(lambda receipt: client.connection.send_frame("DISCONNECT", {"receipt": receipt}))


def consume(context: Context, client: Client) -> bool:
    """Records and acknowledges the messages that have arrived, and returns whether there were any."""
    with client.inbox.arrived:
        if client.inbox.gone:
            raise ConnectionError(f"disconnected: {client.inbox.errors}")
        frames, client.inbox.frames = client.inbox.frames, []
        client.inbox.receipts.clear()
    for frame in frames:
        context.receive(frame.body)
        client.connection.ack(frame.headers["ack"])
    return bool(frames)


def await_message(client: Client) -> None:
    client.until(lambda: client.inbox.frames, "message")


def queue(scheme: str, steps: int, context: Context) -> Steps:
    """Sends and consumes on one connection, which lasts for so many steps."""
    name = f"/queue/soak.{context.name}"
    with connected(context, scheme, heartbeats=HEARTBEATS) as client:
        client.subscribe(name, ack="client-individual")
        for _ in range(steps):
            for body in context.outgoing():
                client.send(name, body)
            yield consume(context, client)


def abandon(context: Context) -> Steps:
    """Drops a connection with unacknowledged messages and an open transaction. The next one must get the messages."""
    name = "/queue/soak.stomp-abandon"
    with connected(context) as client:
        for body in context.outgoing(3):
            client.send(name, body)
        client.subscribe(name, ack="client-individual")
        if not context.draining.is_set():
            await_message(client)
        client.send(name, b"never committed", transaction=client.connection.begin())
    with connected(context) as client:
        client.subscribe(name, ack="client-individual")
        yield consume(context, client)
        yield consume(context, client)


def durable(context: Context) -> Steps:
    """Publishes while the durable subscriber is offline, and while it is connected."""
    name = "/topic/soak.stomp-durable"
    with connected(context, headers={"client-id": context.name}) as client:
        for body in context.outgoing(3 if context.is_subscribed else 0):
            client.send(name, body)
        client.subscribe(name, ack="client-individual", **{"activemq.subscriptionName": "soak"})
        context.is_subscribed = True
        for _ in range(4):
            for body in context.outgoing():
                client.send(name, body)
            yield consume(context, client)
        disconnect(client)


def scheduled(context: Context) -> Steps:
    name = "/queue/soak.scheduled"
    with connected(context) as client:
        client.subscribe(name, ack="client-individual")
        while True:
            for body in context.outgoing():
                headers = {"persistent": "true", "AMQ_SCHEDULED_DELAY": DELAY_MILLISECONDS}
                # `Client.send` would replace the underscores of the header.
                client.with_receipt(client.connection.send, name, body, headers=headers)
            yield consume(context, client)


def expiring(context: Context) -> Steps:
    """The queue has no consumer, so each message must arrive as a dead letter."""
    with connected(context) as client:
        client.subscribe("/queue/soak.expired", ack="client-individual")
        while True:
            for body in context.outgoing():
                client.send("/queue/soak.expiring", body, expires=int(time.time() * 1000) + DELAY_MILLISECONDS)
            yield consume(context, client)


def unique_names(context: Context) -> Steps:
    """Uses each queue and topic once, with non-persistent messages. The broker has to delete them."""
    number = next(context.numbers)
    with connected(context) as client:
        for kind in ("queue", "topic"):
            name = f"/{kind}/soak.once.stomp.{number}"
            client.subscribe(name, id=kind, selector=f"serial = '{number}'")
            expires = int(time.time() * 1000) + 10 * DELAY_MILLISECONDS
            client.send(name, b"once", persistent="false", serial=number, expires=expires)
            client.take(1)
        disconnect(client)
    yield True


WORKLOADS = {
    "stomp-tcp": Workload(partial(queue, "tcp", 100_000), 2),
    "stomp-tls": Workload(partial(queue, "ssl", 4), 1),
    "stomp-ws": Workload(partial(queue, "ws", 4), 1),
    "stomp-wss": Workload(partial(queue, "wss", 20), 1),
    "stomp-abandon": Workload(abandon, 1),
    "stomp-durable": Workload(durable, 1),
    "stomp-scheduled": Workload(scheduled, 1),
    "stomp-expiring": Workload(expiring, 1),
    "stomp-unique": Workload(unique_names, 0.5),
}
