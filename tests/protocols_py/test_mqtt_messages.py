"""Publishing, subscribing and retained messages, with Paho and Mosquitto's clients."""

import os
import subprocess

import pytest

from support.brokers.nodes import WAIT_SECONDS, until
from support.clients.mqtt import V3_1_1, V5, VERSIONS


@pytest.mark.parametrize("version", VERSIONS)
def test_a_message_has_the_lower_of_both_qos(broker, paho, name, version):
    subscriber, publisher = (paho(f"{name}-{role}", version).connect(broker.mqtt) for role in "sp")
    for granted in range(3):
        assert subscriber.subscribe(f"{name}/{granted}", granted) == granted
        for qos in range(3):
            publisher.publish(f"{name}/{granted}", bytes([0, 255, qos]), qos)
            message = subscriber.receive()
            assert (message.topic, message.payload) == (f"{name}/{granted}", bytes([0, 255, qos]))
            assert (message.qos, message.retain, message.dup) == (min(qos, granted), False, False)


@pytest.mark.parametrize("qos", range(3))
def test_a_burst_arrives_in_order(broker, paho, name, qos):
    subscriber, publisher = paho().connect(broker.mqtt, ReceiveMaximum=5), paho().connect(broker.mqtt)
    subscriber.subscribe(name, qos)
    texts = [str(number) for number in range(300)]
    for text in texts:
        publisher.paho.publish(name, text, qos)
    assert subscriber.texts(len(texts)) == texts


TOPICS = ["", "/", "/a", "/a/b", "/a/b/c", "//b", "/a.b", "/*", "/>", "/a,b", "/é ü", "/A", "/$a"]


@pytest.mark.parametrize(
    ("topic_filter", "matches"),
    [
        ("/#", TOPICS),
        ("/+", ["/", "/a", "/a.b", "/*", "/>", "/a,b", "/é ü", "/A", "/$a"]),
        ("/a/#", ["/a", "/a/b", "/a/b/c"]),
        ("/+/b", ["/a/b", "//b"]),
        ("/+/+/#", ["/a/b", "/a/b/c", "//b"]),
        *[(topic, [topic]) for topic in ("/", "/a.b", "/*", "/>", "/a,b")],
    ],
)
def test_filters_match_live_and_retained_messages(broker, paho, name, topic_filter, matches):
    live, late = paho().connect(broker.mqtt), paho().connect(broker.mqtt)
    live.subscribe(name + topic_filter)
    for topic in TOPICS:
        assert live.publish(name + topic, "x", retain=True) == 0
    late.subscribe(name + topic_filter)
    expected = [name + topic for topic in matches]
    assert sorted(late.receive().topic for _ in expected) == sorted(expected)
    for one, rest in ((live, expected), (late, [])):
        one.subscribe(f"end/{name}")
        assert [message.topic for message in one.drain(f"end/{name}")] == rest
        one.disconnect()


def test_a_leading_wildcard_matches_neither_dollar_topics_nor_advisories(start_broker, paho):
    address = start_broker().mqtt
    everything, levels, explicit = (paho().connect(address) for _ in range(3))
    explicit.publish("$app/old", "retained", retain=True)
    everything.subscribe("#")
    levels.subscribe("+/+")
    explicit.subscribe("$app/#")
    explicit.publish("$app/new", "live")
    assert explicit.texts(2) == ["retained", "live"]
    assert everything.drain("a/b") == []
    assert levels.texts(1) == ["marker"]


def test_overlapping_subscriptions_get_one_copy_with_every_identifier(broker, paho, name):
    one = paho().connect(broker.mqtt)
    one.subscribe(f"{name}/#", 2, identifier=1)
    one.subscribe(f"{name}/+", 0, identifier=268_435_455)
    one.publish(f"{name}/a", "x", 2)
    (message,) = one.drain(name)
    assert (message.qos, sorted(message.properties.SubscriptionIdentifier)) == (2, [1, 268_435_455])


def test_a_subscription_is_replaced_and_removed(broker, paho, name):
    one = paho().connect(broker.mqtt)
    one.subscribe(f"{name}/end")
    one.subscribe(name, 2, identifier=7)
    one.subscribe(name, 0)
    one.publish(name, "first", 2)
    message = one.receive()
    assert message.qos == 0 and not hasattr(message.properties, "SubscriptionIdentifier")
    assert [one.unsubscribe(name), one.unsubscribe(name)] == [[0], [0x11]]
    one.publish(name, "second")
    assert one.drain(f"{name}/end") == []


def test_no_local_leaves_out_only_own_messages(broker, paho, name):
    one, other = paho().connect(broker.mqtt), paho().connect(broker.mqtt)
    one.subscribe(name, noLocal=True)
    one.publish(name, "own")
    other.publish(name, "foreign")
    assert one.drain_texts(name, other) == ["foreign"]


@pytest.mark.parametrize("version", [V3_1_1, V5])
@pytest.mark.parametrize("qos", [0, 1])
def test_a_retained_message_is_replaced_and_deleted(broker, paho, name, version, qos):
    live = paho(version=version).connect(broker.mqtt)
    live.subscribe(name)
    for text, retain in (("old", True), ("new", True), ("passing", False)):
        live.publish(name, text, qos, retain)
        assert not live.receive().retain
    with paho(version=version).connect(broker.mqtt) as late:
        late.subscribe(name, 2)
        message = late.receive()
        assert (message.payload, message.qos, message.retain) == (b"new", qos, True)
    live.publish(name, "", qos, retain=True)
    assert live.texts(1) == [""]
    late = paho(version=version).connect(broker.mqtt)
    late.subscribe(name)
    assert late.drain(name) == []


