"""Workloads for Paho."""

import queue
from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache, partial
from typing import Any

from paho.mqtt.enums import MQTTProtocolVersion

from soak.workload import SMALL_BYTES, Context, Steps, Workload, body_of
from support.clients.mqtt import V3_1_1, V5, Client

RETAINED_TOPICS = 20
SESSION_EXPIRY_SECONDS = 5


class Responses(queue.Queue[Any]):
    """Raises once the connection has ended, instead of waiting for the timeout."""

    def get(self, block: bool = True, timeout: float | None = None) -> Any:
        if (item := super().get(block, timeout)) is None:
            self.put(None)
            raise ConnectionError("disconnected")
        return item


@contextmanager
def connected(context: Context, client: Client, **properties: Any) -> Iterator[Client]:
    client.connacks, client.subacks, client.pubacks, client.messages = waiting = [Responses() for _ in range(4)]
    client.disconnects = queue.Queue()

    def on_disconnect(_client: object, _data: object, _flags: object, code: object, _properties: object) -> None:
        for responses in waiting:
            responses.put(None)
        client.disconnects.put(code)

    client.paho.on_disconnect = on_disconnect
    try:
        yield client.connect(context.node.mqtt, **properties)
    finally:
        client.disconnect()


@cache
def subscriber_of(context: Context, version: MQTTProtocolVersion) -> Client:
    """One object for the entire run, because it holds the client's half of the QoS 2 handshakes."""
    return Client(context.name, version, clean=False)


def session(version: MQTTProtocolVersion, qos: int, context: Context) -> Steps:
    """Publishes while a persistent session is offline and while it is connected, and then drops its connection."""
    topic, subscriber = f"soak/{context.name}", subscriber_of(context, version)
    arrivals: list[int] = []

    def on_message(_client: object, _data: object, message: Any) -> None:
        context.receive(message.payload)
        arrivals.append(message.mid)

    def publish(count: int) -> None:
        for body in context.outgoing(count):
            if code := publisher.publish(topic, body, qos):
                raise ConnectionError(f"publication refused with {code:#x}")

    subscriber.paho.on_message = on_message
    with connected(context, Client(version=version)) as publisher:
        while True:
            publish(3 if context.is_subscribed else 0)
            with connected(context, subscriber):
                if not context.is_subscribed:
                    context.is_subscribed = subscriber.subscribe(topic, qos) == qos
                for _ in range(8):
                    seen = len(arrivals)
                    yield seen > 0
                    del arrivals[:seen]
                    publish(1 if context.is_subscribed else 0)
                subscriber.drop()


def devices(context: Context) -> Steps:
    """Each client id connects once, with a will. Half of the sessions are clean, and the others expire."""
    number = next(context.numbers)
    own, state = f"soak/once/mqtt/{number}", f"soak/retained/{number % RETAINED_TOPICS}"
    body, is_clean = body_of(number, SMALL_BYTES), number % 2 == 0
    device = Client(f"device-{number}", V5, is_clean).will("soak/wills", "gone")
    with connected(context, device, SessionExpiryInterval=0 if is_clean else SESSION_EXPIRY_SECONDS):
        if device.publish(state, body, qos=1, retain=True) >= 0x80:
            raise ConnectionError("the retained message was refused")
        device.subscribe(state, qos=1)
        if (retained := device.receive().payload) != body:
            context.report("violation", f"{state} retains {retained[:20]!r} instead of message {number}")
        device.subscribe(own, qos=0)
        device.publish(own, body, qos=0)
        device.receive()
        if number % 3 == 0:
            device.drop()
    yield True


WORKLOADS = {
    "mqtt-qos1": Workload(partial(session, V3_1_1, 1), 1),
    "mqtt-qos2": Workload(partial(session, V5, 2), 1),
    "mqtt-devices": Workload(devices, 0.5),
}
