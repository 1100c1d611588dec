"""AMQP and MQTT messages in dead letter queues, the scheduler, bridges, the SQL store and the HTTP interfaces."""

import base64
import html
import itertools
import json
import random
import re
import time
from contextlib import closing

import proton
import pytest

from database_server import is_installed
from support.brokers.nodes import until
from support.brokers.servers import Broker
from support.clients.matrix_peers import PROTOCOLS, Note, Stomp, peers
from support.lacking import not_tested
from support.networks.network import Apache, static, table
from support.services.databases import Server

LARGE_TEXT = "a😀€" * 150_000
PROBES = itertools.count(1)


def section(code, value):
    """`value` is encoded already."""
    return bytes([0, 0x53, code]) + value


def long_form(code, data):
    return bytes([code]) + len(data).to_bytes(4) + data


def unusual_messages(address):
    """Bare messages and footers in encodings that no library would choose, so that re-encoding them shows."""
    fields = long_form(0xB1, b"id-1") + b"\x40" + long_form(0xB1, address.encode()) + b"\x40\x40"
    head = section(0x73, long_form(0xD0, (5).to_bytes(4) + fields))
    head += section(0x74, long_form(0xD1, (2).to_bytes(4) + long_form(0xB1, b"n") + b"\x80" + (1).to_bytes(8)))
    footer = section(0x78, b"\xc1\x07\x02\xa3\x03x-h\x41")
    large = random.Random(3).randbytes(1_200_000)
    bodies = [
        b"\x00\xa3\x11amqp:amqp-value:*" + long_form(0xB1, "😀".encode()),
        section(0x75, b"\xa0\x01a") + section(0x75, b"\xa0\x01b"),
        section(0x77, b"\xc1\x05\x02\x54\x01\x54\x02"),
        section(0x77, long_form(0xB1, LARGE_TEXT.encode())),
        section(0x76, long_form(0xD0, (1).to_bytes(4) + long_form(0xB0, large))),
    ]
    return [head + body + footer for body in bodies]


DURABLE = section(0x70, b"\xc0\x02\x01\x41")


@pytest.fixture
def connect():
    with peers() as connect:
        yield connect


@pytest.fixture
def queue(name):
    return f"/queue/{name}"


@pytest.fixture(scope="module")
def bridged(tmp_path_factory):
    """Two brokers with a duplex bridge."""
    with Broker(tmp_path_factory.mktemp("west"), 'broker_name = "west"') as west:
        dialing = 'broker_name = "east"\n' + table("network", uri=static(west.openwire), duplex=True)
        with Broker(tmp_path_factory.mktemp("east"), dialing) as east:
            yield east, west


def await_demand(near, far):
    """Demand travels in order, so a message for a new queue consumer at `far` shows that earlier demand has arrived."""
    probe = f"/queue/probe.{next(PROBES)}"
    with closing(Stomp(near)) as producer, closing(Stomp(far)) as consumer:
        consumer.subscribe(probe)
        producer.send(probe, Note("probe"))
        consumer.receive()


@pytest.mark.long
@pytest.mark.parametrize("source", PROTOCOLS)
def test_a_dead_letter_shows_its_cause_and_can_be_retried(broker, connect, queue, name, source):
    connect(source, broker).send(queue, Note("poison", {"test": name}, "c-1"))
    worker = connect("amqp", broker)
    worker.subscribe(queue)
    worker.receive(proton.Delivery.REJECTED)
    original, selector = worker.encoded, f"test = '{name}'"

    def letters():
        query = f"selector=test%3D%27{name}%27"
        return broker.get(f"/api/v1/queues/ActiveMQ.DLQ/messages?{query}").json().get("messages")

    (letter,) = until("the dead letter is stored", letters)
    assert (letter["original_destination"], letter["body"]["text"]) == (queue, "poison")
    retried = broker.request("POST", "/api/v1/queues/ActiveMQ.DLQ/retry", {"selector": selector})
    assert retried.status == 200, retried.text
    worker.receive(proton.Delivery.REJECTED)
    assert worker.encoded == original

    reader = connect("amqp", broker)
    reader.subscribe("/queue/ActiveMQ.DLQ", selector)
    note = reader.receive()
    added = {key.removeprefix("x-opt-"): value for key, value in note.native.annotations.items()}
    added = added if source == "amqp" else note.properties
    assert (note.body, note.correlation, added["original-destination"]) == ("poison", "c-1", queue)
    assert added["dlqDeliveryFailureCause"]


