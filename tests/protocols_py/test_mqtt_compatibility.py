"""MQTT with `compatibility = "activemq"`, and the answers to unexpected packets in both modes."""

import json
import shutil
import subprocess
from contextlib import ExitStack, closing

import pytest

from cluster_handle import free_ports
from support.brokers.nodes import until
from support.brokers.servers import Broker, ProtocolCluster, accepts
from support.clients import stomp
from support.clients.amqp import Amqp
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
from support.lacking import not_tested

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
BRIDGE = """
listener {port} 127.0.0.1
allow_anonymous true
connection uplink
address 127.0.0.1:{remote_port}
remote_username device
remote_password secret
topic # out 1
"""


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


def test_a_mosquitto_bridge_continues_after_denied_publications(start_broker, paho, tmp_path):
    """The bridge's status message and its will, both below $SYS, are denied too."""
    program = shutil.which("mosquitto") or shutil.which("/usr/sbin/mosquitto")
    if not program:
        not_tested("no Mosquitto: run `make deps DEPS=tests`")
    broker, (port,) = start_broker(COMPATIBLE + RULES, USERS), free_ports(1)
    root = paho().login("root").connect(broker.mqtt)
    root.subscribe("#")
    configuration = tmp_path / "mosquitto.conf"
    configuration.write_text(BRIDGE.format(port=port, remote_port=broker.mqtt[1]))
    with ExitStack() as stack:
        stack.callback(stack.enter_context(subprocess.Popen([program, "-c", configuration])).kill)
        until("Mosquitto listens", lambda: accepts(("127.0.0.1", port)))
        device = paho().connect(("127.0.0.1", port))
        device.subscribe("$SYS/broker/connection/+/state")
        until("the bridge is up", lambda: device.texts(1) == ["1"])
        device.publish("other/x", "denied")
        readings = [str(number) for number in range(10)]
        for reading in readings:
            device.publish("data/x", reading)
        assert root.texts(10) == readings
        assert device.messages.empty(), "the bridge has reconnected"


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


def assert_expired_message_is_repeated(broker, interrupt, paho, raw_mqtt):
    raw_mqtt(broker.mqtt, "offline", clean=False).subscribe("t", 1).disconnect()
    online = raw_mqtt(broker.mqtt, "online", clean=False).subscribe("t", 1)
    paho().connect(broker.mqtt).publish("t", "sent", MessageExpiryInterval=3)
    online.receive()
    broker = interrupt()
    until(
        "the unsent copy expires", lambda: json.loads(broker.command("status", "--json").stdout)["discarded"]["expired"]
    )
    assert paho("offline", clean=False).connect(broker.mqtt).drain("t") == []
    messages = paho("online", clean=False).connect(broker.mqtt).drain("t")
    assert [(message.payload, message.dup) for message in messages] == [(b"sent", True)]


def test_an_expired_qos_1_message_is_repeated_after_a_restart(start_broker, paho, raw_mqtt):
    def crash():
        broker.kill()
        return broker.start()

    broker = start_broker(COMPATIBLE)
    assert_expired_message_is_repeated(broker, crash, paho, raw_mqtt)


@pytest.mark.long
def test_an_expired_qos_1_message_is_repeated_after_a_failover(tmp_path, paho, raw_mqtt):
    with ProtocolCluster(tmp_path, COMPATIBLE) as cluster:
        assert_expired_message_is_repeated(cluster.master_node(), cluster.kill_master, paho, raw_mqtt)


def test_only_a_retroactive_amqp_consumer_gets_retained_messages(start_broker, paho):
    broker = start_broker(COMPATIBLE)
    paho().connect(broker.mqtt).publish("s/1", "on", retain=True)
    with Amqp(broker.amqp_url) as client:
        client.send("topic://s.2", "off", properties={"ActiveMQ.Retain": True})
        assert client.receiver("topic://s.*").drain() == []
        converted, unchanged = client.receiver("topic://s.*?consumer.retroactive=true").take(2)
        assert (converted.body, converted.message.properties["ActiveMQ.Retained"]) == (b"on", True)
        assert (unchanged.body, unchanged.message.annotations["x-opt-ActiveMQ.Retained"]) == ("off", "true")


