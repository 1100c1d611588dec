"""A consumer gets all of a converted body, or the message is dead-lettered."""

import random
import tomllib
from contextlib import closing

import pytest
from proton.reactor import AtLeastOnce, AtMostOnce, Copy

from support.brokers.nodes import replicamq, until
from support.brokers.servers import Broker
from support.clients.amqp import Amqp
from support.clients.matrix_peers import Note, Serialized, peers
from support.clients.stomp import Client

LIMIT = 100_000
COMPRESSED = "?jms.useCompression=true"
# These are converted at once, on another thread, and after their chunks have been read.
TOO_LARGE = ["x" * (LIMIT + 1), b"x" * (2 << 20), random.Random(1).randbytes(600_000)]
FITTING = ["x" * LIMIT, "last"]


@pytest.fixture(scope="module")
def limited(tmp_path_factory):
    with Broker(tmp_path_factory.mktemp("limited"), f"inflated_bytes_max = {LIMIT}") as started:
        yield started


@pytest.fixture
def connect():
    with peers() as connect:
        yield connect


@pytest.fixture
def jms(limited, connect):
    return connect("openwire", limited, options=COMPRESSED)


def send_mixed(jms, address, name):
    for body in (FITTING[0], *TOO_LARGE, FITTING[1]):
        jms.send(address, Note(body, {"test": name}))


def assert_dead_lettered(broker, jms, name):
    jms.subscribe("/queue/ActiveMQ.DLQ", f"test = '{name}'")
    letters = [jms.receive() for _ in TOO_LARGE]
    assert [letter.body == body for letter, body in zip(letters, TOO_LARGE, strict=True)] == [True] * 3
    assert all("raise inflated_bytes_max" in letter.properties["dlqDeliveryFailureCause"] for letter in letters)
    until("it is logged", lambda: any(name in it and "cannot be converted" in it for it in broker.log().splitlines()))


@pytest.mark.parametrize(
    "make",
    [
        pytest.param(lambda: b"0123456789abcdef" * (34 << 16), id="bytes"),
        pytest.param(lambda: "0123456789abcde\u00e9" * (34 << 16), id="text", marks=pytest.mark.long),
        pytest.param(lambda: random.Random(1).randbytes(34 << 20), id="random", marks=pytest.mark.long),
    ],
)
def test_a_compressed_body_of_34_mib_arrives_whole(broker, connect, raw_mqtt, name, make):
    body = make()
    encoded = body if isinstance(body, bytes) else body.encode()
    device = raw_mqtt(broker.mqtt, name).subscribe(name, 1)
    composite = f"/queue/{name}.stomp,queue://{name}.amqp,queue://{name}.rest,topic://{name}"
    connect("openwire", broker, options=COMPRESSED).send(composite, Note(body))
    is_whole = {"mqtt": next(device.consume(1)).payload == encoded}
    for protocol in ("stomp", "amqp"):
        consumer = connect(protocol, broker)
        consumer.subscribe(f"/queue/{name}.{protocol}")
        is_whole[protocol] = consumer.receive().body == body
    is_whole["rest"] = broker.get(f"/api/message/{name}.rest?type=queue").body == encoded
    assert is_whole == dict.fromkeys(is_whole, True)


@pytest.mark.parametrize("prefetch", ["1", "100"])
@pytest.mark.parametrize(("version", "ack"), [("1.2", "auto"), ("1.2", "client"), ("1.1", "client")])
def test_no_stomp_acknowledgement_consumes_them(limited, jms, name, version, ack, prefetch):
    send_mixed(jms, f"/queue/{name}", name)
    with closing(Client(limited.stomp, version)) as client:
        client.subscribe(f"/queue/{name}", ack, prefetch_count=prefetch)
        for text in FITTING:
            frame = client.take_next()
            assert frame.body.decode() == text
            if ack != "auto":
                client.ack(frame)
    assert_dead_lettered(limited, jms, name)


@pytest.mark.long
@pytest.mark.parametrize("mode", [AtLeastOnce, AtMostOnce])
@pytest.mark.parametrize("drains", [False, True])
def test_they_use_no_amqp_credit(limited, jms, name, mode, drains):
    send_mixed(jms, f"/queue/{name}", name)
    with Amqp(limited.amqp_url) as client:
        inbox = client.receiver(name, mode())
        received = inbox.drain(2) if drains else inbox.take(1) + inbox.take(1)
        assert [one.body for one in received] == FITTING
    assert_dead_lettered(limited, jms, name)


