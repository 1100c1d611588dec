"""A third-party client for each protocol, behind one interface. Addresses are written as in STOMP."""

import base64
import functools
import itertools
import queue
import subprocess
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from typing import Any

import paho.mqtt.client as paho
import proton
from paho.mqtt.enums import CallbackAPIVersion
from paho.mqtt.packettypes import PacketTypes
from paho.mqtt.properties import Properties
from proton.reactor import Selector
from proton.utils import BlockingConnection

from support.brokers.servers import Address, ProtocolNode
from support.clients.jms import Jms, java_shell
from support.clients.stomp import WAIT_SECONDS
from support.networks.network import StreamingClient

NUMBERS = itertools.count(1)
PROTOCOLS = ("openwire", "stomp", "amqp", "mqtt")
# Proton's classes stand for the types that Python lacks.
JAVA_TYPES: dict[str, Any] = {
    "Boolean": bool,
    "Byte": proton.byte,
    "Short": proton.short,
    "Integer": proton.int32,
    "Long": int,
    "Float": proton.float32,
    "Double": float,
    "String": str,
    "byte[]": bytes,
}


class Serialized(str):
    """A string in an ObjectMessage."""


@dataclass
class Note:
    """A message. `native` is what the client library returned."""

    body: Any = None
    properties: dict[str, Any] = field(default_factory=dict)
    correlation: Any = None
    native: Any = field(default=None, repr=False)


class Peer(ABC):
    """One connection with at most one subscription. Every call returns when the broker has confirmed it."""

    @abstractmethod
    def subscribe(self, address: str, selector: str = "") -> None: ...

    @abstractmethod
    def expect_replies(self) -> None:
        """Subscribes to a private destination, and names it as the reply address of later messages."""

    @abstractmethod
    def send(self, address: str, note: Note) -> None: ...

    @abstractmethod
    def receive(self) -> Note: ...

    @abstractmethod
    def reply(self, request: Note, text: str) -> None:
        """Answers the last message with its own reply address and correlation id, as the client library has them."""

    @abstractmethod
    def close(self) -> None: ...


class OpenWire(Peer):
    """ActiveMQ's Java client, or Qpid JMS with the scheme `amqp`. `native` has the JMS header fields."""

    def __init__(self, shell: subprocess.Popen[str], address: Address, options: str = "", scheme: str = "tcp") -> None:
        self.jms = Jms(shell, "{}://{}:{}".format(scheme, *address) + options)

    def subscribe(self, address: str, selector: str = "") -> None:
        self.jms("subscribe", address, selector)

    def expect_replies(self) -> None:
        self.jms("expect-replies")

    def send(self, address: str, note: Note, **fields: Any) -> None:
        kinds = {str: "text", bytes: "bytes", dict: "map", list: "stream", Serialized: "object", type(None): "empty"}
        kind = kinds[type(note.body)]
        body = note.body if kind == "map" else dict(enumerate(note.body if kind == "stream" else [note.body]))
        parts = {"body": body, "property": note.properties, "field": {"correlation": note.correlation, **fields}}
        names = {python: java for java, python in JAVA_TYPES.items()} | {Serialized: "String"}
        words = []
        for part, values in parts.items():
            for name, value in values.items():
                if value is not None:
                    encoded = value if isinstance(value, bytes) else as_text(value).encode()
                    words.append(f"{part} {name} {names[type(value)]} {base64.b64encode(encoded).decode()}")
        self.jms("send", address, kind, *words)

    def receive(self) -> Note:
        kind, *words = self.jms("receive").split("\t")
        parts: dict[str, dict[str, Any]] = {"body": {}, "property": {}, "field": {}}
        for part, name, java_type, encoded in (word.split(" ") for word in words):
            parts[part][name] = from_java(java_type, base64.b64decode(encoded))
        values = parts["body"]
        bodies = {"map": values, "stream": list(values.values()), "object": Serialized(values.get(""))}
        return Note(bodies.get(kind, values.get("")), parts["property"], parts["field"]["correlation"], parts["field"])

    def reply(self, request: Note, text: str) -> None:
        self.jms("reply", text)

    def close(self) -> None:
        self.jms.close()


def as_text(value: Any) -> str:
    """A value as Java prints it. Proton's classes print their own names."""
    if isinstance(value, bool):
        return str(value).lower()
    return next((str(plain(value)) for plain in (int, float) if isinstance(value, plain)), value)


