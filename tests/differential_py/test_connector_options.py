"""The attributes and URI options of <transportConnector>."""

import socket
import struct
from contextlib import closing, suppress
from xml.sax.saxutils import escape

import pytest

from support.clients import mqtt
from support.clients.jms import Jms
from support.clients.stomp import Bare
from support.namespace import multicast_namespace, network_namespace
from test_wire_details import CONNECT, OPEN_SESSION, RESPONSE, OpenWire, header, nested, only_replicamq, stomp
from variation import scenario

PRODUCER_INFO, CONNECTION_CONTROL, PRODUCER_ID = 6, 18, 123
STOMP_CONNECT = b"CONNECT\naccept-version:1.2\n\n\0"


def connector(name, options="", scheme=None, attributes="", host="127.0.0.1"):
    uri = f"{scheme or name.replace('openwire', 'tcp')}://{host}:@{name}@?{escape(options)}".rstrip("?")
    return f'<transportConnector name="{name}" uri="{uri}" {attributes}/>'


def mqtt_connect(client_id="c", keep_alive=0):
    return mqtt.packet(0x10, mqtt.string("MQTT"), struct.pack(">BBH", 4, 2, keep_alive), mqtt.string(client_id))


def dial(broker, name, data=b""):
    bare = broker.running.enter_context(Bare(broker.address(name)))
    bare.send(data)
    return bare


def answer(bare):
    """The next bytes from the broker; empty if it has closed the socket."""
    with suppress(ConnectionError):
        return bare.socket.recv(65536)
    return b""


def closes(bare, expected, quiet_seconds=1.5):
    """Waits long for an expected close, and otherwise for longer than the timeout that is being varied."""
    if not expected:
        bare.socket.settimeout(quiet_seconds)
    try:
        while answer(bare):
            pass
    except TimeoutError:
        return False
    return True


def paho(broker, client_id="c"):
    return broker.running.enter_context(mqtt.Client(client_id, mqtt.V3_1_1))


def accepts_stomp(address):
    with suppress(ConnectionError), Bare(address) as bare:
        bare.send(STOMP_CONNECT)
        return answer(bare).startswith(b"CONNECTED")
    return False


@scenario("transportConnector uri", outcomes={"false": [True, True], "true": [True, False]})
def test_wildcard_address_serves_both_families(broker, value, expected):
    broker.properties["java.net.preferIPv4Stack"] = value
    with network_namespace():
        broker.serve(connectors=connector("stomp", host="0.0.0.0"))
        assert [accepts_stomp((host, broker.port("stomp"))) for host in ("127.0.0.1", "::1")] == expected


@scenario("transportConnector discoveryUri", outcomes={"east": b"east", "west": b"west"})
@pytest.mark.long
def test_discovery_group(broker, value, expected):
    broker.properties["java.net.preferIPv4Stack"] = "true"
    with multicast_namespace(), socket.socket(type=socket.SOCK_DGRAM) as listener:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        listener.bind(("239.255.2.3", 6155))
        listener.setsockopt(socket.IPPROTO_IP, socket.IP_ADD_MEMBERSHIP, socket.inet_aton("239.255.2.3") + bytes(4))
        listener.settimeout(20)
        broker.serve(connectors=connector("openwire", attributes=f'discoveryUri="multicast://default?group={value}"'))
        assert listener.recv(1024).split(b".")[0] == expected


@scenario("transportConnector uri?maximumConnections", outcomes={"1": False, "2": True})
def test_maximum_connections(broker, value, expected):
    stomp(broker.serve(connectors=connector("stomp", f"maximumConnections={value}")))
    assert accepts_stomp(broker.address("stomp")) == expected


@scenario("transportConnector uri?auto.protocols", outcomes={"default,stomp": [True, False], "mqtt": [False, True]})
def test_enabled_protocols(broker, value, expected):
    broker.serve(connectors=connector("auto", f"auto.protocols={value}"))
    assert [bool(answer(dial(broker, "auto", first))) for first in (STOMP_CONNECT, mqtt_connect())] == expected


