"""Logins and permission rules for MQTT clients."""

import pytest

from support.brokers.servers import Broker
from support.clients.mqtt import V3_1_1, V5, VERSIONS

RULES = """
certificate_login = true

[[permission]]
topic = ">"
read = ["admins"]
write = ["admins"]
admin = ["admins"]

[[permission]]
topic = "open.>"
read = ["*"]
write = ["*"]
admin = ["*"]

[[permission]]
topic = "news.>"
read = ["*"]
admin = ["*"]
"""
USERS = {"root:admins": "secret", "device:devices": "secret", "other:devices": "secret"}


@pytest.fixture(scope="module")
def guarded(tmp_path_factory, certificates):
    with Broker(tmp_path_factory.mktemp("guarded"), RULES, USERS, certificates) as broker:
        yield broker


@pytest.mark.parametrize("version", VERSIONS)
def test_a_client_needs_its_password(guarded, paho, name, version):
    assert paho(name, version).try_connect(guarded.mqtt) == 0x87
    assert paho(name, version).login("device", "wrong").try_connect(guarded.mqtt) == 0x86
    assert paho(name, version).login("device").try_connect(guarded.mqtt) == 0


def test_a_certificate_replaces_the_password(guarded, certificates, paho):
    one = paho()
    one.paho.tls_set(*(str(certificates / file) for file in ("ca.pem", "orders.pem", "orders.key")))
    assert one.try_connect(guarded.connector("mqtt", "ssl")) == 0


def test_a_forbidden_publication_is_neither_delivered_nor_retained(guarded, paho, name):
    root, topic = paho().login("root").connect(guarded.mqtt), f"news/{name}"
    root.subscribe(topic)
    new, old = (paho(version=version).login("device").connect(guarded.mqtt) for version in (V5, V3_1_1))
    new.publish(topic, "forbidden", 0, retain=True)
    assert new.publish(topic, "forbidden", retain=True) == 0x87
    old.paho.publish(topic, "forbidden", 2, retain=True)
    old.closed()
    assert old.pubacks.empty()
    root.subscribe(topic)
    assert root.drain(topic) == []


@pytest.mark.parametrize(("version", "code"), [(V3_1_1, 0x80), (V5, 0x87)])
def test_a_forbidden_subscription_fails_alone(guarded, paho, version, code):
    device = paho(version=version).login("device").connect(guarded.mqtt)
    assert [device.subscribe(each) for each in ("secret/a", "$share/g/secret/a", "open/a")] == [code, code, 1]


@pytest.mark.parametrize(("prefix", "code"), [("", 1), ("$share/g/", 0x87)])
def test_a_wide_filter_gets_no_forbidden_message(guarded, paho, name, prefix, code):
    root, device = (paho().login(user).connect(guarded.mqtt) for user in ("root", "device"))
    root.publish(f"secret/{name}", "retained", retain=True)
    assert [device.subscribe(each) for each in (f"{prefix}+/{name}", f"open/{name}")] == [code, 1]
    root.publish(f"secret/{name}", "live")
    root.publish(f"news/{name}", "allowed")
    assert device.drain_texts(f"open/{name}") == (["allowed"] if code == 1 else [])


def test_a_forbidden_will_refuses_the_connection(guarded, paho):
    assert paho().login("device").will("news/a", "gone").try_connect(guarded.mqtt) == 0x87


@pytest.mark.parametrize("is_online", [True, False])
def test_a_session_belongs_to_its_user(guarded, paho, name, is_online):
    owner = paho(name, clean=False).login("device").connect(guarded.mqtt)
    owner.subscribe(f"open/{name}")
    if not is_online:
        owner.disconnect()
    for clean in (False, True):
        assert paho(name, clean=clean).login("other").try_connect(guarded.mqtt) == 0x87
    assert paho(name, clean=False).login("device").connect(guarded.mqtt).session_present


def test_a_reload_stops_the_messages_of_a_revoked_right(start_broker, paho):
    broker = start_broker(RULES.replace("certificate_login = true", ""), USERS)
    root = paho().login("root").connect(broker.mqtt)
    with paho("device", clean=False).login("device").connect(broker.mqtt) as device:
        assert [device.subscribe(topic) for topic in ("news/a", "open/a")] == [1, 1]
    broker.configuration.write_text(broker.configuration.read_text().replace("news.>", "archive.>"))
    broker.reload()
    root.publish("news/a", "forbidden")
    assert paho("device", clean=False).login("device").connect(broker.mqtt).drain("open/a", root) == []