def from_java(java_type: str, encoded: bytes) -> Any:
    if java_type in ("byte[]", "null"):
        return encoded if java_type == "byte[]" else None
    if java_type == "Boolean":
        return encoded == b"true"
    return JAVA_TYPES.get(java_type, str)(encoded.decode())


class Stomp(Peer):
    """stomp.py. As in ActiveMQ, a frame with `content-length` holds bytes, and one without it a text."""

    def __init__(self, address: Address, **login: str) -> None:
        self.client = StreamingClient(address, **login)
        self.reply_to: dict[str, str] = {}

    def subscribe(self, address: str, selector: str = "", **headers: str) -> None:
        self.client.subscribe(address, **headers, **({"selector": selector} if selector else {}))

    def expect_replies(self) -> None:
        self.reply_to = {"reply-to": "/temp-queue/replies"}
        self.subscribe("/temp-queue/replies")

    def send(self, address: str, note: Note) -> None:
        headers = {name: as_text(value) for name, value in note.properties.items()} | self.reply_to
        if note.correlation:
            headers["correlation-id"] = note.correlation
        self.client.connection.auto_content_length = isinstance(note.body, bytes)
        self.client.send(address, note.body, **headers)

    def receive(self) -> Note:
        (frame,) = self.client.take(1)
        body = frame.body if "content-length" in frame.headers else frame.body.decode()
        return Note(body, frame.headers, frame.headers.get("correlation-id"), frame)

    def reply(self, request: Note, text: str) -> None:
        correlation = request.correlation or request.properties["message-id"]
        self.send(request.properties["reply-to"], Note(text, correlation=correlation))

    def close(self) -> None:
        self.client.close()


class Amqp(Peer):
    """Qpid Proton. `encoded` is the last message that arrived, as it was transferred."""

    def __init__(self, address: Address, **options: Any) -> None:
        self.connection: Any = BlockingConnection("amqp://{}:{}".format(*address), timeout=WAIT_SECONDS, **options)
        self.relay = self.connection.create_sender(None)
        self.arrived: list[tuple[Any, bytes]] = []
        self.reply_to: str | None = None
        self.encoded = b""

    def on_delivery(self, event: Any) -> None:
        if event.delivery.readable and not event.delivery.partial:
            self.arrived.append((event.delivery, event.link.recv(event.delivery.pending)))
            event.link.advance()

    def subscribe(self, address: str, selector: str = "") -> None:
        options = Selector(selector) if selector else None
        self.receiver = self.connection.create_receiver(amqp_address(address), 100, handler=self, options=options)

    def expect_replies(self) -> None:
        self.receiver = self.connection.create_receiver(None, 100, dynamic=True, handler=self)
        self.reply_to = self.receiver.remote_source.address

    def send(self, address: str, note: Note, **fields: Any) -> None:
        fields = {"durable": True, "reply_to": self.reply_to, "inferred": isinstance(note.body, bytes), **fields}
        fields |= {"address": amqp_address(address), "properties": note.properties or None}
        message = proton.Message(note.body, correlation_id=note.correlation, **fields)
        self.send_encoded(message.encode())

    def send_encoded(self, encoded: bytes) -> None:
        """Sends to the address in the message."""
        link = self.relay.link
        delivery = link.delivery(link.delivery_tag())
        link.stream(encoded)
        link.advance()
        self.connection.wait(lambda: delivery.settled, msg="the broker settles the transfer")
        if delivery.remote_state != proton.Delivery.ACCEPTED:
            raise proton.ProtonException(delivery.remote.condition)
        delivery.settle()

    def receive(self, outcome: Any = proton.Delivery.ACCEPTED) -> Note:
        self.connection.wait(lambda: self.arrived, msg="a message arrives")
        delivery, self.encoded = self.arrived.pop(0)
        delivery.update(outcome)
        delivery.settle()
        # Proton writes only while it waits.
        self.connection.wait(lambda: self.connection.conn.transport.pending() <= 0)
        message = proton.Message()
        message.decode(self.encoded)
        return Note(owned(message.body), dict(message.properties or {}), owned(message.correlation_id), message)

    def reply(self, request: Note, text: str) -> None:
        correlation = request.correlation or owned(request.native.id)
        self.send(request.native.reply_to, Note(text, correlation=correlation))

    def close(self) -> None:
        self.connection.close()