@pytest.mark.parametrize(("prefix", "qos"), [("", 1), ("", 2), ("$share/workers/", 1)])
def test_a_persistent_mqtt_session_skips_them(limited, jms, paho, name, prefix, qos):
    device = paho(name, clean=False).connect(limited.mqtt, ReceiveMaximum=1)
    device.subscribe(prefix + name, qos)
    send_mixed(jms, f"/topic/{name}", name)
    assert device.texts(2) == FITTING
    assert_dead_lettered(limited, jms, name)


def test_the_copies_of_a_clean_mqtt_session_count_as_discarded(limited, jms, paho, name):
    device = paho().connect(limited.mqtt)
    device.subscribe(name, 0)
    send_mixed(jms, f"/topic/{name}", name)
    assert device.texts(2) == FITTING
    until("they are counted", lambda: "rejected by a consumer, and not dead-lettered" in limited.log())


def test_rest_skips_them(limited, jms, name):
    send_mixed(jms, f"/queue/{name}", name)
    assert [limited.get(f"/api/message/{name}?type=queue").body.decode() for _ in FITTING] == FITTING
    assert_dead_lettered(limited, jms, name)


def test_browsers_and_the_receive_command_leave_the_message(limited, jms, name):
    jms.send(f"/queue/{name}", Note(TOO_LARGE[0]))
    with closing(Client(limited.stomp)) as stomp, Amqp(limited.amqp_url) as amqp:
        stomp.subscribe(f"/queue/{name}", browser="true")
        assert "inflated_bytes_max" in stomp.take(2)[0].headers["transformation-error"]
        assert "transformation-error" in amqp.receiver(name, Copy()).take()[0].message.properties
    received = limited.command("receive", f"/queue/{name}", "--count", "1")
    assert received.returncode == 1 and "inflated_bytes_max" in received.stderr
    jms.subscribe(f"/queue/{name}")
    assert jms.receive().body == TOO_LARGE[0]


def test_an_object_that_cannot_be_transformed_is_dead_lettered(limited, connect, name):
    serialized = b"\xac\xed\0\x05sr\0\x01A"
    amqp, stomp = connect("amqp", limited), connect("stomp", limited)
    amqp.send(f"/queue/{name}", Note(serialized, {"test": name}), content_type="application/x-java-serialized-object")
    amqp.send(f"/queue/{name}", Note("last"))
    stomp.subscribe(f"/queue/{name}", transformation="jms-object-json")
    assert stomp.receive().body == "last"
    amqp.subscribe("/queue/ActiveMQ.DLQ", f"test = '{name}'")
    assert amqp.receive().body == serialized


@pytest.mark.parametrize("options", ["", COMPRESSED])
def test_an_object_reaches_stomp_serialized(broker, connect, name, options):
    jms, stomp = connect("openwire", broker, options=options), connect("stomp", broker)
    stomp.subscribe(f"/queue/{name}")
    for text in ("small", random.Random(1).randbytes(700_000).hex()):
        jms.send(f"/queue/{name}", Note(Serialized(text)))
        body = stomp.receive().body
        # The Java client ends the stream with a reset marker.
        assert (body[:2], body.endswith(text.encode() + b"\x79")) == (b"\xac\xed", True)


def test_a_low_limit_does_not_apply_to_an_uncompressed_map(limited, connect, name):
    connect("openwire", limited).send(f"/queue/{name}", Note({"a": "x" * 600_000}))
    stomp = connect("stomp", limited)
    stomp.subscribe(f"/queue/{name}", transformation="jms-map-json")
    assert stomp.receive().body.count("x") == 600_000


@pytest.mark.parametrize(("value", "limit"), [(2 << 20, "2MiB"), (2**31 - 1, "512MiB"), (1, "1KiB"), (-1, "100MiB")])
def test_activemq_xml_sets_the_limit(tmp_path, value, limit):
    path = tmp_path / "activemq.xml"
    path.write_text(
        '<beans xmlns="http://www.springframework.org/schema/beans">'
        f'<broker xmlns="http://activemq.apache.org/schema/core" maxInflatedDataSize="{value}"/></beans>'
    )
    checked = replicamq("serve", "--config", path, "--check-config")
    assert checked.returncode == 0, checked.stderr
    assert tomllib.loads(checked.stdout).get("inflated_bytes_max") == limit
