"""Large messages over STOMP. Cases of other protocols use it to fill and drain the queues `budget-0`, `budget-1`, …"""

import socket
from collections.abc import Callable
from contextlib import AbstractContextManager
from functools import cache

from benchmarks.blocking_stomp import Stomp, Stream
from benchmarks.budget.case import TIMEOUT_SECONDS, Load
from support.brokers.servers import Broker

Dial = Callable[[Broker], AbstractContextManager[Stream]]


@cache
def body(size: int) -> bytes:
    """Text that needs no escaping in any protocol."""
    return (b"abcdefghijklmnopqrstuvwxyz" * (size // 26 + 1))[:size]


def queue(number: int) -> str:
    return f"budget-{number}"


def plain(broker: Broker) -> socket.socket:
    return socket.create_connection(broker.stomp, TIMEOUT_SECONDS)


def fill(broker: Broker, load: Load, text: bool = False, dial: Dial = plain) -> None:
    """Sends one persistent message to each client's queue."""
    content = body(load.body_bytes)
    length = "" if text else f"content-length:{len(content)}\n"

    def client(number: int) -> None:
        with dial(broker) as connection:
            Stomp(connection).request(f"SEND\ndestination:/queue/{queue(number)}\npersistent:true\n{length}", content)

    load.concurrently(client)


def drain(broker: Broker, load: Load, dial: Dial = plain) -> None:
    """Receives one message from each client's queue, and checks its body."""

    def client(number: int) -> None:
        with dial(broker) as connection:
            assert Stomp(connection).receive(f"/queue/{queue(number)}") == body(load.body_bytes)

    load.concurrently(client)


def drain_maps(broker: Broker, load: Load) -> None:
    """Receives one map message from each client's queue as JSON."""

    def client(number: int) -> None:
        with plain(broker) as connection:
            text = Stomp(connection).receive(f"/queue/{queue(number)}", "transformation:jms-map-json\n")
            assert text.startswith(b'{"map"') and len(text) > load.body_bytes

    load.concurrently(client)
