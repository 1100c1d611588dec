"""Paho and Qpid Proton on any kind of connector."""

import queue
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import paho.mqtt.client as paho
import proton
from paho.mqtt.enums import CallbackAPIVersion, MQTTProtocolVersion
from proton.utils import BlockingConnection

from support.brokers.nodes import WAIT_SECONDS
from support.brokers.servers import Address


class Mqtt:
    """Reconnects by itself, with a persistent session if it has a client id."""

    def __init__(self, scheme: str, ca: Path | None, client_id: str, version: MQTTProtocolVersion) -> None:
        self.client = paho.Client(
            CallbackAPIVersion.VERSION2,
            client_id,
            clean_session=None if version == paho.MQTTv5 else not client_id,
            protocol=version,
            transport="websockets" if scheme.startswith("ws") else "tcp",
        )
        if scheme in ("ssl", "wss"):
            self.client.tls_set(str(ca))
        self.connacks: queue.Queue[tuple[Any, Any, Any]] = queue.Queue()
        self.subacks: queue.Queue[Any] = queue.Queue()
        self.payloads: queue.Queue[bytes] = queue.Queue()
        self.client.on_connect = lambda _client, _data, *connack: self.connacks.put(connack)
        self.client.on_subscribe = lambda _client, _data, _id, codes, _properties: self.subacks.put(codes)
        self.client.on_message = lambda _client, _data, message: self.payloads.put(bytes(message.payload))
        self.client.reconnect_delay_set(1, 1)

    def connack(self) -> tuple[Any, Any, Any]:
        """The flags, the reason code and the properties."""
        return self.connacks.get(timeout=WAIT_SECONDS)

    def subscribe(self, topic: str) -> None:
        self.client.subscribe(topic, qos=1)
        assert self.subacks.get(timeout=WAIT_SECONDS) == [1]

    def publish(self, topic: str, payload: bytes, retain: bool = False) -> None:
        sent = self.client.publish(topic, payload, qos=1, retain=retain)
        sent.wait_for_publish(WAIT_SECONDS)
        assert sent.is_published()

    def receive(self) -> bytes:
        return self.payloads.get(timeout=WAIT_SECONDS)


@contextmanager
def mqtt(
    address: Address,
    scheme: str = "tcp",
    ca: Path | None = None,
    client_id: str = "",
    version: MQTTProtocolVersion = paho.MQTTv311,
) -> Iterator[Mqtt]:
    one = Mqtt(scheme, ca, client_id, version)
    one.client.connect(*address)
    one.client.loop_start()
    try:
        yield one
    finally:
        one.client.disconnect()
        one.client.loop_stop()


@contextmanager
def amqp(address: Address, ca: Path | None = None, **options: Any) -> Iterator[Any]:
    """With `ca`, the connection uses TLS."""
    url = "amqp://{}:{}".format(*address)
    if ca:
        domain = options["ssl_domain"] = proton.SSLDomain(proton.SSLDomain.MODE_CLIENT)
        domain.set_trusted_ca_db(str(ca))
        domain.set_peer_authentication(proton.SSLDomain.VERIFY_PEER_NAME)
        url = f"amqps://localhost:{address[1]}"
    connection = BlockingConnection(url, timeout=WAIT_SECONDS, **options)
    try:
        yield connection
    finally:
        connection.close()


def amqp_round_trip(connection: Any, address: str, body: str | bytes) -> object:
    connection.create_sender(address).send(proton.Message(body, durable=True))
    receiver = connection.create_receiver(address)
    message = receiver.receive()
    receiver.accept()
    # A binary body is a view of memory that is freed with the message.
    return bytes(message.body) if isinstance(message.body, memoryview) else message.body
