"""Persistent sessions, wills, expiry, flow control and invalid input."""

import threading

import pytest

from support.clients.mqtt import (
    CONNACK,
    DISCONNECT,
    PINGRESP,
    PUBACK,
    PUBCOMP,
    PUBREC,
    PUBREL,
    SUBACK,
    V3_1,
    V3_1_1,
    VERSIONS,
    connect_packet,
    packet,
    publish_packet,
    subscribe_packet,
)


def let_time_pass(address, paho, name, seconds):
    """Returns when a will with this delay has arrived, so that the broker's clock has advanced that far."""
    with paho().connect(address) as watcher:
        watcher.subscribe(f"timer/{name}")
        paho(f"timer-{name}", clean=False).will(f"timer/{name}", "", WillDelayInterval=seconds).connect(address).drop()
        watcher.receive()


@pytest.mark.parametrize("version", VERSIONS)
def test_a_persistent_session_keeps_subscriptions_and_messages(broker, paho, name, version):
    device, publisher = paho(name, version, clean=False).connect(broker.mqtt), paho().connect(broker.mqtt)
    assert not device.session_present
    device.subscribe(f"{name}/#", 2)
    device.disconnect()
    for qos in (1, 2):
        publisher.publish(f"{name}/a", str(qos), qos)
    device = paho(name, version, clean=False).connect(broker.mqtt)
    assert device.session_present == (version != V3_1)
    assert device.drain_texts(name, publisher) == ["1", "2"]
    device.disconnect()

    publisher.publish(name, "discarded")
    clean = paho(name, version).connect(broker.mqtt)
    assert not clean.session_present
    clean.subscribe(f"end/{name}")
    publisher.publish(name, "not subscribed")
    assert clean.drain(f"end/{name}") == []
    clean.disconnect()
    assert not paho(name, version, clean=False).connect(broker.mqtt).session_present


def test_unacknowledged_messages_return_in_order_with_their_ids_however_often(broker, paho, raw_mqtt, name):
    device, publisher = raw_mqtt(broker.mqtt, name, clean=False).subscribe(name, 2), paho().connect(broker.mqtt)
    for qos in (1, 2, 1):
        publisher.publish(name, str(qos), qos)
    first = [device.receive() for _ in range(3)]
    for message in first:
        assert not message.dup
        message.dup = True
    # More reconnects than the default redelivery limit.
    for _ in range(10):
        device.close()
        device = raw_mqtt(broker.mqtt, name, clean=False)
        assert [device.receive() for _ in range(3)] == first


def test_a_qos_2_packet_id_is_a_duplicate_until_its_release(broker, paho, raw_mqtt, name):
    subscriber, publisher = paho().connect(broker.mqtt), raw_mqtt(broker.mqtt, name)
    subscriber.subscribe(name, 2)
    for text in (b"first", b"second"):
        publisher.send(publish_packet(name, text, 2, 7), publish_packet(name, text, 2, 7, flags=8))
        assert [publisher.expect_ack(PUBREC, 7) for _ in range(2)] == [0, 0]
        for code in (0, 0x92):
            publisher.ack(PUBREL, 7)
            assert publisher.expect_ack(PUBCOMP, 7) == code
    assert subscriber.drain_texts(name) == ["first", "second"]


def test_a_second_connection_takes_over_the_session(broker, paho, name):
    watcher = paho().connect(broker.mqtt)
    watcher.subscribe(f"{name}/will")
    first = paho(name, clean=False).will(f"{name}/will", "gone").connect(broker.mqtt)
    first.subscribe(name)
    second = paho(name, clean=False).connect(broker.mqtt)
    assert (first.closed(), second.session_present) == (0x8E, True)
    assert watcher.texts(1) == ["gone"]
    assert second.drain(name) == []


def test_an_assigned_client_id_resumes_its_session(broker, paho):
    ids = [paho().connect(broker.mqtt, SessionExpiryInterval=60).connack.AssignedClientIdentifier for _ in range(2)]
    assert ids[0] != ids[1]
    assert paho(ids[0], clean=False).connect(broker.mqtt).session_present


