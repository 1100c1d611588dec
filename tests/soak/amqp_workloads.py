"""Workloads for Qpid Proton."""

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import cache

from proton import Delivery, Endpoint, Link, Message, ProtonException, _reactor
from proton.reactor import DurableSubscription

from soak.workload import Context, Steps, Workload
from support.clients.amqp import Amqp, Inbox

# Each container would load the system's CA certificates, which takes more CPU time than the rest of a connection.
_reactor.SSLConfig = cache(_reactor.SSLConfig)


@contextmanager
def connected(context: Context, container_id: str | None = None, is_orderly: bool = True) -> Iterator[Amqp]:
    """Unless `is_orderly`, the connection ends without a `close` frame."""
    client = Amqp(context.node.amqp_url, container_id)
    try:
        yield client
        if is_orderly:
            client.connection.close()
            client.wait(lambda: client.connection.state & Endpoint.REMOTE_CLOSED)
    finally:
        if transport := client.connection.transport:
            transport.close_head()
            transport.close_tail()
        # Otherwise `close` waits, in a busy loop, for a response that cannot come.
        client.blocking.disconnected = True
        with suppress(ProtonException):
            client.blocking.close()


def send(context: Context, client: Amqp, link: Link, count: int) -> None:
    for body in context.outgoing(count):
        delivery = client.outcome(link.send(Message(body=body, durable=True)))
        if delivery.remote_state != Delivery.ACCEPTED:
            raise ConnectionError(f"not accepted: {delivery.remote.condition}")
        delivery.settle()


def consume(context: Context, inbox: Inbox) -> bool:
    taken = inbox.drain()
    for one in taken:
        context.receive(one.body)
        one.settle()
    return bool(taken)


def queue(context: Context) -> Steps:
    name = "soak.amqp-queue"
    with connected(context) as client:
        sender, inbox = client.sender(name), client.receiver(name)
        while True:
            send(context, client, sender, 2)
            yield consume(context, inbox)


def durable(context: Context) -> Steps:
    """Publishes while the durable subscriber is offline, and while it is connected."""
    name = "topic://soak.amqp-durable"
    with connected(context, context.name) as client:
        sender = client.sender(name)
        send(context, client, sender, 2 if context.is_subscribed else 0)
        inbox = client.receiver(name, DurableSubscription(), name="soak")
        context.is_subscribed = True
        for _ in range(4):
            send(context, client, sender, 1)
            yield consume(context, inbox)


def abandon(context: Context) -> Steps:
    """Drops a connection with unsettled deliveries, an open transaction and a temporary queue."""
    name = "soak.amqp-abandon"
    with connected(context, is_orderly=False) as client:
        sender = client.sender(name)
        send(context, client, sender, 3)
        client.receiver(name).drain()
        client.receiver(None, dynamic=True)
        client.outcome(client.begin().send(sender, Message(body=b"never committed", durable=True)))
    yield False
    with connected(context) as client:
        yield consume(context, client.receiver(name))


WORKLOADS = {
    "amqp-queue": Workload(queue, 1),
    "amqp-durable": Workload(durable, 1),
    "amqp-abandon": Workload(abandon, 0.5),
}