def test_a_long_topic_name_survives_a_restart(start_broker, broker, paho):
    server, topic = start_broker(COMPATIBLE + RULES, USERS), "n" * (32 << 10)
    assert paho().connect(broker.mqtt).publish(topic, "x") == 0x97
    client = paho("long", clean=False).login("root").connect(server.mqtt)
    client.subscribe(topic)
    client.disconnect()
    publisher = paho().login("root").connect(server.mqtt)
    assert [publisher.publish(it, "kept", retain=True) for it in (topic, "n" * 65_535)] == [0, 0x97]
    server.kill()
    server.start()
    client.connect(server.mqtt).subscribe("#")
    assert [(it.topic == topic, it.retain) for it in client.drain("end")] == [(True, False), (True, True)]


@pytest.mark.long
def test_long_names_have_a_total_limit_that_unused_topics_do_not_exhaust(start_broker, paho):
    client = paho().connect(start_broker(COMPATIBLE).mqtt)
    names = [f"{number:040960}" for number in range(1_700)]
    assert {client.publish(it, "x") for it in names} == {0}
    assert any(client.subscribe(it) == 0x97 for it in names)
    assert (client.publish(names[0], "x"), client.publish("short", "x")) == (0x97, 0)
    client.unsubscribe(names[0])
    assert client.publish(names[0], "x") == 0


@pytest.mark.long
def test_other_protocols_and_brokers_get_many_retained_messages_after_a_restart(start_broker, paho, raw_mqtt):
    source, topics = start_broker(COMPATIBLE), sorted([*(f"s/{number}" for number in range(2_100)), "s/" + "n" * 5_000])
    publisher = raw_mqtt(source.mqtt, "publisher")
    publisher.send(
        *(publish_packet(it, it.encode(), flags=1) for it in topics), publish_packet("end", b"x", 1, flags=1)
    )
    publisher.expect(PUBACK)
    source.kill()
    source.start()
    with closing(stomp.Client(source.connector("stomp"))) as consumer:
        consumer.subscribe("/topic/s.>", **{"activemq.retroactive": "true"})
        assert [frame.body.decode() for frame in consumer.take(len(topics))] == topics
    uri = "static:(tcp://{}:{})".format(*source.connector("openwire"))
    target = start_broker(f'{COMPATIBLE}broker_name = "target"\n[[network]]\nuri = "{uri}"\nduplex = true')
    declining, device = paho().connect(target.mqtt), paho().connect(target.mqtt)
    declining.subscribe("s/#", retainHandling=2)
    declining.subscribe("$share/g/s/#")
    device.subscribe("s/#")
    assert sorted(device.texts(len(topics))) == topics
    assert declining.drain("s/end") == []


def test_statistics_queries_leave_out_the_queues_of_sessions(start_broker, paho):
    broker = start_broker()
    paho("device").connect(broker.mqtt).subscribe("$share/g/t")
    with closing(stomp.Client(broker.connector("stomp"))) as client:
        client.subscribe("/queue/replies", transformation="jms-map-json")
        for query in ("Destination.>", "Subscription"):
            client.send(f"/queue/ActiveMQ.Statistics.{query}", "", **{"reply-to": "/queue/replies"})
        client.send("/queue/replies", "end")
        *replies, last = client.take(3)
        assert [b"replies" in reply.body for reply in replies] == [True, True]
        assert last.body == b"end"


def test_the_longest_credentials_are_read(compatible, guarded, raw_mqtt, name):
    for server, code in ((compatible, 0), (guarded, 4)):
        assert connect_3(raw_mqtt(server.mqtt), name, 0xC2, tail=string("x" * 65_535) * 2) == code
