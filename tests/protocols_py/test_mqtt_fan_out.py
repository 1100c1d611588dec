"""One topic with many offline sessions, with default settings."""

import pytest
from proton import symbol

from support.clients.amqp import Amqp
from support.clients.mqtt import (
    CONNACK,
    DISCONNECT,
    PUBACK,
    SUBACK,
    Raw,
    connect_packet,
    packet,
    publish_packet,
    subscribe_packet,
)
from support.matrix import long_except

SIZES = (4, 500, 2_000, 3_500, 4_000, 5_000, 600_000)
CONNECTIONS = 100


def client_id(number):
    """The longest id that the name of a session's queue shows in full."""
    return f"{number:0100}"


def create_sessions(broker, count):
    for start in range(0, count, CONNECTIONS):
        clients = [Raw(broker.mqtt) for _ in range(CONNECTIONS)]
        for number, client in enumerate(clients, start):
            client.send(connect_packet(client_id(number), clean=False), subscribe_packet("all", 1))
        for client in clients:
            assert (client.expect(CONNACK)[1], client.expect(SUBACK)[-1]) == (0, 1)
            client.send(packet(DISCONNECT))
        for client in clients:
            assert client.read() is None
            client.close()


@pytest.mark.parametrize("sessions", long_except([1_000, 15_000, 250_000], 1_000))
def test_every_payload_size_reaches_the_sessions(start_broker, raw_mqtt, sessions):
    broker = start_broker()
    create_sessions(broker, sessions)
    publisher = raw_mqtt(broker.mqtt, "control")
    publisher.socket.settimeout(300)
    payloads = [bytes([index]) * size for index, size in enumerate(SIZES)]
    for payload in payloads:
        publisher.send(publish_packet("all", payload, 1))
        assert publisher.expect_ack(PUBACK, 1) == 0, len(payload)
    broker.kill()
    broker.start()
    for number in (*range(0, sessions, sessions // 20), sessions - 1):
        with Raw(broker.mqtt, client_id(number), clean=False) as session:
            assert [one.payload for one in session.consume(len(payloads))] == payloads
            session.ping()


def test_large_properties_reach_every_session_despite_a_crash(start_broker):
    broker, sessions = start_broker(), 500
    create_sessions(broker, sessions)
    with Amqp(broker.amqp_url) as publisher:
        publisher.send("topic://all", "wide", annotations={symbol("x-opt-padding"): "x" * 110_000})
    broker.kill()
    broker.start()
    for number in range(sessions):
        with Raw(broker.mqtt, client_id(number), clean=False) as session:
            assert session.receive().payload == b"wide"
            session.ping()
