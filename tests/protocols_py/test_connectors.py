"""AMQP and MQTT on every kind of connector, and the refusals of a connector."""

import queue
import socket
import ssl
from contextlib import closing

import paho.mqtt.client as paho
import proton
import pytest
import websocket
from proton.utils import ConnectionClosed, LinkDetached

from cluster_handle import free_ports
from connectors_clients import amqp, amqp_round_trip, mqtt
from support.brokers.nodes import WAIT_SECONDS, until
from support.brokers.servers import accepts
from support.clients import idle

# Larger than a chunk, and not valid UTF-8.
LARGE = bytes(range(256)) * 6000


@pytest.mark.parametrize(
    ("key", "scheme"),
    [("mqtt", "ssl"), ("mqtt", "ws"), ("mqtt", "wss"), *((key, "tcp") for key in ("amqp", "stomp", "openwire"))],
)
def test_mqtt_works_on_every_connector(broker, certificates, name, key, scheme):
    with mqtt(broker.connector(key, scheme), scheme, certificates / "ca.pem") as client:
        assert client.connack()[1] == 0
        client.subscribe(name)
        for payload in (b"text", LARGE):
            client.publish(name, payload)
            assert client.receive() == payload


@pytest.mark.parametrize(("key", "scheme"), [("amqp", "ssl"), ("mqtt", "tcp"), ("stomp", "tcp"), ("openwire", "tcp")])
def test_amqp_works_on_every_connector(broker, certificates, name, key, scheme):
    with amqp(broker.connector(key, scheme), certificates / "ca.pem" if scheme == "ssl" else None) as connection:
        assert amqp_round_trip(connection, name, LARGE) == LARGE


def open_websocket(broker, subprotocols):
    url = "ws://{}:{}/any/path".format(*broker.connector("amqp", "ws"))
    return closing(websocket.create_connection(url, WAIT_SECONDS, subprotocols=subprotocols))


@pytest.mark.parametrize("subprotocols", [["amqp"], ["AMQPWSB10"], None])
def test_amqp_over_websocket_uses_binary_messages(broker, name, subprotocols):
    """Proton has no WebSocket transport, so its protocol engine runs over websocket-client."""
    connection, transport = proton.Connection(), proton.Transport()
    transport.sasl().allowed_mechs("ANONYMOUS")
    transport.bind(connection)
    connection.container = name
    session = connection.session()
    sender, receiver = session.sender("sender"), session.receiver("receiver")
    sender.target.address = receiver.source.address = name
    for endpoint in (connection, session, sender, receiver):
        endpoint.open()
    receiver.flow(1)
    proton.Message(LARGE).send(sender)
    with open_websocket(broker, subprotocols) as web:
        assert web.getsubprotocol() == (subprotocols and subprotocols[0].lower())
        while not receiver.current or receiver.current.partial:
            while (pending := transport.pending()) > 0:
                web.send_binary(transport.peek(pending))
                transport.pop(pending)
            opcode, data = web.recv_data()
            assert opcode == websocket.ABNF.OPCODE_BINARY
            while data:
                capacity = transport.capacity()
                transport.push(data[:capacity])
                data = data[capacity:]
    message = proton.Message()
    message.recv(receiver)
    assert message.body == LARGE


@pytest.mark.parametrize("subprotocols", [["mqtt"], None])
def test_a_text_message_closes_an_mqtt_websocket(broker, subprotocols):
    with open_websocket(broker, subprotocols) as web:
        web.send("\x10\x0c\0\x04MQTT\x04\x02\0\0\0\0")
        while (frame := web.recv_data())[0] != websocket.ABNF.OPCODE_CLOSE:
            pass
    assert int.from_bytes(frame[1][:2]) == 1003


@pytest.mark.parametrize(("offered", "selected"), [(["h2", "mqtt"], "mqtt"), (["amqp"], "amqp"), (["other"], None)])
def test_alpn_is_selected_if_it_is_known(broker, certificates, offered, selected):
    context = ssl.create_default_context(cafile=certificates / "ca.pem")
    context.set_alpn_protocols(offered)
    plain = socket.create_connection(broker.connector("mqtt", "ssl"), WAIT_SECONDS)
    with context.wrap_socket(plain, server_hostname="localhost") as secured:
        assert secured.selected_alpn_protocol() == selected