@pytest.mark.parametrize("version", VERSIONS)
def test_a_will_is_published_unless_the_client_disconnects(broker, paho, name, version):
    watcher = paho().connect(broker.mqtt)
    watcher.subscribe(name, 2)
    paho(f"{name}-1", version).will(name, "orderly").connect(broker.mqtt).disconnect()
    paho(f"{name}-2", version).will(name, "lost", 2, retain=True).connect(broker.mqtt).drop()
    message = watcher.receive()
    assert (message.payload, message.qos, message.retain) == (b"lost", 2, False)
    watcher.subscribe(name, 2)
    assert [(message.payload, message.retain) for message in watcher.drain(name)] == [(b"lost", True)]


@pytest.mark.parametrize("ending", [packet(DISCONNECT, b"\x04"), b"\x36\0"], ids=["requested", "malformed"])
def test_other_endings_publish_the_will(broker, paho, raw_mqtt, name, ending):
    watcher = paho().connect(broker.mqtt)
    watcher.subscribe(name)
    raw_mqtt(broker.mqtt, name, will=name).send(ending)
    assert watcher.texts(1) == ["gone"]


def test_a_silent_client_is_disconnected_and_its_will_published(broker, paho, raw_mqtt, name):
    watcher = paho().connect(broker.mqtt)
    watcher.subscribe(name)
    assert raw_mqtt(broker.mqtt, name, keep_alive=1, will=name).expect(DISCONNECT)[0] == 0x8D
    assert watcher.texts(1) == ["gone"]


def test_a_delayed_will_is_cancelled_by_a_reconnect_and_hastened_by_the_end_of_the_session(broker, paho, name):
    watcher = paho().connect(broker.mqtt)
    watcher.subscribe(name)
    paho(name, clean=False).will(name, "cancelled", WillDelayInterval=1000).connect(broker.mqtt).drop()
    paho(name, clean=False).connect(broker.mqtt).disconnect(SessionExpiryInterval=0)
    sent = {"ContentType": "text/plain", "UserProperty": [("a", "b")]}
    expiring = paho(f"{name}-2", clean=False).will(name, "expired", WillDelayInterval=1000, **sent)
    expiring.connect(broker.mqtt, SessionExpiryInterval=1).drop()
    message = watcher.receive()
    assert message.payload == b"expired"
    assert {key: getattr(message.properties, key) for key in sent} == sent
    paho(name, clean=False).will(name, "discarded", WillDelayInterval=1000).connect(broker.mqtt).drop()
    paho(name).connect(broker.mqtt)
    assert watcher.texts(1) == ["discarded"]


def test_sessions_and_messages_expire(broker, paho, raw_mqtt, name):
    publisher = paho().connect(broker.mqtt)
    raw_mqtt(broker.mqtt, name, clean=False).subscribe(name, 1).disconnect()
    for suffix, seconds in (("short", 1), ("long", 1000)):
        device = raw_mqtt(broker.mqtt, f"{name}-{suffix}", clean=False)
        device.send(packet(DISCONNECT, b"\0\x05\x11", seconds.to_bytes(4)))
        assert device.read() is None
        publisher.publish(name, suffix, MessageExpiryInterval=seconds)
        publisher.publish(f"{name}/{suffix}", suffix, retain=True, MessageExpiryInterval=seconds)
    let_time_pass(broker.mqtt, paho, name, 2)
    assert not raw_mqtt(broker.mqtt, f"{name}-short", clean=False).session_present
    assert raw_mqtt(broker.mqtt, f"{name}-long", clean=False).session_present
    device = paho(name, clean=False).connect(broker.mqtt)
    device.subscribe(f"{name}/+")
    messages = device.drain(name)
    assert [(message.payload, message.retain) for message in messages] == [(b"long", False), (b"long", True)]
    assert all(900 < message.properties.MessageExpiryInterval < 1000 for message in messages)


