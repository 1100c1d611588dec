"""MQTT with QoS 1, to persistent sessions that are offline while the messages are sent."""

from contextlib import suppress
from functools import partial

from benchmarks.budget.case import MIB, TIMEOUT_SECONDS, Case, Load, Phase, Refusal, Transfer
from benchmarks.budget.openwire_cases import jms
from benchmarks.budget.stomp_client import body, queue
from support.brokers.servers import Broker
from support.clients.mqtt import DISCONNECT, PUBACK, Raw, publish_packet


def connect(broker: Broker, client_id: str) -> Raw:
    client = Raw(broker.mqtt, client_id, clean=False)
    client.socket.settimeout(TIMEOUT_SECONDS)
    return client


def to_sessions(send: Phase, broker: Broker, load: Load) -> None:
    load.concurrently(lambda number: connect(broker, queue(number)).subscribe(queue(number), 1).disconnect())
    send(broker, load)


def publish(broker: Broker, load: Load) -> None:
    def client(number: int) -> None:
        with connect(broker, f"publisher-{number}") as connection:
            connection.send(publish_packet(queue(number), body(load.body_bytes), qos=1))
            assert connection.expect_ack(PUBACK, 1) == 0

    load.concurrently(client)


def receive(broker: Broker, load: Load, is_map: bool = False) -> None:
    def client(number: int) -> None:
        with connect(broker, queue(number)) as connection:
            (message,) = connection.consume(1)
            assert len(message.payload) > load.body_bytes if is_map else message.payload == body(load.body_bytes)

    load.concurrently(client)


def oversized(broker: Broker) -> str:
    with connect(broker, "a") as connection:
        with suppress(ConnectionError):
            connection.send(publish_packet("a", body(129 * MIB), qos=1))
        assert connection.expect(DISCONNECT)[0] == 0x95
    return "Packet too large"


CASES: list[Case] = [
    Transfer("MQTT, QoS 1", partial(to_sessions, publish), receive),
    Transfer(
        "OpenWire map to MQTT as JSON",
        partial(to_sessions, jms("send", "map", prefix="topic://budget-")),
        partial(receive, is_map=True),
    ),
    Refusal("MQTT, 129 MiB", oversized),
]
