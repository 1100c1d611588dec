"""The AMQP messages and MQTT state that each release wrote open with the current binary."""

import tarfile
from pathlib import Path

import pytest

from support.brokers.servers import Broker
from support.clients.amqp import Amqp
from support.clients.mqtt import PUBREC, PUBREL, publish_packet

FIXTURES = sorted(Path(__file__).resolve().parents[1].glob("released/*/protocols.tar.gz"))


@pytest.fixture(scope="module", params=FIXTURES, ids=lambda path: path.parent.name)
def recorded(request, tmp_path_factory):
    folder = tmp_path_factory.mktemp("recorded")
    with tarfile.open(request.param) as archive:
        archive.extractall(folder / "data", filter="data")
    with Broker(folder) as broker:
        yield broker


def test_amqp_messages(recorded):
    with Amqp(recorded.amqp_url) as amqp:
        received = amqp.receiver("orders").drain()
        assert [one.body for one in received] == ["text", {"item": 7}, b"large " * 200_000]
        assert {(one.message.subject, one.message.properties["count"]) for one in received} == {("order", 3)}


def test_retained_message_and_shared_subscription(recorded, paho):
    member = paho("member", clean=False).connect(recorded.mqtt)
    assert member.texts(1) == ["job"]
    member.subscribe("state")
    message = member.receive()
    assert (message.payload, message.retain, message.properties.UserProperty) == (b"on", True, [("room", "hall")])


def test_handshakes_and_wills(recorded, paho, raw_mqtt):
    device = raw_mqtt(recorded.mqtt, "device", clean=False)
    assert device.session_present
    device.expect_ack(PUBREL, 1)
    again = device.receive()
    assert (again.payload, again.packet_id, again.dup) == (b"sent", 2, True)
    device.send(publish_packet("wills", b"received", 2, 7, flags=8))
    device.expect_ack(PUBREC, 7)
    # The delayed will is overdue, or a clean start brings it forward. The device's own may have fallen due.
    raw_mqtt(recorded.mqtt, "leaver")
    texts = paho("watcher", clean=False).connect(recorded.mqtt).drain_texts("wills")
    assert [text for text in texts if text != "gone"] == ["received", "left"]
