"""Behaviour and settings of ActiveMQ 6. With --long, ActiveMQ 6 confirms the expectations."""

import socket
import struct
import subprocess
from pathlib import Path

import pytest

from activemq6 import ActiveMQ6
from installation import CONNECTORS, ReplicaMQ
from support.activemq.http import Jolokia
from support.brokers.nodes import WAIT_SECONDS, Node, until
from support.clients import mqtt
from support.java import maven

HERE = Path(__file__).parent
ALL_CONNECTORS = CONNECTORS + "".join(
    f'<transportConnector name="{it}" uri="{it}://127.0.0.1:@{it}@"/>' for it in ("mqtt", "amqp")
)
POLICIES = """<destinationPolicy><policyMap><policyEntries>
  <policyEntry queue="slow" advisoryForSlowConsumers="true" allowTempDestinationStealing="false"/>
  <policyEntry topic="slow" advisoryForSlowConsumers="true">
    <messageEvictionStrategy><oldestMessageEvictionStrategy expiryCheckEnabled="false"/></messageEvictionStrategy>
  </policyEntry>
  <policyEntry queue="forced"><messageInterceptorStrategy>
    <headerMessageInterceptorStrategy forceDeliveryMode="true" forceExpiration="true" zeroExpirationOverride="600000"/>
  </messageInterceptorStrategy></policyEntry>
</policyEntries></policyMap></destinationPolicy>"""
pytestmark = pytest.mark.timeout(900)


def serve(kind, folder):
    installation = kind(folder)
    with installation.running:
        yield installation.serve(POLICIES, ALL_CONNECTORS, useJmx="true", schedulerSupport="true")


@pytest.fixture(scope="module")
def ours(tmp_path_factory):
    yield from serve(ReplicaMQ, tmp_path_factory.mktemp("ours"))


@pytest.fixture(scope="module")
def theirs(tmp_path_factory):
    yield from serve(ActiveMQ6, tmp_path_factory.mktemp("theirs"))


@pytest.fixture(params=["ours", pytest.param("theirs", marks=pytest.mark.long)])
def broker(request):
    return request.getfixturevalue(request.param)


@pytest.fixture
def jolokia(broker, tmp_path):
    (tmp_path / "ports").write_text(f'admin = "127.0.0.1:{broker.port("admin")}"')
    return Jolokia(Node(tmp_path / "ports"))


@pytest.mark.parametrize("kind", ["Queue", "Topic"])
def test_a_full_prefetch_gives_a_slow_consumer_advisory(broker, kind):
    watcher, client = broker.stomp(), broker.stomp(headers={"client-id": kind})
    watcher.subscribe(f"/topic/ActiveMQ.Advisory.SlowConsumer.{kind}.slow")
    options = {"activemq.prefetchSize": "1"} | ({"activemq.subscriptionName": "s"} if kind == "Topic" else {})
    client.subscribe(f"/{kind.lower()}/slow", ack="client", **options)
    for _ in range(5):
        client.send(f"/{kind.lower()}/slow", "work")
    assert watcher.take(1)[0].headers["consumerId"]


def test_an_interceptor_forces_persistence_and_expiry(broker):
    client = broker.stomp()
    client.with_receipt(client.connection.send, "/queue/forced", "kept", persistent="false")
    broker.restart()
    client = broker.stomp()
    client.subscribe("/queue/forced")
    [frame] = client.take(1)
    assert int(frame.headers["expires"]) - int(frame.headers["timestamp"]) == 600_000


