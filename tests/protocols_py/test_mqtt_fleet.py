"""A fleet of devices with Paho's default settings: its wills, its retained state, and its place in monitoring."""

import itertools
from xml.etree import ElementTree

from support.clients.mqtt import DISCONNECT, PUBACK, SUBACK, V3_1_1, packet, publish_packet, string

ABORTING = '[[policy]]\ntopic = "readings.>"\nabort_slow_consumer_after = "1s"\n'


def test_a_device_that_returns_with_a_new_client_id_stays_online(start_broker, paho):
    broker = start_broker()

    def device(topic):
        client = paho("", V3_1_1).will(topic, "offline", retain=True).connect(broker.mqtt, keepalive=3)
        client.publish(topic, "online", retain=True)

    device("status/back")
    device("status/gone")
    broker.kill()
    broker.start()
    device("status/back")
    watcher = paho("watcher").connect(broker.mqtt)
    watcher.subscribe("status/+")
    while (message := watcher.receive()).payload != b"offline":
        pass
    assert message.topic == "status/gone"
    assert b"offline" not in [message.payload for message in watcher.drain("status/marker")]


def test_retained_messages_precede_a_marker(start_broker, paho, raw_mqtt):
    broker, count = start_broker(), 3_000
    devices = raw_mqtt(broker.mqtt, "devices")
    devices.send(*(publish_packet(f"state/{number}", b"x", flags=1) for number in range(count)))
    devices.send(publish_packet("filled", b"", 1))
    assert devices.expect_ack(PUBACK, 1) == 0
    reader = paho("reader", V3_1_1, manual_ack=True).connect(broker.mqtt)
    reader.subscribe("marker")
    # The unacknowledged window keeps the replay from finishing before the marker is published.
    for _ in range(300):
        devices.send(publish_packet("marker", b"filler", 1))
    assert [devices.expect_ack(PUBACK, 1) for _ in range(300)] == [0] * 300
    reader.subscribe("state/#", 0)
    devices.send(publish_packet("marker", b"end", 1))
    assert devices.expect_ack(PUBACK, 1) == 0
    retained = 0
    while (message := reader.receive()).payload != b"end":
        reader.paho.ack(message.mid, message.qos)
        retained += message.retain
    assert retained == count


def test_a_stalled_subscriber_is_disconnected_with_a_reason(start_broker, paho):
    broker = start_broker(ABORTING)
    collector = paho("collector", manual_ack=True).connect(broker.mqtt, ReceiveMaximum=5)
    collector.subscribe("readings/#")
    sensor = paho("sensor").connect(broker.mqtt)
    for number in range(10):
        sensor.publish("readings/a", str(number))
    assert collector.closed() == 0x97


def test_sessions_are_subscribers_in_monitoring(start_broker, paho):
    broker = start_broker()
    device = paho("device", clean=False).connect(broker.mqtt)
    device.subscribe("commands/7")
    device.subscribe("$share/workers/jobs")
    device.publish("$queue/orders", "order")

    def page(name):
        return list(ElementTree.fromstring(broker.get(f"/admin/xml/{name}.jsp").body))

    assert [queue.get("name") for queue in page("queues")] == ["orders"]
    subscribers = [(one.get("clientId"), one.get("destinationName"), one.get("active")) for one in page("subscribers")]
    assert subscribers == [("device", "commands.7", "yes"), ("device", "jobs", "yes")]
    names = [queue["name"] for queue in broker.get("/api/v1/queues").json()["destinations"]]
    assert names[-2] == "orders" and names[-1].startswith("ActiveMQ.MQTT.Session.device.")


def test_a_broadcast_outlives_its_publisher(start_broker, raw_mqtt):
    """The publications wait for their 4,097 subscriptions to be listed, and the connection ends meanwhile."""
    broker, topic = start_broker(), "/".join("a" * 12)
    device = raw_mqtt(broker.mqtt, "device").subscribe(topic, 0)
    crowd = raw_mqtt(broker.mqtt, "crowd")
    crowd.send(packet(0x82, b"\0\1\0", *(string("/".join(it)) + b"\0" for it in itertools.product("a+", repeat=12))))
    crowd.expect(SUBACK)
    control = raw_mqtt(broker.mqtt, "control")
    control.send(*(publish_packet(topic, b"%d" % number) for number in range(3)), packet(DISCONNECT))
    assert [message.payload for message in device.consume(3)] == [b"0", b"1", b"2"]
