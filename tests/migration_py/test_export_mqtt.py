"""`export` and `import` of MQTT sessions, shared subscriptions and retained messages."""

import random
from pathlib import Path

import pytest

from support.brokers.servers import Broker
from support.clients.mqtt import PUBCOMP, PUBREC, PUBREL, Client, Raw, publish_packet

# What the first test exports.
FIXTURE = Path(__file__).with_name("export-v2.rmq")
LARGE = random.Random(1).randbytes(1_200_000)
RULES = """
[[permission]]
topic = ">"
read = ["devices"]
write = ["devices"]
admin = ["devices"]
"""


@pytest.fixture
def source(tmp_path):
    with Broker(tmp_path / "source") as broker:
        yield broker


@pytest.fixture
def target(tmp_path):
    with Broker(tmp_path / "target") as broker:
        yield broker


@pytest.fixture
def file(tmp_path):
    return tmp_path / "mqtt.rmq"


def counts(node, *arguments):
    summary = node.command_json(*arguments)
    return {one["client_id"] or one["name"] or one["kind"]: one["messages"] for one in summary["targets"]}


def move(source, target, file):
    """The restart shows that the import is stored."""
    exported = counts(source, "export", "--output", file)
    assert counts(target, "import", file) == exported
    assert not any(counts(target, "import", file).values())
    target.kill()
    target.start()
    return exported


def fill(broker):
    with Client("display", clean=False).connect(broker.mqtt) as client:
        client.subscribe("rooms/+", qos=2, identifier=7)
    with Client("worker", clean=False).connect(broker.mqtt) as client:
        client.subscribe("$share/crew/jobs/#")
    with Client().connect(broker.mqtt) as client:
        client.publish("rooms/hall", "19", qos=1, ContentType="text/plain")
        client.publish("rooms/attic", "25", qos=2)
        client.publish("jobs/paint", "blue")
        client.publish("state/door", "open", retain=True)


def assert_filled(broker):
    with Client("display", clean=False).connect(broker.mqtt) as client:
        assert client.session_present
        hall, attic = client.drain("rooms/new")
        assert (hall.topic, hall.payload, hall.qos) == ("rooms/hall", b"19", 1)
        assert (attic.topic, attic.payload, attic.qos) == ("rooms/attic", b"25", 2)
        assert hall.properties.ContentType == "text/plain"
        client.publish("rooms/new", "20")
        assert client.receive().properties.SubscriptionIdentifier == [7]
    with Client("worker", clean=False).connect(broker.mqtt) as client:
        assert client.drain_texts("jobs/new") == ["blue"]
        client.subscribe("state/#")
        assert [(one.payload, one.retain) for one in client.drain("state/new")] == [(b"open", True)]


def test_sessions_shared_subscriptions_and_retained_messages_move(source, target, file):
    fill(source)
    with Client("transient").connect(source.mqtt) as client:
        client.subscribe("other")
        assert move(source, target, file) == {"display": 2, "worker": 0, "crew/jobs.>": 1, "retained": 1}
    assert_filled(target)


def test_the_fixture_of_format_2_is_imported(target):
    counts(target, "import", FIXTURE)
    assert_filled(target)


def test_a_backup_is_exported_with_its_mqtt_state(source, target, file, tmp_path):
    fill(source)
    assert source.command("backup", tmp_path / "backup").returncode == 0
    counts(source, "export", "--from-backup", tmp_path / "backup", "--output", file)
    counts(target, "import", file)
    assert_filled(target)


def test_topics_select_and_a_file_without_mqtt_has_format_1(source, file):
    fill(source)
    for argument, expected, version in [
        ("/topic/rooms.>", {"display": 2}, 2),
        ("/topic/jobs.>", {"worker": 0, "crew/jobs.>": 1}, 2),
        ("/topic/state.door", {"retained": 1}, 2),
        ("--no-mqtt", {}, 1),
    ]:
        assert counts(source, "export", argument, "--force", "--output", file) == expected
        assert file.read_bytes()[8:12] == version.to_bytes(4)
    assert "matches no" in source.command("export", "/topic/other", "--force", "--output", file).stderr