def amqp_address(address: str) -> str:
    return address.removeprefix("/queue/").replace("/topic/", "topic://")


def owned(value: Any) -> Any:
    """Proton returns binaries as views of memory that it reuses."""
    if isinstance(value, dict):
        return {key: owned(item) for key, item in value.items()}
    if isinstance(value, list):
        return [owned(item) for item in value]
    return bytes(value) if isinstance(value, memoryview) else value


class Mqtt(Peer):
    """Paho. In MQTT 5 the payload format indicator tells a text from bytes."""

    def __init__(self, address: Address, version: Any = paho.MQTTv5) -> None:
        self.name = f"matrix-{next(NUMBERS)}"
        self.client = paho.Client(CallbackAPIVersion.VERSION2, self.name, protocol=version)
        self.answers: queue.Queue[Any] = queue.Queue()
        self.inbox: queue.Queue[Any] = queue.Queue()
        self.client.on_connect = lambda _client, _data, _flags, code, _properties: self.answers.put(code)
        self.client.on_subscribe = lambda _client, _data, _id, codes, _properties: self.answers.put(codes[0])
        self.client.on_publish = lambda _client, _data, _id, code, _properties: self.answers.put(code)
        self.client.on_message = lambda _client, _data, message: self.inbox.put(message)
        self.reply_to = ""
        self.client.connect(*address)
        self.client.loop_start()
        self.confirmed()

    def confirmed(self) -> None:
        code = self.answers.get(timeout=WAIT_SECONDS)
        assert not code.is_failure, code

    def subscribe(self, address: str, selector: str = "") -> None:
        assert not selector, "MQTT has no selectors"
        self.client.subscribe(mqtt_topic(address), qos=2)
        self.confirmed()

    def expect_replies(self) -> None:
        self.reply_to = f"replies/{self.name}"
        self.subscribe(self.reply_to)

    def send(self, address: str, note: Note, qos: int = 1, retain: bool = False, **fields: Any) -> None:
        correlation = note.correlation.encode() if isinstance(note.correlation, str) else note.correlation
        fields = {
            "PayloadFormatIndicator": int(isinstance(note.body, str)),
            "UserProperty": [(name, as_text(value)) for name, value in note.properties.items()],
            "ResponseTopic": self.reply_to,
            "CorrelationData": correlation,
            **fields,
        }
        properties = Properties(PacketTypes.PUBLISH)
        for name, value in fields.items():
            if value:
                setattr(properties, name, value)
        self.client.publish(mqtt_topic(address), note.body, qos, retain, properties)
        self.confirmed()

    def receive(self) -> Note:
        message = self.inbox.get(timeout=WAIT_SECONDS)
        fields = vars(message.properties) if message.properties else {}
        body = message.payload.decode() if fields.get("PayloadFormatIndicator") else message.payload
        return Note(body, dict(fields.get("UserProperty", [])), fields.get("CorrelationData"), message)

    def reply(self, request: Note, text: str) -> None:
        self.send(request.native.properties.ResponseTopic, Note(text, correlation=request.correlation))

    def close(self) -> None:
        self.client.disconnect()
        self.client.loop_stop()


def mqtt_topic(address: str) -> str:
    if not address.startswith("/"):
        return address
    return address.replace("/queue/", "$queue/").removeprefix("/topic/").replace(".", "/")


@functools.cache
def shared_jvm() -> tuple[subprocess.Popen[str], ExitStack]:
    """One JVM for all test modules. It exits when this process closes its input."""
    stack = ExitStack()
    return stack.enter_context(java_shell("replicamq.matrix.Peer", heap="1g")), stack


@contextmanager
def peers() -> Iterator[Callable[..., Any]]:
    """Yields `connect(protocol, node, **options)`, and closes the peers at the end."""
    with ExitStack() as stack:

        def connect(protocol: str, node: ProtocolNode, **options: Any) -> Peer:
            address = getattr(node, protocol)
            classes: dict[str, Callable[..., Peer]] = {"stomp": Stomp, "amqp": Amqp, "mqtt": Mqtt}
            if protocol == "openwire":
                classes[protocol] = functools.partial(OpenWire, shared_jvm()[0])
            peer = classes[protocol](address, **options)
            stack.callback(peer.close)
            return peer

        yield connect