def test_an_offline_session_gets_qos_0(broker):
    def device():
        return mqtt.Client("device", mqtt.V3_1_1, clean=False).connect(broker.address("mqtt"))

    with device() as first:
        first.subscribe("t")
        first.disconnect()
    with mqtt.Client("sensor", mqtt.V3_1_1).connect(broker.address("mqtt")) as sensor:
        for number in range(6):
            sensor.publish("t", str(number), qos=number // 5)
    with device() as second:
        assert sorted(second.texts(6)) == list("012345")


@pytest.mark.parametrize("first", [0x12, 0x14])
def test_mqtt_3_1_ignores_the_flags_of_connect(broker, first):
    with mqtt.Raw(broker.address("mqtt")) as client:
        client.send(mqtt.packet(first, b"\0\x06MQIsdp\x03\x02\0\x3c\0\x01p"))
        assert client.expect(0x20) == b"\0\0"


@pytest.mark.parametrize("first", [0x01, 0x12, 0x20, 0x90, 0xB0, 0xD0])
def test_an_invalid_first_packet_gets_no_answer(ours, first):
    with mqtt.Raw(ours.address("mqtt")) as client:
        client.send(mqtt.packet(first, b"\0\x04MQTT\x04\x02\0\x3c\0\x01p" if first == 0x12 else b"\0\0"))
        assert client.read() is None


def test_sasl_plain_ignores_another_identity(broker):
    init = b"\0\x53\x41\xc0\x0f\x02\xa3\x05PLAIN\xa0\x05o\0u\0p"
    with socket.create_connection(broker.address("amqp"), WAIT_SECONDS) as peer, peer.makefile("rb") as answers:
        peer.sendall(b"AMQP\3\1\0\0" + struct.pack(">IBBH", len(init) + 8, 2, 1, 0) + init)
        answers.read(8)
        _, outcome = (answers.read(int.from_bytes(answers.read(4)) - 4) for _ in range(2))
        assert outcome.endswith(b"\x50\0")


def test_an_offer_of_openwire_13_gets_12(broker):
    offer = b"\1ActiveMQ" + struct.pack(">IBII", 13, 1, 4, 0)
    with socket.create_connection(broker.address("openwire"), WAIT_SECONDS) as peer, peer.makefile("rb") as answers:
        peer.sendall(struct.pack(">I", len(offer)) + offer)
        wire_format, broker_info = (answers.read(int.from_bytes(answers.read(4))) for _ in range(2))
        assert wire_format.startswith(b"\1ActiveMQ\0\0\0\x0c") and broker_info[0] == 2


def test_a_purge_counts_as_dequeued(broker, jolokia):
    client, queue = broker.stomp(), jolokia.queue("purged")
    for _ in range(10):
        client.send("/queue/purged", "old")
    for arguments, count in [(["purge(long)", 3], 3), (["purge()"], 10)]:
        jolokia.execute(queue, *arguments)
        expected = {"DequeueCount": count, "QueueSize": 10 - count, "DispatchCount": 0, "NetworkEnqueues": 0}
        assert jolokia.read(queue, list(expected)) == expected
    assert jolokia.read(jolokia.broker, "TotalQueuesCount") == len(jolokia.read(jolokia.broker, "Queues"))


def test_connectors_connections_and_jobs_have_true_values(broker, jolokia):
    connector = f"{jolokia.broker},connector=clientConnectors,connectorName=stomp"
    before, client = jolokia.read(connector, "ConnectionCount"), broker.stomp(headers={"client-id": "counted"})
    assert jolokia.read(connector, "ConnectionCount") == before + 1
    assert jolokia.execute(jolokia.broker, "getTransportConnectorByType", "stomp").startswith("stomp://")
    client.send("/queue/open", "x", transaction=client.connection.begin())
    connection = f"{connector},connectionViewType=clientId,connectionName=counted"
    assert jolokia.read(connection, "ActiveTransactionCount") == 1
    client.with_receipt(client.connection.send, "/queue/later", "x", AMQ_SCHEDULED_DELAY="10000000")
    scheduler = f"{jolokia.broker},service=JobScheduler,name=JMS"
    until("the job is listed", lambda: jolokia.read(scheduler, "DelayedMessageCount") == 1)
    for operation in ("getAllJobs(boolean)", "getNextScheduleJobs(boolean)"):
        assert [job["destinationName"] for job in jolokia.execute(scheduler, operation, True).values()] == ["later"]


@pytest.mark.long
def test_the_6_0_client_gets_typed_exceptions(broker):
    java = maven.Client("6.0.1", "jakarta", "2.0.17").java([HERE / "TypedExceptions.java"])
    assert subprocess.check_output([*java, "TypedExceptions", broker.url]) == b"jakarta.jms.InvalidClientIDException\n"


@pytest.mark.long
def test_each_getter_of_an_mbean_proxy_works_or_is_a_documented_difference(ours, theirs):
    libraries = "org.apache.activemq:activemq-broker:6.3.3", "org.jolokia:jolokia-client-jmx-adapter:2.6.0"
    java = maven.JAKARTA.java([HERE / "MBeanProxies.java"], *libraries)

    def working(broker):
        client = broker.stomp(headers={"client-id": "proxies"})
        client.subscribe("/queue/q")
        client.subscribe("/topic/t", id="2")
        client.subscribe("/topic/t", id="3", **{"activemq.subscriptionName": "s"})
        return set(subprocess.check_output([*java, "MBeanProxies", str(broker.port("admin"))], text=True).split())

    found, manual = working(ours), (HERE.parents[1] / "docs/activemq-http.md").read_text()
    assert {"QueueViewMBean.instance", "ConnectionViewMBean.DispatchQueueSize"} <= found
    views, listed = {it.split(".")[0] for it in found}, manual.split("### Members that are not offered")[1]
    missing = (it.split(".") for it in working(theirs) - found)
    assert [name for view, name in missing if view in views and f"`{name}`" not in listed] == []