@scenario(
    "transportConnector uri?wireFormat.maxFrameSize",
    "transportConnector uri?wireFormat.maxDataLength",
    "transportConnector uri?wireFormat.stomp.maxFrameSize",
    "transportConnector uri?wireFormat.mqtt.maxFrameSize",
    outcomes={
        "maxFrameSize=9000": [True, True],
        "maxFrameSize=2000": [False, False],
        "maxDataLength=2000": [False, True],
        "stomp.maxFrameSize=2000": [False, True],
        "mqtt.maxFrameSize=2000": [True, False],
    },
)
@pytest.mark.long
def test_frame_size(broker, value, expected):
    broker.serve(connectors=connector("stomp", f"wireFormat.{value}", "auto"))
    sender, device = stomp(broker)[0], dial(broker, "stomp", mqtt_connect())
    assert answer(device)[0] == mqtt.CONNACK
    sender.send(b"SEND\ndestination:/queue/q\nreceipt:1\ncontent-length:4000\n\n" + bytes(4001))
    device.send(mqtt.publish_packet("t", bytes(4000), qos=1))
    reply = answer(sender).strip() or answer(sender)
    assert [reply.startswith(b"RECEIPT"), bool(answer(device))] == expected


@scenario("transportConnector uri?wireFormat.default.maxFrameSize", outcomes={"2000": 0, "9000": 1})
@pytest.mark.long
def test_openwire_frame_size(broker, shell, value, expected):
    broker.serve(connectors=connector("openwire", f"wireFormat.default.maxFrameSize={value}", "auto"))
    assert successes(Jms(shell, broker.url), 1, "send", "/queue/q", "x" * 4000) == expected


def successes(client, tries, *command):
    """How often the Java client can run the command before it fails."""
    count = 0
    with suppress(AssertionError), closing(client):
        while count < tries:
            client(*command)
            count += 1
    return count


@scenario("transportConnector uri?allowLinkStealing", outcomes={"allowLinkStealing=true": b"CONNECTED", "": b"ERROR"})
def test_link_stealing_is_an_option_and_not_an_attribute(broker, value, expected):
    broker.serve(connectors=connector("stomp", value, attributes='allowLinkStealing="true"'))
    first, _ = stomp(broker, "client-id:c\n")
    assert stomp(broker, "client-id:c\n")[1].split()[0] == expected
    if value:
        assert closes(first, True)


@scenario("transportConnector uri?allowLinkStealing", outcomes={"": 0, "allowLinkStealing=false": 2})
def test_mqtt_takeover(broker, value, expected):
    broker.serve(connectors=connector("mqtt", value))
    assert [answer(dial(broker, "mqtt", mqtt_connect()))[3] for _ in range(2)] == [0, expected]


@scenario("transportConnector maximumConsumersAllowedPerConnection", outcomes={"0": (0, 0), "2": (1, 2)})
@pytest.mark.long
def test_maximum_consumers(broker, shell, value, expected):
    """The Java client's advisory consumer counts, but is not refused."""
    limit = f'maximumConsumersAllowedPerConnection="{value}"'
    broker.serve(connectors=connector("openwire", attributes=limit) + connector("mqtt", attributes=limit))
    device = paho(broker).connect(broker.address("mqtt"))
    filters = [device.subscribe(topic) for topic in "abc"].count(1)
    assert (successes(Jms(shell, broker.url), 3, "subscribe", "/queue/q"), filters) == expected


@scenario("transportConnector maximumProducersAllowedPerConnection", outcomes={"1": 1, "2": 2})
@pytest.mark.long
def test_maximum_producers(broker, value, expected):
    broker.serve(connectors=connector("openwire", attributes=f'maximumProducersAllowedPerConnection="{value}"'))
    ids = [nested(PRODUCER_ID, "ID:c") + struct.pack(">qq", number, 1) for number in range(3)]
    responses = OpenWire(broker).request(CONNECT, OPEN_SESSION, *((PRODUCER_INFO, it + bytes(7)) for it in ids))
    assert [frame[0] for frame in responses[2:]].count(RESPONSE) == expected


@scenario("transportConnector updateClusterClients", outcomes={"true": True, "false": False})
@pytest.mark.long
def test_cluster_updates_apply_to_one_connector(broker, value, expected):
    other = connector("nio", attributes='updateClusterClients="true"')
    client = OpenWire(
        broker.serve(connectors=connector("openwire", attributes=f'updateClusterClients="{value}"') + other)
    )
    manageable_and_fault_tolerant = bytes([0, 0, 0, 0, 1, 0, 1, 0, 0])
    client.bare.send(client.encode(CONNECT[0], CONNECT[1][:-9] + manageable_and_fault_tolerant))
    control = next(frame for frame in iter(client.read, b"") if frame[0] == CONNECTION_CONTROL)
    assert (b"tcp://" in control) == expected