def test_the_receive_maximum_is_respected(broker, paho, raw_mqtt, name):
    device, publisher = raw_mqtt(broker.mqtt, name, block=b"\x21\0\x02").subscribe(name, 1), paho().connect(broker.mqtt)
    for text in "abc":
        publisher.publish(name, text)
    first, _ = device.receive(), device.receive()
    device.ping()
    device.ack(PUBACK, first.packet_id)
    assert device.receive().payload == b"c"


def test_packets_may_follow_connect_at_once(broker, raw_mqtt, name):
    device = raw_mqtt(broker.mqtt)
    device.send(connect_packet(name), subscribe_packet(name, 0), publish_packet(name, b"x"))
    device.expect(CONNACK)
    device.expect(SUBACK)
    assert device.receive().payload == b"x"


def test_messages_before_a_disconnect_are_not_lost(broker, raw_mqtt, name):
    subscriber, publisher = raw_mqtt(broker.mqtt, f"{name}-s").subscribe(name, 0), raw_mqtt(broker.mqtt, name)
    payloads = [b"%d" % number for number in range(5000)]
    publisher.send(*(publish_packet(name, payload) for payload in payloads), packet(DISCONNECT))
    publisher.close()
    assert [message.payload for message in subscriber.consume(len(payloads))] == payloads


@pytest.mark.parametrize(
    ("sent", "code"),
    [
        (b"\x30\xff\xff\xff\x7f", 0x95),
        (b"\x30\x03\0\x09a", 0x81),
        (b"\xf0\0", 0x82),
        (publish_packet("a/+", b""), 0x90),
    ],
)
def test_an_invalid_packet_ends_only_its_connection(broker, raw_mqtt, name, sent, code):
    bystander, offender = raw_mqtt(broker.mqtt, ""), raw_mqtt(broker.mqtt, name)
    offender.send(sent)
    assert offender.expect(DISCONNECT)[0] == code
    assert offender.read() is None
    bystander.ping()


def test_names_above_the_limit_are_refused(broker, paho):
    assert paho("c" * 2000, V3_1_1).try_connect(broker.mqtt) == 0x85
    one = paho().connect(broker.mqtt)
    assert one.publish("t" * 2000, "x") >= 0x80
    assert one.subscribe("t" * 2000) >= 0x80


FULL = '[[policy]]\nqueue = "full"\nqueue_messages_max = 1\n'


@pytest.mark.timing
@pytest.mark.long
def test_a_blocked_publisher_gets_pingresp_and_continues(start_broker, raw_mqtt):
    broker = start_broker(FULL)
    blocked = raw_mqtt(broker.mqtt, "blocked", keep_alive=1)
    blocked.send(publish_packet("$queue/full", b"1", 1, 1), publish_packet("$queue/full", b"2", 1, 2))
    assert blocked.expect_ack(PUBACK, 1) == 0
    blocked.ping()
    # With this many, the broker stops reading. The flood contains no PINGREQ.
    flood = threading.Thread(target=blocked.send, args=[publish_packet("$queue/full", b"x") * 5000])
    flood.start()
    for _ in range(4):
        blocked.expect(PINGRESP)
    with broker.configuration.open("a") as configuration:
        configuration.truncate(len(broker.configuration.read_text().partition(FULL)[0]))
    broker.reload()
    assert next(it for it in iter(blocked.read, None) if it[0] != PINGRESP) == (PUBACK, b"\0\x02")
    flood.join()


def test_a_refused_publication_is_never_acknowledged_as_stored(start_broker, paho):
    address = start_broker(FULL + "send_fail_if_no_space = true\n").mqtt
    new, old = paho().connect(address), paho(version=V3_1_1).connect(address)
    assert [new.publish("$queue/full", "x") for _ in range(2)] == [0, 0x97]
    old.paho.publish("$queue/full", "x", 1)
    old.closed()
    assert old.pubacks.empty()
