"""Qpid Proton, with bodies that are streamed and bodies that are converted as a whole."""

from collections.abc import Callable
from functools import cache, partial

from proton import Delivery, Message

from benchmarks.budget.case import MIB, TIMEOUT_SECONDS, Case, Load, Refusal, Transfer
from benchmarks.budget.openwire_cases import jms
from benchmarks.budget.stomp_client import body, drain_maps, queue
from support.brokers.servers import Broker
from support.clients.amqp import Amqp, LinkError

ENTRY_BYTES = 16 << 10
Content = Callable[[int], object]


@cache
def entries(size: int) -> dict[str, str]:
    """The map of Transfers.java."""
    return dict.fromkeys((f"k{index}" for index in range(size // ENTRY_BYTES)), body(ENTRY_BYTES).decode())


def connect(broker: Broker) -> Amqp:
    client = Amqp(broker.amqp_url)
    client.blocking.timeout = TIMEOUT_SECONDS
    return client


def send(content: Content, broker: Broker, load: Load) -> None:
    encoded = Message(body=content(load.body_bytes), durable=True).encode()

    def client(number: int) -> None:
        with connect(broker) as connection:
            link = connection.sender(queue(number))
            delivery = link.delivery("1")
            link.stream(encoded)
            link.advance()
            assert connection.outcome(delivery).remote_state == Delivery.ACCEPTED

    load.concurrently(client)


def receive(content: Content, broker: Broker, load: Load, window_bytes: int = 0) -> None:
    def client(number: int) -> None:
        with connect(broker) as connection:
            session = connection.connection.session()
            if window_bytes:
                session.incoming_capacity = window_bytes
            session.open()
            (received,) = connection.receiver(queue(number), context=session).take()
            assert received.body == content(load.body_bytes)
            received.settle()

    load.concurrently(client)


def oversized_map(broker: Broker) -> str:
    with connect(broker) as connection:
        try:
            connection.send("a", entries(32 * MIB))
        except LinkError as error:
            return f"`{str(error).split(': ')[0]}`"
    raise AssertionError("the message was accepted")


CASES: list[Case] = [
    Transfer("AMQP, bytes", partial(send, body), partial(receive, body)),
    Transfer("AMQP, map", partial(send, entries), partial(receive, entries)),
    Transfer("AMQP map to OpenWire", partial(send, entries), jms("receive", "map")),
    Transfer("AMQP map to STOMP as JSON", partial(send, entries), drain_maps),
    Transfer("OpenWire map to AMQP, 1 MiB window", jms("send", "map"), partial(receive, entries, window_bytes=MIB)),
    Refusal("AMQP, a map of 32 MiB", oversized_map),
]