@pytest.mark.parametrize(("handling", "counts"), [(0, [1, 1]), (1, [1, 0]), (2, [0, 0])])
def test_retain_handling(broker, paho, name, handling, counts):
    one = paho().connect(broker.mqtt)
    one.publish(name, "kept", retain=True)
    for count in counts:
        one.subscribe(name, retainHandling=handling)
        assert one.drain_texts(name) == ["kept"] * count


def test_retain_as_published(broker, paho, name):
    one = paho().connect(broker.mqtt)
    one.subscribe(name, retainAsPublished=True)
    for retain in (True, False):
        one.publish(name, "x", retain=retain)
        assert one.receive().retain == retain


def test_a_request_keeps_its_properties_and_gets_a_response(broker, paho, name):
    requester, responder = paho().connect(broker.mqtt), paho().connect(broker.mqtt)
    old = paho(version=V3_1_1).connect(broker.mqtt)
    for one, topic in ((requester, f"{name}/re.ply"), (responder, name), (old, name)):
        one.subscribe(topic)
    sent = {
        "ResponseTopic": f"{name}/re.ply",
        "CorrelationData": b"\0\xff",
        "ContentType": "text/plain",
        "PayloadFormatIndicator": 1,
        "UserProperty": [("b", "1"), ("a", "2"), ("b", "3")],
    }
    requester.publish(name, "ping", MessageExpiryInterval=1000, **sent)
    request = responder.receive().properties
    assert {key: getattr(request, key) for key in sent} == sent
    assert 1000 - WAIT_SECONDS <= request.MessageExpiryInterval <= 1000
    responder.publish(request.ResponseTopic, "pong", CorrelationData=request.CorrelationData)
    assert requester.receive().properties.CorrelationData == b"\0\xff"
    assert old.texts(1) == ["ping"]


def test_topic_aliases_work_in_both_directions(broker, paho, name):
    one = paho().connect(broker.mqtt, TopicAliasMaximum=1)
    one.subscribe(name)
    for topic in (name, ""):
        one.publish(topic, "x", TopicAlias=one.connack.TopicAliasMaximum)
        message = one.receive()
        assert (message.topic, message.properties.TopicAlias) == (topic, 1)


def test_a_message_above_the_clients_maximum_is_skipped(broker, paho, name):
    one = paho().connect(broker.mqtt, MaximumPacketSize=200, ReceiveMaximum=1)
    one.subscribe(name)
    one.publish(name, bytes(200))
    assert one.drain(name) == []


@pytest.mark.parametrize("qos", range(3))
def test_large_payloads_arrive_live_and_retained(broker, paho, name, qos):
    payloads = [os.urandom(size) for size in (100_000, 1 << 19, 1_500_000)]
    live, late = paho().connect(broker.mqtt, ReceiveMaximum=1), paho(version=V3_1_1).connect(broker.mqtt)
    live.subscribe(name, qos)
    for payload in payloads:
        late.publish(name, payload, qos, retain=True)
    assert [live.receive().payload == payload for payload in payloads] == [True] * 3
    late.subscribe(name, qos)
    assert late.receive().payload == payloads[-1]


@pytest.mark.parametrize(("version", "qos"), [(V3_1_1, 1), (V5, 0), (V5, 2)])
def test_each_share_gets_every_message_once(broker, paho, name, version, qos):
    first, second, other, publisher = (paho(version=version).connect(broker.mqtt) for _ in range(4))
    publisher.publish(f"{name}/a", "retained", retain=True)
    for member, share in ((first, "g"), (second, "g"), (other, "h")):
        assert member.subscribe(f"$share/{share}/{name}/+", qos) == qos
    texts = [f"{number:02}" for number in range(20)]
    for text in texts:
        publisher.publish(f"{name}/a", text, 2)
    assert other.texts(20) == texts
    until("the share has every message", lambda: first.messages.qsize() + second.messages.qsize() >= 20)
    parts = [member.texts(member.messages.qsize()) for member in (first, second)]
    assert all(parts) and sorted(parts[0] + parts[1]) == texts
    first.unsubscribe(f"$share/g/{name}/+")
    for text in "ab":
        publisher.publish(f"{name}/a", text, 2)
    assert second.texts(2) == ["a", "b"]


def test_a_share_redelivers_the_messages_of_a_lost_member(broker, paho, raw_mqtt, name):
    lost = raw_mqtt(broker.mqtt, name).subscribe(f"$share/g/{name}", 1)
    other = paho().connect(broker.mqtt)
    other.publish(name, "work")
    assert lost.receive().payload == b"work"
    other.subscribe(f"$share/g/{name}")
    lost.close()
    assert other.texts(1) == ["work"]


@pytest.mark.parametrize("version", [None, "mqttv31", "mqttv5"])
def test_mosquitto_clients(broker, name, version):
    host, port = broker.mqtt
    common = ["-h", host, "-p", str(port), "-t", f"{name}/a", *(["-V", version] if version else [])]

    def publish(*arguments):
        subprocess.run(["mosquitto_pub", *common, *arguments], check=True, timeout=WAIT_SECONDS)

    publish("-r", "-q", "1", "-m", "ready")
    command = ["stdbuf", "-oL", "mosquitto_sub", *common, "-q", "2", "-C", "4", "-W", str(WAIT_SECONDS), "-F", "%q %p"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as subscriber:
        assert subscriber.stdout.readline() == "1 ready\n"
        for qos in "012":
            publish("-q", qos, "-m", "hello")
            assert subscriber.stdout.readline() == f"{qos} hello\n"
    assert subscriber.returncode == 0
