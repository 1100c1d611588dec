"""A blocking wrapper of Paho, and a raw MQTT 5 client for the steps that Paho hides."""

import queue
import socket
import struct
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any, Self

import paho.mqtt.client as paho
from paho.mqtt.enums import CallbackAPIVersion, MQTTProtocolVersion
from paho.mqtt.packettypes import PacketTypes
from paho.mqtt.properties import Properties
from paho.mqtt.subscribeoptions import SubscribeOptions

from support.brokers.nodes import WAIT_SECONDS

Address = tuple[str, int]
V3_1, V3_1_1, V5 = VERSIONS = (paho.MQTTv31, paho.MQTTv311, paho.MQTTv5)
CONNACK, PUBLISH, PUBACK, PUBREC, PUBREL, PUBCOMP = 0x20, 0x30, 0x40, 0x50, 0x62, 0x70
SUBACK, PINGRESP, DISCONNECT = 0x90, 0xD0, 0xE0


def properties(packet_type: int, values: dict[str, Any]) -> Properties | None:
    if not values:
        return None
    result = Properties(packet_type)
    for key, value in values.items():
        setattr(result, key, value)
    return result


class Client:
    """Paho with its default settings, except that it reconnects only when told to.

    Capitalized keyword arguments are MQTT 5 properties. A session that is not `clean` lasts an hour in MQTT 5.
    """

    def __init__(
        self, client_id: str = "", version: MQTTProtocolVersion = V5, clean: bool = True, **options: Any
    ) -> None:
        self.version, self.clean = version, clean
        self.paho = paho.Client(
            CallbackAPIVersion.VERSION2,
            client_id,
            None if version == V5 else clean,
            protocol=version,
            reconnect_on_failure=False,
            **options,
        )
        self.messages: queue.Queue[paho.MQTTMessage] = queue.Queue()
        self.connacks: queue.Queue[Any] = queue.Queue()
        self.subacks: queue.Queue[Any] = queue.Queue()
        self.pubacks: queue.Queue[Any] = queue.Queue()
        self.disconnects: queue.Queue[Any] = queue.Queue()
        self.paho.on_message = lambda _client, _data, message: self.messages.put(message)
        self.paho.on_connect = lambda _client, _data, *connack: self.connacks.put(connack)
        self.paho.on_subscribe = lambda _client, _data, _id, codes, _properties: self.subacks.put(codes)
        self.paho.on_unsubscribe = lambda _client, _data, _id, codes, _properties: self.subacks.put(codes)
        self.paho.on_publish = lambda _client, _data, mid, code, _properties: self.pubacks.put((mid, code))
        self.paho.on_disconnect = lambda _client, _data, _flags, code, _properties: self.disconnects.put(code)

    def will(self, topic: str, payload: str, qos: int = 1, retain: bool = False, **values: Any) -> Self:
        self.paho.will_set(topic, payload, qos, retain, properties(PacketTypes.WILLMESSAGE, values))
        return self

    def login(self, user: str, password: str = "secret") -> Self:
        self.paho.username_pw_set(user, password)
        return self

    def try_connect(self, address: Address, keepalive: int = 60, **values: Any) -> int:
        """Returns the reason code. Paho translates the return codes of MQTT 3."""
        self.paho.loop_stop()
        if self.version == V5:
            values = values if self.clean else {"SessionExpiryInterval": 3600, **values}
            connect = properties(PacketTypes.CONNECT, values)
            self.paho.connect(*address, keepalive, clean_start=self.clean, properties=connect)
        else:
            self.paho.connect(*address, keepalive)
        self.paho.loop_start()
        flags, code, self.connack = self.connacks.get(timeout=WAIT_SECONDS)
        self.session_present = flags.session_present
        return int(code.value)

    def connect(self, address: Address, keepalive: int = 60, **values: Any) -> Self:
        code = self.try_connect(address, keepalive, **values)
        assert code == 0, (hex(code), str(self.connack))
        return self

    def subscribe(self, topic_filter: str, qos: int = 1, identifier: int = 0, **options: Any) -> int:
        """Returns the reason code. `options` are those of `SubscribeOptions`."""
        if self.version == V5:
            values = properties(PacketTypes.SUBSCRIBE, {"SubscriptionIdentifier": identifier} if identifier else {})
            self.paho.subscribe(topic_filter, options=SubscribeOptions(qos, **options), properties=values)
        else:
            self.paho.subscribe(topic_filter, qos)
        return int(self.subacks.get(timeout=WAIT_SECONDS)[0].value)

    def unsubscribe(self, topic_filter: str) -> list[int]:
        self.paho.unsubscribe(topic_filter)
        return [code.value for code in self.subacks.get(timeout=WAIT_SECONDS)]

    def publish(self, topic: str, payload: str | bytes, qos: int = 1, retain: bool = False, **values: Any) -> int:
        """Waits for the end of the handshake, and returns its reason code."""
        sent = self.paho.publish(topic, payload, qos, retain, properties(PacketTypes.PUBLISH, values))
        mid, code = self.pubacks.get(timeout=WAIT_SECONDS)
        assert mid == sent.mid
        return int(code.value)

    def receive(self) -> paho.MQTTMessage:
        return self.messages.get(timeout=WAIT_SECONDS)

    def texts(self, count: int) -> list[str]:
        return [self.receive().payload.decode() for _ in range(count)]

    def drain(self, topic: str, publisher: "Client | None" = None) -> list[paho.MQTTMessage]:
        """Publishes a marker to a subscribed topic, and returns the messages that precede it."""
        assert (publisher or self).publish(topic, "marker", 2) == 0
        messages = []
        while (message := self.receive()).payload != b"marker":
            messages.append(message)
        return messages

    def drain_texts(self, topic: str, publisher: "Client | None" = None) -> list[str]:
        return [message.payload.decode() for message in self.drain(topic, publisher)]

    def closed(self) -> int:
        """Waits until the connection has ended, and returns the reason code."""
        return int(self.disconnects.get(timeout=WAIT_SECONDS).value)

    def drop(self) -> None:
        """Ends the connection without DISCONNECT."""
        connection = self.paho.socket()
        assert isinstance(connection, socket.socket)
        connection.shutdown(socket.SHUT_RDWR)
        self.closed()

    def disconnect(self, **values: Any) -> None:
        self.paho.disconnect(properties=properties(PacketTypes.DISCONNECT, values))
        self.paho.loop_stop()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.disconnect()


