"""Every ordered pair of OpenWire, STOMP, AMQP and MQTT clients on one broker."""

import itertools
import json
import random
import time
import uuid

import paho.mqtt.client as paho
import proton
import pytest

from cluster_handle import free_ports
from support.clients.matrix_peers import PROTOCOLS, Note, Serialized, as_text, peers
from support.clients.stomp import Bare

PAIRS = list(itertools.product(PROTOCOLS, repeat=2))
TYPED = ("openwire", "amqp")
TEXT = "Grüße, 世界 😀"
VALUES = {
    "aBoolean": True,
    "aByte": proton.byte(-3),
    "aShort": proton.short(300),
    "anInt": proton.int32(70_000),
    "aLong": 1 << 40,
    "aFloat": proton.float32(1.5),
    "aDouble": -0.25,
    # ActiveMQ's Java client garbles characters above U+FFFF in properties and maps, also in its own messages.
    "aString": "Grüße, 世界",
}
MAP = {**VALUES, "someBytes": b"\x00\xff"}
PLAIN_MAP = {**VALUES, "someBytes": "AP8="}
# More than two chunks, with characters across their boundaries.
LARGE_TEXT = "a😀€" * 150_000
LARGE_BYTES = random.Random(1).randbytes(1_300_000)

every_pair = pytest.mark.parametrize(("source", "target"), PAIRS)
typed_pairs = pytest.mark.parametrize(("source", "target"), list(itertools.product(TYPED, repeat=2)))


def with_types(values):
    return {name: (type(value), value) for name, value in values.items()}


@pytest.fixture
def connect(broker):
    with peers() as connect:
        yield lambda protocol, node=broker, **options: connect(protocol, node, **options)


@pytest.fixture
def topic(name):
    return f"/topic/matrix.{name}"


@pytest.fixture
def carry(connect, topic, source, target):
    """Sends a message from `source`, and returns it as `target` receives it."""
    producer, consumer = connect(source), connect(target)
    consumer.subscribe(topic)

    def carry(note, **fields):
        producer.send(topic, note, **fields)
        return consumer.receive()

    return carry


@every_pair
def test_text_bytes_properties_and_correlation_id(carry, source, target):
    for body in (TEXT, bytes(range(256))):
        note = carry(Note(body, VALUES, "order-7"))
        assert note.body == body
        assert note.correlation == (b"order-7" if target == "mqtt" else "order-7")
        is_typed = source in TYPED and target in TYPED
        expected = VALUES if is_typed else {name: as_text(value) for name, value in VALUES.items()}
        assert with_types({name: note.properties.get(name) for name in VALUES}) == with_types(expected)


@pytest.mark.parametrize("protocol", ["openwire", "stomp", "amqp"])
def test_blanks_beside_a_name_make_no_other_destination(connect, name, protocol):
    plain, padded = connect("stomp"), connect(protocol)
    plain.subscribe(f"/queue/{name}")
    for address in (f"/queue/{name} ", f"/queue/ {name}"):
        padded.send(address, Note(address))
        assert plain.receive().body == address
    padded.subscribe(f"/topic/ {name} ")
    plain.send(f"/topic/{name}", Note("news"))
    assert padded.receive().body == "news"


@every_pair
@pytest.mark.matrix
def test_large_bodies(carry):
    for body in (LARGE_TEXT, LARGE_BYTES):
        note = carry(Note(body, {"after": "the body"}))
        is_equal = note.body == body
        assert is_equal, f"{type(note.body)} of length {len(note.body)}"
        assert note.properties["after"] == "the body"


@pytest.mark.long
@pytest.mark.parametrize("source", PROTOCOLS)
def test_a_body_above_the_limit_of_a_stored_message(start_broker, connect, topic, source):
    # Proton sends no heartbeats while the test waits for another client.
    broker = start_broker(f'amqp = "tcp://127.0.0.1:{free_ports(1)[0]}?wireFormat.idleTimeout=0"')
    body = random.Random(2).randbytes(34 << 20)
    consumers = [connect(target, broker) for target in PROTOCOLS if target != "stomp"]
    for consumer in consumers:
        consumer.subscribe(topic)
    # stomp.py needs minutes to receive a frame of this size.
    with Bare(broker.stomp) as stomp, stomp.socket.makefile("rb") as stream:
        stomp.send(f"CONNECT\n\n\0SUBSCRIBE\ndestination:{topic}\nreceipt:1\n\n\0".encode())
        assert [stomp.frame().split()[0] for _ in range(2)] == [b"CONNECTED", b"RECEIPT"]
        connect(source, broker).send(topic, Note(body))
        for line in stream:
            if line == b"content-length:%d\n" % len(body):
                break
        received = [stream.read(1 + len(body))[1:]] + [consumer.receive().body for consumer in consumers]
    assert [one == body for one in received] == [True] * 4


@every_pair
@pytest.mark.matrix
def test_request_and_reply(connect, topic, source, target):
    requester, responder = connect(source), connect(target)
    responder.subscribe(topic)
    requester.expect_replies()
    correlations = {"amqp": ["text", uuid.uuid4(), proton.ulong(7), b"abc", b"\xff"], "mqtt": [b"text", b"\x00\xff"]}
    for correlation in correlations.get(source, ["text"]):
        requester.send(topic, Note("ping", correlation=correlation))
        responder.reply(responder.receive(), "pong")
        reply = requester.receive()
        assert (reply.body, reply.correlation) == ("pong", correlation)


@pytest.mark.parametrize("target", ["openwire", "stomp"])
def test_a_reply_is_correlated_by_an_amqp_message_id(connect, topic, target):
    requester, responder = connect("amqp"), connect(target)
    responder.subscribe(topic)
    requester.expect_replies()
    for message_id in ("request-1", "ID:request-2", uuid.uuid4(), proton.ulong(7), b"\xff"):
        requester.send(topic, Note("ping"), id=message_id)
        responder.reply(responder.receive(), "pong")
        assert requester.receive().correlation == message_id