@scenario("transportConnector uri?wireFormat.maxInactivityDuration", outcomes={"7000": 7000, "0": 0})
@pytest.mark.long
def test_offered_inactivity_duration(broker, value, expected):
    broker.serve(connectors=connector("openwire", f"wireFormat.maxInactivityDuration={value}"))
    assert int.from_bytes(OpenWire(broker).offer.split(b"MaxInactivityDuration\x06")[1][:8]) == expected


@scenario(
    "transportConnector uri?transport.defaultHeartBeat",
    "transportConnector uri?transport.useInactivityMonitor",
    outcomes={
        "transport.defaultHeartBeat=5000,7000": "7000,5000",
        "transport.defaultHeartBeat=5000,7000&transport.useInactivityMonitor=false": "0,0",
        "defaultHeartBeat=5000,7000": "0,0",
    },
)
@pytest.mark.long
def test_default_heartbeat(broker, value, expected):
    broker.serve(connectors=connector("stomp", value))
    assert header(stomp(broker, "accept-version:1.2\n")[1], "heart-beat") == expected


@scenario("transportConnector uri?transport.hbGracePeriodMultiplier", outcomes={"1.5": True, "100": False})
@pytest.mark.long
def test_heartbeat_grace_applies_to_one_connector(broker, value, expected):
    option = "transport.hbGracePeriodMultiplier="
    broker.serve(connectors=connector("stomp", option + value) + connector("other", option + "1", "stomp"))
    assert closes(stomp(broker, "accept-version:1.2\nheart-beat:300,0\n")[0], expected, 1) == expected


@scenario(
    "transportConnector uri?transport.connectAttemptTimeout",
    outcomes={
        "transport.connectAttemptTimeout=1000": True,
        "transport.connectAttemptTimeout=0&connectionTimeout=1000": False,
    },
)
@pytest.mark.long
def test_connect_timeout_applies_to_one_connector(broker, value, expected):
    broker.serve(connectors=connector("stomp", value) + connector("mqtt", "transport.connectAttemptTimeout=1000"))
    assert closes(dial(broker, "stomp"), expected) == expected


@scenario(
    "transportConnector uri?transport.defaultKeepAlive",
    outcomes={"1000": True, "60000": False, "1000&transport.useInactivityMonitor=false": False},
)
@pytest.mark.long
def test_default_keep_alive(broker, value, expected):
    broker.serve(connectors=connector("mqtt", f"transport.defaultKeepAlive={value}"))
    assert closes(dial(broker, "mqtt", mqtt_connect()), expected, 2) == expected


@scenario("transportConnector uri?transport.publishDollarTopics", outcomes={"true": ["1", "2"], "false": []})
def test_dollar_topics(broker, value, expected):
    broker.serve(connectors=connector("mqtt", f"transport.publishDollarTopics={value}"))
    device = paho(broker).connect(broker.address("mqtt"))
    device.subscribe("$SYS/x")
    device.subscribe("t")
    for qos in (1, 2):
        device.publish("$SYS/x", str(qos), qos)
    assert device.texts(len(expected)) + device.drain_texts("t") == expected


@scenario("transportConnector uri?transport.activeMQSubscriptionPrefetch", outcomes={"300": 300, "2000": 400})
def test_mqtt_window(broker, value, expected):
    broker.serve(connectors=connector("mqtt", f"transport.activeMQSubscriptionPrefetch={value}"))
    collector = mqtt.Client("collector", mqtt.V3_1_1, clean=False, manual_ack=True).connect(broker.address("mqtt"))
    with collector, paho(broker).connect(broker.address("mqtt")) as sensor:
        collector.subscribe("readings")
        for number in range(400):
            sensor.publish("readings", str(number))
        assert collector.texts(expected) == [str(number) for number in range(expected)]
        assert collector.messages.empty()


@only_replicamq
@pytest.mark.parametrize(("value", "protocol_id"), [("true", 0), ("false", 3)])
def test_amqp_without_sasl(broker, value, protocol_id):
    broker.serve(connectors=connector("amqp", f"wireFormat.allowNonSaslConnections={value}"))
    assert answer(dial(broker, "amqp", b"AMQP\0\1\0\0"))[4] == protocol_id


@only_replicamq
@pytest.mark.long
def test_dual_stack_port_logs_ipv4_clients_with_ipv4_addresses(broker):
    with network_namespace():
        broker.serve(connectors=connector("auto", "auto.protocols=mqtt", host="0.0.0.0"))
        assert not accepts_stomp(broker.address("auto"))
    broker.stop()
    [line] = [it for it in (broker.folder / "log").read_text().splitlines() if "STOMP is not among" in it]
    assert "127.0.0.1:" in line