def test_the_bare_message_is_unchanged_in_a_dead_letter(broker, connect, queue):
    worker, reader = connect("amqp", broker), connect("amqp", broker)
    worker.subscribe(queue)
    reader.subscribe("/queue/ActiveMQ.DLQ", f"JMSDestination = 'queue://{queue.removeprefix('/queue/')}'")
    for bare in unusual_messages(queue):
        worker.send_encoded(DURABLE + bare)
        worker.receive(proton.Delivery.REJECTED)
        reader.receive()
        is_unchanged = worker.encoded.endswith(bare) and reader.encoded.endswith(bare)
        assert is_unchanged, bare[:100]


@pytest.mark.parametrize("target", ["amqp", "stomp"])
def test_an_annotation_schedules_a_message_once(broker, connect, queue, name, target):
    producer, consumer = connect("amqp", broker), connect(target, broker)
    hour = {proton.symbol("x-opt-delivery-time"): int(time.time() * 1000) + 3_600_000}
    producer.send(queue, Note("later"), annotations=hour)
    jobs = broker.get("/api/v1/scheduled").text
    assert name in jobs
    twice = {"x-opt-delivery-delay": 1, "x-opt-delivery-period": 1, "x-opt-delivery-repeat": 1}
    producer.send(queue, Note("soon"), annotations={proton.symbol(key): value for key, value in twice.items()})
    consumer.subscribe(queue)
    for note in (consumer.receive(), consumer.receive()):
        names = note.native.annotations if target == "amqp" else note.properties
        assert note.body == "soon"
        assert not [key for key in names if "delivery-" in key or key.startswith("AMQ_")]


def test_no_producer_can_forge_the_user_id(start_broker, connect):
    broker = start_broker("populate_jmsx_user_id = true", users={"alice": "secret"})
    amqp = connect("amqp", broker, user="alice", password="secret", allow_insecure_mechs=True)
    stomp = connect("stomp", broker, username="alice", passcode="secret")
    for peer in (amqp, stomp):
        peer.subscribe("/topic/t")
    for note, fields in ((Note("forged"), {"user_id": b"root"}), (Note("forged", {"JMSXUserID": "root"}), {})):
        with pytest.raises(proton.ProtonException, match="not the authenticated user"):
            amqp.send("/topic/t", note, **fields)
    amqp.send("/topic/t", Note("true"), user_id=b"alice", annotations={proton.symbol("x-opt-JMSXUserID"): "root"})
    assert amqp.receive().native.annotations == {"x-opt-JMSXUserID": "alice"}
    headers = stomp.receive().properties
    assert (headers["JMSXUserID"], "root" in headers.values()) == ("alice", False)
    stomp.send("/topic/t", Note("true"))
    assert amqp.receive().native.user_id == b"alice"


@pytest.mark.parametrize("direction", [1, -1])
def test_a_bridge_keeps_an_amqp_message_byte_for_byte(bridged, connect, queue, direction):
    producer, consumer = (connect("amqp", broker) for broker in bridged[::direction])
    consumer.subscribe(queue)
    for bare in unusual_messages(queue):
        producer.send_encoded(DURABLE + bare)
        note = consumer.receive()
        is_unchanged = consumer.encoded.endswith(bare)
        assert is_unchanged, bare[:100]
        assert note.native.durable


def test_a_bridge_keeps_the_qos_retain_flag_and_properties_of_mqtt(bridged, connect, name):
    east, west = bridged
    producer, consumer = connect("mqtt", east), connect("mqtt", west)
    consumer.subscribe(name)
    await_demand(east.stomp, west.stomp)
    fields = {"UserProperty": [("b", "1"), ("a", "2"), ("b", "3")], "ContentType": "x/y", "ResponseTopic": "r/1"}
    for qos in (0, 1, 2):
        producer.send(name, Note(b"\xff", correlation=b"\x00"), qos=qos, retain=qos == 2, **fields)
        note = consumer.receive()
        assert (note.body, note.correlation, note.native.qos) == (b"\xff", b"\x00", qos)
        assert {key: getattr(note.native.properties, key) for key in fields} == fields
    late = connect("mqtt", west)
    late.subscribe(name)
    assert late.receive().native.retain


@pytest.mark.parametrize("source", ["amqp", "mqtt"])
def test_a_request_crosses_a_bridge_to_a_jms_responder(bridged, connect, queue, source):
    east, west = bridged
    requester, responder = connect(source, east), connect("openwire", west)
    requester.expect_replies()
    responder.subscribe(queue)
    await_demand(west.stomp, east.stomp)
    requester.send(queue, Note(LARGE_TEXT, {"color": "red"}, b"\xff"))
    request = responder.receive()
    assert (request.body == LARGE_TEXT, request.properties["color"]) == (True, "red")
    responder.reply(request, "pong")
    assert requester.receive().correlation == b"\xff"