@typed_pairs
def test_maps_and_streams_keep_their_types(carry):
    assert with_types(carry(Note(MAP)).body) == with_types(MAP)
    stream = carry(Note(list(MAP.values()))).body
    assert with_types(dict(zip(MAP, stream, strict=True))) == with_types(MAP)
    large = {f"key{number}": "x" * 1000 for number in range(700)}
    is_equal = carry(Note(large)).body == large
    assert is_equal


@pytest.mark.parametrize("source", ["amqp", "openwire"])
@pytest.mark.parametrize("target", ["stomp", "mqtt"])
def test_maps_and_streams_become_json(carry):
    large = {f"key{number}": "x" * 1000 for number in range(700)}
    for body, expected in ((MAP, PLAIN_MAP), ([1, "a"], [1, "a"]), (large, large)):
        is_equal = json.loads(carry(Note(body)).body) == expected
        assert is_equal, expected.keys()


def test_stomp_transformations_apply_to_amqp_maps(connect, topic):
    stomp, amqp = connect("stomp"), connect("amqp")
    stomp.subscribe(topic, transformation="jms-map-json")
    amqp.send(topic, Note({"color": "red"}))
    transformed = stomp.receive().body
    assert json.loads(transformed) == {"map": {"entry": {"string": ["color", "red"]}}}
    amqp.subscribe(topic)
    stomp.send(topic, Note(transformed, {"transformation": "jms-map-json"}))
    assert amqp.receive().body == {"color": "red"}


@pytest.mark.parametrize("target", ["amqp", "mqtt"])
def test_compressed_jms_bodies_are_inflated(connect, topic, target):
    producer, consumer = connect("openwire", options="?jms.useCompression=true"), connect(target)
    consumer.subscribe(topic)
    for body in (TEXT, b"\x00\xff", LARGE_TEXT, LARGE_BYTES, {"a": "b"}):
        producer.send(topic, Note(body))
        is_equal = consumer.receive().body == ('{"a":"b"}' if (body, target) == ({"a": "b"}, "mqtt") else body)
        assert is_equal, type(body)


def test_an_object_message_passes_through_an_amqp_client(connect, topic):
    jms, amqp = connect("openwire"), connect("amqp")
    amqp.subscribe(topic)
    jms.subscribe(f"{topic}.back")
    jms.send(topic, Note(Serialized("inside")))
    note = amqp.receive()
    assert note.native.content_type == "application/x-java-serialized-object"
    amqp.send(f"{topic}.back", Note(note.body), content_type=note.native.content_type)
    body = jms.receive().body
    assert (type(body), body) == (Serialized, "inside")


@pytest.mark.parametrize(("source", "target"), [("amqp", "openwire")])
def test_amqp_fields_are_jms_header_fields(carry):
    expiry = int(time.time()) + 3600
    fields = {"subject": "order", "priority": 7, "group_id": "g", "group_sequence": 2, "expiry_time": expiry}
    note = carry(Note(b'{"a":1}', {"unsigned": proton.uint(5)}), id="a", content_type="application/json", **fields)
    assert note.body == '{"a":1}'
    expected = {"id": "ID:AMQP_NO_PREFIX:a", "type": "order", "priority": 7, "expiration": expiry * 1000, "mode": 2}
    assert expected.items() <= note.native.items()
    assert with_types(note.properties)["unsigned"] == (proton.int32, 5)
    assert carry(Note(42), durable=False).body == "42"


@pytest.mark.parametrize(("source", "target"), [("amqp", "openwire"), ("amqp", "amqp")])
def test_a_repeated_amqp_id_loses_no_message(carry, target):
    first, second = (carry(Note("same"), id="1") for _ in range(2))
    if target == "amqp":
        assert first.native.id == second.native.id == "1"
    else:
        assert first.native["id"] == second.properties["original-message-id"] != second.native["id"]


@pytest.mark.parametrize(("source", "target"), [("mqtt", "openwire")])
def test_the_mqtt_qos_is_a_property_and_the_delivery_mode(carry):
    for qos, mode in ((0, 1), (1, 2), (2, 2)):
        note = carry(Note(b"21.5"), qos=qos)
        assert (note.properties["ActiveMQ.MQTT.QoS"], note.native["mode"]) == (qos, mode)


@pytest.mark.parametrize("source", PROTOCOLS)
def test_an_mqtt_3_client_gets_the_payload(connect, topic, source):
    consumer = connect("mqtt", version=paho.MQTTv311)
    consumer.subscribe(topic)
    connect(source).send(topic, Note(TEXT, VALUES))
    note = consumer.receive()
    assert (note.native.topic, note.body) == (topic.removeprefix("/topic/").replace(".", "/"), TEXT.encode())


@pytest.mark.parametrize(("source", "target"), [pair for pair in PAIRS if pair[1] != "mqtt"])
@pytest.mark.matrix
def test_selectors(connect, topic, source, target):
    producer, consumer = connect(source), connect(target)
    size = "size > 5" if source in TYPED else "size = '7'"
    consumer.subscribe(topic, f"color = 'red' AND {size} AND JMSCorrelationID = 'wanted'")
    for color, size, correlation in (("blue", 7, "wanted"), ("red", 3, "wanted"), ("red", 7, "other")):
        producer.send(topic, Note("filtered out", {"color": color, "size": size}, correlation))
    producer.send(topic, Note("selected", {"color": "red", "size": 7}, "wanted"))
    assert consumer.receive().body == "selected"