def test_unfinished_qos_2_handshakes_continue(source, target, file):
    with Raw(source.mqtt, "device", clean=False).subscribe("in", 2) as device, Client().connect(source.mqtt) as peer:
        peer.publish("in", "released", 2)
        peer.publish("in", "unanswered", 2)
        released, unanswered = device.receive(), device.receive()
        device.ack(PUBREC, released.packet_id)
        device.expect_ack(PUBREL, released.packet_id)
        device.send(publish_packet("out", b"once", 2, 9))
        device.expect_ack(PUBREC, 9)
        device.disconnect()
    move(source, target, file)
    with Raw(target.mqtt, "device", clean=False) as device, Client().connect(target.mqtt) as peer:
        device.expect_ack(PUBREL, released.packet_id)
        again = device.receive()
        assert (again.payload, again.packet_id, again.dup) == (b"unanswered", unanswered.packet_id, True)
        peer.subscribe("out")
        device.send(publish_packet("out", b"once", 2, 9, flags=8))
        device.expect_ack(PUBREC, 9)
        assert peer.drain_texts("out") == []
        # The next message gets the same packet id, so it has to wait.
        peer.publish("in", "next", 2)
        device.ack(PUBREC, again.packet_id)
        device.expect_ack(PUBREL, again.packet_id)
        device.ack(PUBCOMP, again.packet_id)
        assert device.receive().payload == b"next"


@pytest.mark.long
def test_retained_messages_span_pages_and_replace_none(source, target, file):
    expected = {f"many/{number}": b"%d" % number for number in range(1_100)}
    with Raw(source.mqtt, "filler") as filler:
        filler.send(*(publish_packet(topic, body, flags=1) for topic, body in expected.items()))
        filler.send(publish_packet("many/large", LARGE, 2, flags=1))
        filler.expect_ack(PUBREC, 1)
    with Client().connect(target.mqtt) as client:
        client.publish("many/5", "newer", retain=True)
    assert counts(source, "export", "--output", file) == {"retained": 1_101}
    assert counts(target, "import", file, "/topic/many.9") == {"retained": 1}
    counts(target, "import", file)
    target.kill()
    expected |= {"many/5": b"newer", "many/large": LARGE}
    with Client().connect(target.start().mqtt) as client:
        client.subscribe("many/#")
        assert {one.topic: one.payload for one in (client.receive() for _ in expected)} == expected


def test_a_connected_session_gets_the_backlog_unless_it_is_transient(target):
    with Raw(target.mqtt, "display") as transient:
        assert "is not persistent" in target.command("import", FIXTURE).stderr
        transient.disconnect()
    with Client("display", clean=False).connect(target.mqtt) as client:
        counts(target, "import", FIXTURE)
        assert client.texts(2) == ["19", "25"]


def test_a_session_keeps_its_owner(tmp_path, file):
    users = {"ann:devices": "secret", "bob:devices": "secret"}
    settings = 'security_token = "0123456789abcdef0123456789abcdef"' + RULES
    with Broker(tmp_path / "source", settings, users) as source, Broker(tmp_path / "target", settings, users) as target:
        for broker, client_id, user in [(source, "a", "ann"), (source, "b", "ann"), (target, "b", "bob")]:
            Client(client_id, clean=False).login(user).connect(broker.mqtt).disconnect()
        counts(source, "export", "--output", file)
        assert 'session "b" exists' in target.command("import", file).stderr
        with Client("a", clean=False).login("bob") as other:
            assert other.try_connect(target.mqtt) == 0x87
        with Client("a", clean=False).login("ann").connect(target.mqtt) as owner:
            assert owner.session_present