@pytest.mark.long
def test_activemq_gets_jms_messages_over_a_bridge(start_broker, connect, tmp_path, queue):
    apache = Apache(tmp_path / "apache", "apache")
    try:
        apache.start()
        apache.openwire = apache.addresses[0]
        broker = start_broker(table("network", uri=static(apache.openwire)))
        consumer = connect("openwire", apache)
        consumer.subscribe(queue)
        sent = [("amqp", body) for body in ("text", LARGE_TEXT, b"\xff", {"a": 1}, [1, "a"])]
        for source, body in [*sent, ("mqtt", "text"), ("mqtt", b"\xff")]:
            connect(source, broker).send(queue, Note(body, {"color": "red"}, "c-1"))
            note = consumer.receive()
            assert (note.body == body, note.properties["color"], note.correlation) == (True, "red", "c-1")
        consumer.close()
    finally:
        apache.stop()


@pytest.mark.long
def test_the_sql_store_shows_and_keeps_each_format(tmp_path):
    if not is_installed("postgres"):
        not_tested("postgres is missing: run make deps")
    with Server("postgres") as server:
        database = server.create_database()
        settings = "".join(f"{key} = {json.dumps(value)}\n" for key, value in database.settings().items())
        with Broker(tmp_path, settings) as broker:
            with peers() as connect_once:
                amqp = connect_once("amqp", broker)
                for bare in unusual_messages("orders"):
                    amqp.send_encoded(DURABLE + bare)
                amqp.send("/queue/urgent", Note("text"), id="order-x", priority=8)
                connect_once("mqtt", broker).send("/queue/readings", Note("21.5", {"unit": "C"}))
            assert database.depths() == {"queue://orders": 5, "queue://urgent": 1, "queue://readings": 1}
            columns = "SELECT MSGID_PROD, PRIORITY FROM ACTIVEMQ_MSGS WHERE CONTAINER = 'queue://urgent'"
            assert database.run(columns) == [["ID:AMQP_NO_PREFIX:order-x", "8"]]
            broker.stop()
            broker.start()
            with peers() as connect_once:
                amqp, stomp = connect_once("amqp", broker), connect_once("stomp", broker)
                amqp.subscribe("/queue/orders")
                for bare in unusual_messages("orders"):
                    amqp.receive()
                    is_unchanged = amqp.encoded.endswith(bare)
                    assert is_unchanged, bare[:100]
                stomp.subscribe("/queue/readings")
                note = stomp.receive()
                assert (note.body, note.properties["unit"]) == ("21.5", "C")


@pytest.mark.long
@pytest.mark.parametrize(
    ("source", "body", "kind"),
    [
        ("amqp", "<b>shown</b>", "text"),
        ("amqp", "<b>shown</b>" + LARGE_TEXT, "text"),
        ("amqp", {"key": "<b>shown</b>"}, "map"),
        ("amqp", ["<b>shown</b>"], "stream"),
        ("mqtt", "<b>shown</b>", "text"),
        ("mqtt", b"\xff\x00", "bytes"),
    ],
    ids=lambda value: value if value in ("amqp", "mqtt") else type(value).__name__,
)
def test_browsing_and_receiving_over_http(broker, connect, name, source, body, kind):
    connect(source, broker).send(f"/queue/{name}", Note(body, {"color": "<i>red</i>"}, "c-1"))
    (message,) = broker.get(f"/api/v1/queues/{name}/messages").json()["messages"]
    assert (message["body"]["kind"], message["correlation_id"]) == (kind, "c-1")
    link = re.search(r'href="(/admin/message\?[^"]*)"', broker.get(f"/admin/messages?name={name}").text)
    page = broker.get(html.unescape(link[1])).text
    assert "<i>red</i>" in html.unescape(page) and "<i>red" not in page and "<b>shown" not in page
    (mbean,) = broker.get(f"/api/jolokia/search/org.apache.activemq:destinationName={name},*").json()["value"]
    request = {"type": "exec", "mbean": mbean, "operation": "browse()"}
    (browsed,) = broker.request("POST", "/api/jolokia", request).json()["value"]
    assert browsed["StringProperties"]["color"] == "<i>red</i>"
    received = broker.get(f"/api/message/{name}?type=queue&oneShot=true")
    assert received.headers["color"] == "<i>red</i>"
    if kind == "bytes":
        assert base64.b64decode(message["body"]["data"]) == received.body == body
    else:
        assert all("shown" in text for text in (json.dumps(message["body"]), page))
    if kind == "text":
        assert (received.text == body, browsed["Text"][:12]) == (True, "<b>shown</b>")
