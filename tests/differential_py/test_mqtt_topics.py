"""Retained messages for other protocols and brokers, and MQTT's subscription strategies."""

import pytest

from bridging import connector, network, settle
from installation import CONNECTORS, ActiveMQ, ReplicaMQ
from observations import RETROACTIVE, drain, frames
from support.activemq.xml_file import policies
from support.clients.mqtt import V3_1_1, Client
from variation import scenario


def serve(broker, content="", options=""):
    mqtt = f'<transportConnector name="mqtt" uri="mqtt://127.0.0.1:@mqtt@{options}"/>'
    return broker.serve(content, CONNECTORS + mqtt)


def device(broker, name, clean=True):
    return broker.running.enter_context(Client(name, V3_1_1, clean).connect(broker.address("mqtt")))


def marks(received):
    return [(it.body, *(it.headers.get(f"ActiveMQ.{name}") for name in ("Retain", "Retained"))) for it in received]


def seen(message):
    return message.topic, message.payload, message.retain


def test_only_a_retroactive_consumer_gets_the_retained_message(broker):
    live, publisher = serve(broker).stomp(), device(broker, "publisher")
    live.subscribe("/topic/s.1")
    publisher.publish("s/1", "on", retain=True)
    assert marks(drain(live, "/topic/s.1")) == [(b"on", None, None)]
    assert frames(broker, "/topic/s.1") == []
    assert marks(frames(broker, "/topic/s.1", **RETROACTIVE)) == [(b"on", None, "true")]
    live.send("/topic/s.2", "off", **{"ActiveMQ.Retain": "true"})
    publisher.publish("s/1", "", retain=True)
    wildcard = broker.stomp()
    wildcard.subscribe("/topic/s.*", **RETROACTIVE)
    assert marks(drain(wildcard, "/topic/s.2")) == [(b"off", None, "true")]
    publisher.subscribe("s/+")
    assert seen(publisher.receive()) == ("s/2", b"off", True)


@pytest.mark.long
def test_other_retroactive_consumers_get_the_retained_message(broker):
    publisher = device(serve(broker, policies('<policyEntry topic="always" alwaysRetroactive="true"/>')), "publisher")
    for topic in ("always", "durable", "VirtualTopic/v"):
        publisher.publish(topic, "on", retain=True)
    expected = [(b"on", None, "true")]
    assert marks(frames(broker, "/topic/always")) == expected
    assert marks(frames(broker, "/queue/Consumer.A.VirtualTopic.v", **RETROACTIVE)) == expected
    durable = broker.stomp(headers={"client-id": "c"})
    durable.subscribe("/topic/durable", **RETROACTIVE, **{"activemq.subscriptionName": "s"})
    assert marks(durable.take(1)) == expected


@pytest.mark.long
def test_a_retroactive_jms_consumer_gets_the_retained_message(broker, connect_jms):
    device(serve(broker), "publisher").publish("s/1", "on", retain=True)
    for topic in ("s.1", "s.>"):
        consumer = connect_jms()
        consumer("subscribe", f"/topic/{topic}?consumer.retroactive=true")
        message = consumer("describe")
        assert "topic://s.1," in message and "ActiveMQ.Retained=Boolean:true" in message
        assert "ActiveMQ.Retain=" not in message
        assert message.endswith(f"ActiveMQBytesMessage, {list(b'on')}]")


def line(install, names):
    """A line of brokers, each of which has a duplex bridge to the one before."""
    brokers = [serve(install(names[0]))]
    for name in names[1:]:
        bridge = connector(brokers[-1], f'duplex="true" networkTTL="{len(names) - 1}"')
        brokers.append(serve(install(name), network(bridge)))
    return brokers[0], brokers[-1]