def variable(number: int) -> bytes:
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + variable(number >> 7)


def string(text: str) -> bytes:
    return struct.pack(">H", len(text.encode())) + text.encode()


def packet(first: int, *parts: bytes) -> bytes:
    return bytes([first]) + variable(sum(map(len, parts))) + b"".join(parts)


def connect_packet(
    client_id: str, clean: bool = True, keep_alive: int = 0, block: bytes = b"", will: str = ""
) -> bytes:
    """`block` holds encoded properties. `will` is the topic of a QoS 1 will with the payload `gone`."""
    block += b"" if clean else b"\x11\xff\xff\xff\xff"
    head = string("MQTT") + struct.pack(">BBH", 5, 2 * clean | (0x0C if will else 0), keep_alive)
    tail = b"\0" + string(will) + string("gone") if will else b""
    return packet(0x10, head, variable(len(block)), block, string(client_id), tail)


def publish_packet(topic: str, payload: bytes, qos: int = 0, packet_id: int = 1, flags: int = 0) -> bytes:
    """`flags` are 8 for DUP and 1 for RETAIN."""
    return packet(PUBLISH | qos << 1 | flags, string(topic), packet_id.to_bytes(2) if qos else b"", b"\0", payload)


def subscribe_packet(topic_filter: str, qos: int) -> bytes:
    return packet(0x82, b"\0\1\0", string(topic_filter), bytes([qos]))


@dataclass
class Publish:
    topic: str
    payload: bytes
    qos: int
    packet_id: int
    dup: bool
    retain: bool


class Raw:
    """An MQTT 5 connection that sends only what the test tells it to."""

    def __init__(self, address: Address, client_id: str | None = None, **options: Any) -> None:
        """Connects with `connect_packet`, unless there is no client id."""
        self.socket = socket.create_connection(address, WAIT_SECONDS)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.reader = self.socket.makefile("rb")
        if client_id is not None:
            self.send(connect_packet(client_id, **options))
            connack = self.expect(CONNACK)
            assert connack[1] == 0, connack
            self.session_present = bool(connack[0])

    def send(self, *packets: bytes) -> None:
        self.socket.sendall(b"".join(packets))

    def read(self) -> tuple[int, bytes] | None:
        """The first byte and the contents of the next packet; None at the end of the stream."""
        if not (first := self.reader.read(1)):
            return None
        length = 0
        for shift in (0, 7, 14, 21):
            (byte,) = self.reader.read(1)
            length |= (byte & 127) << shift
            if byte < 128:
                break
        return first[0], self.reader.read(length)

    def expect(self, first: int) -> bytes:
        found = self.read()
        assert found and found[0] == first, found
        return found[1]

    def ack(self, first: int, packet_id: int) -> None:
        self.send(packet(first, packet_id.to_bytes(2)))

    def expect_ack(self, first: int, packet_id: int) -> int:
        """Returns the reason code."""
        contents = self.expect(first)
        assert contents[:2] == packet_id.to_bytes(2), contents
        return contents[2] if contents[2:] else 0

    def subscribe(self, topic_filter: str, qos: int) -> Self:
        self.send(subscribe_packet(topic_filter, qos))
        suback = self.expect(SUBACK)
        assert suback[-1] == qos, suback
        return self

    def receive(self) -> Publish:
        """The next packet, which must be a PUBLISH with fewer than 128 bytes of properties."""
        found = self.read()
        assert found and found[0] & 0xF0 == PUBLISH, found
        first, contents = found
        qos, end = first >> 1 & 3, 2 + int.from_bytes(contents[:2])
        block = end + (2 if qos else 0)
        topic, payload = contents[2:end].decode(), contents[block + 1 + contents[block] :]
        return Publish(topic, payload, qos, int.from_bytes(contents[end:block]), bool(first & 8), bool(first & 1))

    def consume(self, count: int) -> Iterator[Publish]:
        """Receives messages of QoS 0 or 1, and acknowledges each one."""
        for _ in range(count):
            message = self.receive()
            if message.qos:
                self.ack(PUBACK, message.packet_id)
            yield message

    def ping(self) -> None:
        """Fails if another packet precedes the PINGRESP."""
        self.send(b"\xc0\0")
        self.expect(PINGRESP)

    def disconnect(self) -> None:
        """Returns when the broker has processed the DISCONNECT."""
        self.send(packet(DISCONNECT))
        while self.read():
            pass
        self.close()

    def close(self) -> None:
        self.reader.close()
        self.socket.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