def assert_refused(amqp_address, mqtt_address, condition, reason_code, text):
    for sasl in (True, False):
        refused = pytest.raises(ConnectionClosed, match=f"{condition}.*{text}")
        with refused, amqp(amqp_address, sasl_enabled=sasl) as connection:
            connection.create_sender("orders")
    with mqtt(mqtt_address, version=paho.MQTTv5) as client:
        _, code, properties = client.connack()
        assert code == reason_code
        assert text in properties.ReasonString
    with mqtt(mqtt_address) as client:
        assert client.connack()[1] == "Server unavailable"


def test_plain_text_on_a_tls_port_gets_the_reason(broker):
    addresses = broker.connector("amqp", "ssl"), broker.connector("mqtt", "ssl")
    assert_refused(*addresses, "amqp:not-allowed", "Server unavailable", "this port speaks TLS")


def test_a_client_beyond_the_connection_limit_is_closed_and_logged(start_broker):
    broker = start_broker("connections_max = 1")
    with socket.create_connection(broker.stomp, WAIT_SECONDS) as first:
        first.sendall(b"CONNECT\n\n\0")
        assert first.recv(9) == b"CONNECTED"
        for address in (broker.amqp, broker.mqtt, broker.stomp):
            with socket.create_connection(address, WAIT_SECONDS) as refused:
                assert refused.recv(1) == b""
    until("each is logged", lambda: broker.log().count("refused a client") == 3)


def test_the_options_of_a_connector_reach_its_sessions(start_broker):
    options = "wireFormat.maxFrameSize=4096&wireFormat.maxAmqpFrameSize=2048&wireFormat.idleTimeout=80000"
    (port,) = free_ports(1)
    broker = start_broker(f'amqp = "amqp+nio://127.0.0.1:{port}?{options}&transport.transformer=jms"')
    with amqp(("127.0.0.1", port)) as connection:
        transport = connection.conn.transport
        assert (transport.remote_max_frame_size, transport.remote_idle_timeout) == (2048, 40)
        with pytest.raises(LinkDetached, match="message-size-exceeded"):
            connection.create_sender("orders").send(proton.Message(bytes(5000)))
    for address, limit in ((("127.0.0.1", port), 4096), (broker.mqtt, 128 << 20)):
        with mqtt(address, version=paho.MQTTv5) as client:
            assert client.connack()[2].MaximumPacketSize == limit


def test_retained_messages_have_a_configurable_limit(start_broker):
    with mqtt(start_broker('mqtt_retained_bytes_max = "64KiB"').mqtt, version=paho.MQTTv5) as client:
        codes = queue.Queue()
        client.client.on_publish = lambda _client, _data, _id, code, _properties: codes.put(code)
        for topic in ("first", "second"):
            client.publish(topic, bytes(70_000), retain=True)
        assert [codes.get(timeout=WAIT_SECONDS).is_failure for _ in range(2)] == [False, True]


def test_only_the_master_accepts_clients_and_every_node_is_listed(cluster):
    master = cluster.master_node()
    for key in ("amqp", "mqtt"):
        assert list(filter(accepts, cluster.addresses(key))) == [master.connector(key)]
    for member in cluster.complete()["members"]:
        node = cluster.members[member["node"]]
        assert member["client_addresses"].endswith(f"{node.amqp_url},mqtt://127.0.0.1:{node.mqtt[1]}")

    def failover_servers():
        with amqp(master.amqp) as connection:
            servers = connection.conn.remote_properties["failover-server-list"]
        return {(server["network-host"], server["port"]) for server in servers} | {master.amqp}

    until("the open frame lists the other nodes", lambda: failover_servers() == set(cluster.addresses("amqp")))


@pytest.mark.parametrize("key", ["mqtt", "amqp"])
@pytest.mark.long
def test_an_idle_connection_takes_less_than_20_kib(start_broker, long, key):
    broker = start_broker()
    count = 10_000 if long else 1_000
    assert idle.kib_per_connection(broker.process.pid, broker.connector(key)[1], getattr(idle, key), count) < 20
