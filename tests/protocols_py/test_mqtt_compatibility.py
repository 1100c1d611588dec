"""MQTT with `compatibility = "activemq"`, and the answers to unexpected packets in both modes."""

import json

import pytest

from support.brokers.nodes import until
from support.brokers.servers import Broker
from support.clients.mqtt import (
    CONNACK,
    PUBACK,
    PUBCOMP,
    PUBREC,
    PUBREL,
    V3_1,
    V3_1_1,
    V5,
    VERSIONS,
    packet,
    publish_packet,
    string,
    subscribe_packet,
)

COMPATIBLE = 'compatibility = "activemq"\n'
RULES = """
monitor_groups = ["admins"]

[[permission]]
topic = ">"
read = ["admins"]
write = ["admins"]
admin = ["admins"]

[[permission]]
topic = "data.>"
write = ["devices"]
admin = ["devices"]
"""
USERS = {"root:admins": "secret", "device:devices": "secret"}


@pytest.fixture(scope="module")
def guarded(tmp_path_factory):
    with Broker(tmp_path_factory.mktemp("guarded"), COMPATIBLE + RULES, USERS) as broker:
        yield broker


@pytest.fixture(scope="module")
def compatible(tmp_path_factory):
    with Broker(tmp_path_factory.mktemp("compatible"), COMPATIBLE + 'mqtt_retained_bytes_max = "1MiB"') as broker:
        yield broker


def refused(broker):
    status = broker.command("status", "--json", "--user", "root", "--password", "secret")
    assert status.returncode == 0, status.stderr
    return json.loads(status.stdout)["discarded"]["refused"]


def connect_3(client, client_id, flags=2, protocol=b"\0\4MQTT\4", tail=b""):
    client.send(packet(0x10, protocol, bytes([flags, 0, 0]), string(client_id), tail))
    return client.expect(CONNACK)[1]


@pytest.mark.parametrize(("version", "qos", "code"), [(V3_1, 1, 0), (V3_1_1, 1, 0), (V3_1_1, 2, 0), (V5, 1, 0x87)])
def test_a_denied_publication_is_dropped(guarded, paho, name, version, qos, code):
    root, before = paho().login("root").connect(guarded.mqtt), refused(guarded)
    root.subscribe(f"+/{name}")
    device = paho(name, version, clean=False).login("device").connect(guarded.mqtt)
    for payload in ("denied", bytes(1 << 20)):
        assert device.publish(f"other/{name}", payload, qos, retain=True) == code
    device.publish(f"data/{name}", "reading", qos)
    root.subscribe(f"other/{name}")
    assert root.drain_texts(f"data/{name}") == ["reading"]
    until("both are counted", lambda: refused(guarded) == before + 2)
    until("a denial is logged", lambda: "topic://other." in guarded.log())


@pytest.mark.parametrize("version", VERSIONS)
def test_a_denied_will_is_dropped(guarded, paho, name, version):
    root, before = paho().login("root").connect(guarded.mqtt), refused(guarded)
    root.subscribe(name)
    paho(name, version).login("device").will(name, "gone", retain=True).connect(guarded.mqtt).drop()
    until("the will is counted", lambda: refused(guarded) == before + 1)
    root.subscribe(name)
    assert root.drain(name) == []


def test_a_denied_will_is_dropped_after_a_restart(start_broker, paho):
    broker = start_broker(COMPATIBLE + RULES, USERS)
    paho("device").login("device").will("other", "gone", retain=True).connect(broker.mqtt, keepalive=0)
    until("the denial is logged", lambda: "topic://other" in broker.log())
    broker.kill()
    broker.start()
    until("the will is counted", lambda: refused(broker) == 1)
    root = paho().login("root").connect(broker.mqtt)
    root.subscribe("other")
    assert root.drain("other") == []


def test_a_wrong_login_and_the_session_of_another_user_are_refused(guarded, paho, name):
    assert paho(name, V3_1_1).login("device", "wrong").try_connect(guarded.mqtt) == 0x86
    paho(name, clean=False).login("root").connect(guarded.mqtt).disconnect()
    assert paho(name, V3_1_1).login("device").will(name, "gone").try_connect(guarded.mqtt) == 0x87


