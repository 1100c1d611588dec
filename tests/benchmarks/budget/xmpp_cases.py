"""XMPP at its own limits, which are 1 MiB from a client and 4 MiB to a client."""

from collections.abc import Callable
from contextlib import suppress
from threading import Barrier

from benchmarks.blocking_stomp import Stomp
from benchmarks.budget.case import MIB, TIMEOUT_SECONDS, Case, Load, Refusal, Transfer
from benchmarks.budget.stomp_client import body, plain, queue
from support.brokers.servers import Broker
from support.clients import xmpp

CONNECTOR = 'xmpp = "tcp://127.0.0.1:{port}"'


def connect(broker: Broker) -> xmpp.Raw:
    client = xmpp.Raw(broker.connector("xmpp"))
    client.socket.settimeout(TIMEOUT_SECONDS)
    return client


def send(broker: Broker, load: Load) -> None:
    text = body(min(load.body_bytes, MIB - 1024)).decode()

    def client(number: int) -> None:
        with connect(broker).log_in(f"sender-{number}") as connection:
            assert not connection.confirm(xmpp.message(queue(number), text))

    load.concurrently(client)


def receive(broker: Broker, load: Load) -> None:
    content = body(min(load.body_bytes, 4 * MIB))

    def publish() -> None:
        with plain(broker) as connection:
            Stomp(connection).request("SEND\ndestination:/topic/room\n", content)

    joined = Barrier(load.clients, publish, TIMEOUT_SECONDS)

    def client(number: int) -> None:
        with connect(broker).log_in(f"receiver-{number}") as connection:
            connection.join("room")
            joined.wait()
            assert xmpp.body(connection.next()) == content.decode()

    load.concurrently(client)


def refusal(name: str, stanza: Callable[[], str], log_in: bool = True) -> Refusal:
    def attempt(broker: Broker) -> str:
        with connect(broker) as connection:
            if log_in:
                connection.log_in("a")
            else:
                connection.open()
            with suppress(ConnectionError):
                connection.send(stanza())
            assert xmpp.condition(connection.next()) == "policy-violation"
        return "`policy-violation`"

    return Refusal(f"XMPP, {name}", attempt, CONNECTOR)


CASES: list[Case] = [
    Transfer("XMPP, 1 MiB in and 4 MiB out", send, receive, CONNECTOR),
    refusal("3 MB before login", lambda: xmpp.message("a", "a" * 3_000_000), log_in=False),
    refusal("15 MiB", lambda: xmpp.message("a", "a" * 15 * MIB)),
    refusal("250,000 elements", lambda: xmpp.message("a", "<a/>" * 250_000)),
    refusal("100,000 attributes", lambda: xmpp.message("a", "", " ".join(f"b{n}=''" for n in range(100_000)))),
]