def assert_retained_messages_cross(a, b, clean):
    settle(a, b)
    publisher, first, second = device(a, "publisher"), device(b, "first"), device(b, "second", clean)
    publisher.publish("s/1", "on", retain=True)
    first.subscribe("s/1")
    assert seen(first.receive()) == ("s/1", b"on", True)
    publisher.publish("s/1", "v1", retain=True)
    assert seen(first.receive()) == ("s/1", b"v1", False)
    first.unsubscribe("s/1")
    settle(a, b)
    publisher.publish("s/1", "v2", retain=True)
    second.subscribe("s/+")
    assert seen(second.receive()) == ("s/1", b"v2", True)


@pytest.mark.parametrize(("names", "clean"), [("ab", True), ("ab", False), ("abc", True)])
def test_a_subscriber_gets_the_current_retained_message_of_another_broker(install, names, clean):
    assert_retained_messages_cross(*line(install, names), clean)


@pytest.mark.long
@pytest.mark.parametrize("clean", [True, False])
@pytest.mark.parametrize("direction", ["ab", "ba"])
@pytest.mark.parametrize("order", ["ab", "ba"])
def test_retained_messages_cross_between_replicamq_and_activemq(request, tmp_path, host, order, direction, clean):
    brokers = {"a": ActiveMQ(tmp_path / "a", host), "b": ReplicaMQ(tmp_path / "b")}
    for name in order:
        request.addfinalizer(brokers[name].stop)
    line(brokers.get, order)
    assert_retained_messages_cross(*map(brokers.get, direction), clean)


@pytest.mark.long
def test_a_bridge_sends_the_retained_message_once_for_concurrent_consumers(install):
    a, b = line(install, "ab")
    publisher, first, second = device(a, "publisher"), b.stomp(), device(b, "second")
    publisher.publish("s", "on", retain=True)
    first.subscribe("/topic/s", **RETROACTIVE)
    assert marks(first.take(1)) == [(b"on", None, "true")]
    second.subscribe("s")
    settle(a, b)
    assert second.drain("s", publisher) == []


@scenario(
    "transportConnector uri?transport.subscriptionStrategy",
    outcomes={
        "mqtt-default-subscriptions": ([], b"plain"),
        "mqtt-virtual-topic-subscriptions": ([b"21"], b"virtual"),
    },
)
def test_subscription_strategy(broker, value, expected):
    service = serve(broker, options=f"?transport.subscriptionStrategy={value}").stomp()
    queue = "/queue/Consumer.A.VirtualTopic.sensors.7"
    service.subscribe(queue)
    sensor = device(broker, "sensor", clean=False)
    sensor.subscribe("cmd/7")
    sensor.publish("sensors/7", "21")
    service.send("/topic/cmd.7", "plain")
    service.send("/topic/VirtualTopic.cmd.7", "virtual")
    command = sensor.receive()
    assert command.topic == "cmd/7"
    assert ([frame.body for frame in drain(service, queue)], command.payload) == expected


@pytest.mark.long
def test_devices_do_not_see_the_prefix_of_virtual_topics(broker):
    serve(broker, options="?transport.subscriptionStrategy=mqtt-virtual-topic-subscriptions")
    listener, publisher = device(broker, "listener"), device(broker, "publisher")
    publisher.publish("a", "kept", retain=True)
    listener.subscribe("#")
    broker.stomp().send("/topic/VirtualTopic.$d", "x")
    publisher.publish("VirtualTopic/b", "prefixed")
    received = [seen(it) for it in listener.drain("b", publisher)]
    assert received == [("a", b"kept", True), ("$d", b"x", False), ("b", b"prefixed", False)]
    with Client("lost", V3_1_1).will("c", "gone").connect(broker.address("mqtt")) as lost:
        lost.drop()
    assert seen(listener.receive()) == ("c", b"gone", False)


@pytest.mark.long
def test_a_topic_name_of_32_kib(broker):
    client, name = device(serve(broker), "device"), "n" * (32 << 10)
    client.subscribe(name, 0)
    client.publish(name, "x", 0)
    assert seen(client.receive()) == (name, b"x", False)