def test_a_publication_above_a_limit_is_not_acknowledged(compatible, raw_mqtt, name):
    device, replies = raw_mqtt(compatible.mqtt), []
    assert connect_3(device, name) == 0
    while None not in replies:
        assert len(replies) <= 3
        device.send(packet(0x33, string(f"{name}/{len(replies)}"), b"\0\1", bytes(400_000)))
        replies.append(device.read())
    assert replies[0] == (PUBACK, b"\0\1")


def test_mqtt_3_1_may_have_no_client_id_in_a_clean_session(compatible, broker, raw_mqtt):
    for server, flags, code in ((compatible, 2, 0), (compatible, 0, 2), (broker, 2, 2)):
        assert connect_3(raw_mqtt(server.mqtt), "", flags, b"\0\6MQIsdp\3") == code


@pytest.mark.parametrize("text", ["a/#/b", "", "a+"])
def test_a_malformed_filter_closes_mqtt_3(compatible, raw_mqtt, name, text):
    for request in (packet(0x82, b"\0\1", string(text), b"\0"), packet(0xA2, b"\0\1", string(text))):
        device = raw_mqtt(compatible.mqtt)
        assert connect_3(device, name) == 0
        device.send(request)
        assert device.read() is None
    device = raw_mqtt(compatible.mqtt, name)
    device.send(subscribe_packet(text, 0))
    assert device.read()[1][-1] == 0x8F


def test_an_unknown_pubrec_gets_pubrel(broker, raw_mqtt, name):
    raw_mqtt(broker.mqtt, name, clean=False).subscribe(name, 2).disconnect()
    old, new = raw_mqtt(broker.mqtt), raw_mqtt(broker.mqtt, name, clean=False)
    assert connect_3(old, "") == 0
    for device, code in ((old, 0), (new, 0x92)):
        device.ack(PUBREC, 1)
        assert device.expect_ack(PUBREL, 1) == code
    old.send(packet(0x34, string(name), b"\0\1x"))
    assert new.receive().packet_id == 1
    new.ack(PUBCOMP, 1)
    new.ack(PUBREC, 1)
    assert new.expect_ack(PUBREL, 1) == 0


def test_an_early_pubrec_does_not_release_a_pending_redelivery(broker, paho, raw_mqtt, name):
    device, publisher = raw_mqtt(broker.mqtt, name, clean=False).subscribe(name, 2), paho().connect(broker.mqtt)
    for qos in (1, 2):
        publisher.publish(name, "x", qos)
    first, second = device.receive().packet_id, device.receive().packet_id
    device.disconnect()
    # A receive maximum of 1 holds back the second message.
    device = raw_mqtt(broker.mqtt, name, clean=False, block=b"\x21\0\1")
    assert device.receive().packet_id == first
    device.ack(PUBREC, second)
    device.ack(PUBREC, 99)
    device.ping()
    device.ack(PUBACK, first)
    assert device.expect_ack(PUBREL, 99) == 0x92
    assert device.receive().packet_id == second
    device.ack(PUBREC, second)
    assert device.expect_ack(PUBREL, second) == 0


def test_a_first_packet_other_than_connect_gets_no_answer(broker, raw_mqtt):
    for first in (b"\xc0\0", b"\xe0\0", b"\x62\2\0\1", publish_packet("a", b"x"), subscribe_packet("a", 0)):
        device = raw_mqtt(broker.mqtt)
        device.send(first)
        assert device.read() is None


def test_an_expired_qos_1_message_is_repeated_only_if_it_was_sent(compatible, paho, raw_mqtt, name):
    address = compatible.mqtt
    device, publisher = raw_mqtt(address, name, clean=False).subscribe(name, 1), paho().connect(address)
    publisher.publish(name, "sent", MessageExpiryInterval=3)
    device.receive()
    device.disconnect()
    publisher.publish(name, "unsent", MessageExpiryInterval=1)
    publisher.subscribe(f"{name}/timer")
    paho(f"{name}-timer", clean=False).will(f"{name}/timer", "", WillDelayInterval=4).connect(address).drop()
    publisher.receive()
    messages = paho(name, clean=False).connect(address).drain(name)
    assert [(message.payload, message.dup) for message in messages] == [(b"sent", True)]


def test_the_longest_credentials_are_read(compatible, guarded, raw_mqtt, name):
    for server, code in ((compatible, 0), (guarded, 4)):
        assert connect_3(raw_mqtt(server.mqtt), name, 0xC2, tail=string("x" * 65_535) * 2) == code
