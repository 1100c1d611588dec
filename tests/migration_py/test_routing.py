"""Forwarding, virtual topics and plugins: compared with ActiveMQ, and used through each protocol."""

import subprocess
from contextlib import closing
from pathlib import Path

import pytest
from proton import Delivery

from cluster_handle import free_ports
from deployments import Installation, master_of
from support.brokers.nodes import WAIT_SECONDS, Standalone
from support.clients import mqtt as mqtt_clients
from support.clients.amqp import Amqp
from support.clients.stomp import Client
from support.java.launch import java_command
from support.java.programs import CLASS_PATH
from support.networks.network import Network

FIXTURES = Path(__file__).with_name("routing")
# The output of Observe.java with ActiveMQ 5.17.
OBSERVED = """\
orders: []
orders.small: [5 from queue://orders]
orders.large: [500 from queue://orders]
returns: [5, 50]
returns.large: [500 from queue://returns]
invoices.eu: [5, 50, 500]
ledger.a: [5 from topic://ledger, 50 from topic://ledger, 500 from topic://ledger]
ledger.b: [5 from topic://ledger, 50 from topic://ledger, 500 from topic://ledger]
mirror: 7
orders.small: [5 from queue://orders, 2 from queue://orders]
selected: 500
app.a.events.start.in: [5 from topic://events.start, 500 from topic://events.start]
app.a.events.start: []
Consumer.a.VirtualTopic.t: []
pager.away.alerts: []
pager.here.alerts: []
app.early.events.start.in: [5 from topic://events.start, 500 from topic://events.start]
time to live 0 h: lives 3600000 ms, restamped true, persistent true
time to live 1 h: lives 3600000 ms, restamped true, persistent true
time to live 5 h: lives 7200000 ms, restamped true, persistent true
deliveries from other: [1, 2]
deliveries from work.once: [1, 2]
dead letter: 2
deliveries from work.retried: [1, 2, 2 after 1000, 3 after 1100]
dead letter: 3
other: []
work.once: []
work.retried: []
"""
POLICIES = """
[[policy]]
topic = "sensors.>"
forward_to = ["readings", { to = "topic://alarms", selector = "level = 'high'" }]

[[policy]]
queue = "work"
redeliver_rejected = true
redeliveries_max = 2
redelivery_delay = "10ms"
delivery_mode = "persistent"
"""


def observe(port):
    command = java_command(FIXTURES / "Observe.java", CLASS_PATH)
    done = subprocess.run(
        [*command, f"tcp://127.0.0.1:{port}"], capture_output=True, text=True, timeout=3 * WAIT_SECONDS
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


@pytest.mark.long
def test_the_java_client_sees_the_same_as_with_activemq(tmp_path):
    port, console = free_ports(2)
    xml = (FIXTURES / "activemq.xml").read_text().format(folder=tmp_path, openwire=port)
    broker = Installation(tmp_path, xml, port, console)
    try:
        master_of([broker.start()])
        # After two forwards, the original destination is still the one that the producer named.
        assert observe(port) == OBSERVED.replace("topic://ledger", "queue://invoices.eu")
    finally:
        broker.kill()


@pytest.mark.long
def test_the_expected_observations_are_those_of_activemq(tmp_path):
    with Network(tmp_path) as network:
        apache = network.activemq("apache")
        port = apache.server.ports["openwire"]
        del apache.server.ports["stomp"]
        xml = (FIXTURES / "activemq.xml").read_text()
        apache.configuration.write_text(xml.format(folder=apache.server.folder, openwire=port))
        apache.start()
        assert observe(port) == OBSERVED


@pytest.fixture
def broker(tmp_path):
    amqp, mqtt = free_ports(2)
    keys = f'amqp = "tcp://127.0.0.1:{amqp}"\nmqtt = "tcp://127.0.0.1:{mqtt}"\n'
    with Standalone(tmp_path, keys + POLICIES) as node:
        yield node


@pytest.fixture
def stomp(broker):
    with closing(Client(broker.address("stomp"))) as client:
        yield client


@pytest.fixture
def amqp(broker):
    with Amqp("amqp://{}:{}".format(*broker.address("amqp"))) as client:
        yield client


def test_messages_of_each_protocol_are_forwarded_by_their_properties(broker, stomp, amqp):
    with mqtt_clients.Client().connect(broker.address("mqtt")) as mqtt:
        mqtt.subscribe("alarms")
        mqtt.subscribe("sensors/#")
        for level in ("low", "high"):
            stomp.send("/topic/sensors.a", f"stomp {level}", level=level)
            amqp.send("topic://sensors.b", f"amqp {level}", properties={"level": level})
            mqtt.publish("sensors/c", f"mqtt {level}", qos=2, UserProperty=[("level", level)])
        alarms = [mqtt.receive() for _ in range(3)]
    protocols = ("stomp", "amqp", "mqtt")
    assert [(it.topic, it.payload.decode()) for it in alarms] == [("alarms", f"{name} high") for name in protocols]
    stomp.subscribe("/queue/readings")
    readings = stomp.take(6)
    assert [it.body.decode() for it in readings] == [f"{name} {it}" for it in ("low", "high") for name in protocols]
    assert [it.headers["original-destination"] for it in readings] == [f"/topic/sensors.{it}" for it in "abcabc"]


def test_a_rejected_message_returns_to_stomp_and_amqp_consumers(broker, stomp, amqp):
    stomp.send("/queue/work", "job", persistent="false")
    inbox = amqp.receiver("work")
    for count in (0, 1):
        (received,) = inbox.take()
        assert (received.message.delivery_count, received.message.durable) == (count, True)
        received.settle(Delivery.REJECTED)
    amqp.close(inbox.link)
    stomp.subscribe("/queue/work,/queue/ActiveMQ.DLQ", ack="client-individual")
    (last,) = stomp.take(1)
    assert (last.headers["destination"], last.headers["redeliveryDelay"]) == ("/queue/work", "10")
    stomp.nack(last, requeue="false")
    assert stomp.take(1)[0].headers["destination"] == "/queue/ActiveMQ.DLQ"


def test_a_reload_adds_routes_and_startup_destinations(broker, stomp):
    stomp.send("/queue/in", "before")
    added = '[[policy]]\nqueue = "in"\nforward_to = ["out"]\n[[policy]]\nqueue = "new"\ncreate_at_startup = true\n'
    broker.configuration.write_text(broker.configuration.read_text() + added)
    assert broker.get("/api/v1/queues/new").status == 404
    broker.reload()
    assert broker.get("/api/v1/queues/new").status == 200
    # Without NUL bytes, for each of which stomp.py scans its buffer again.
    large = bytes(range(1, 256)) * 5_000
    stomp.send("/queue/in", large)
    stomp.subscribe("/queue/out")
    assert stomp.bodies(1) == [large]
    assert broker.get("/api/v1/queues/in").json()["status"]["depth"] == 1
