"""The PROXY protocol on every kind of port: through HAProxy, and with headers that the tests write."""

import base64
import re
import resource
import socket
import ssl
import struct
import subprocess
from contextlib import ExitStack, closing, suppress

import pytest
from zeep.exceptions import TransportError

from cluster_handle import binary, clean_environment, free_ports
from connectors_clients import amqp, amqp_round_trip, mqtt
from support.brokers.nodes import WAIT_SECONDS, Standalone, replicamq, until
from support.brokers.servers import Broker, accepts
from support.clients import soap, stomp, xmpp
from support.clients.http_transport import Tunnel
from support.services.haproxy import haproxy, loopback_hosts

PROXY = "127.0.0.2"
# HAProxy reports this address for every client. Nothing connects to the addresses in the headers.
CLIENT = "192.0.2.7"
SCHEMES = {
    "openwire": ("tcp", "http", "https"),
    "stomp": ("tcp",),
    "amqp": ("tcp", "ssl"),
    "mqtt": ("tcp", "ssl", "ws", "wss"),
    "xmpp": ("tcp", "ssl"),
    "ws_notification": ("http", "https"),
    "admin": ("tcp",),
}
CONNECTORS = [(key, scheme) for key, schemes in SCHEMES.items() for scheme in schemes]
SIGNATURE = b"\r\n\r\n\0\r\nQUIT\n"
LOCAL = SIGNATURE + b"\x20\0\0\0"


def version_1(host):
    return f"PROXY {'TCP6' if ':' in host else 'TCP4'} {host} {host} 4000 1\r\n".encode()


def version_2(host, tlvs=b""):
    family, code = (socket.AF_INET6, 0x21) if ":" in host else (socket.AF_INET, 0x11)
    rest = socket.inet_pton(family, host) * 2 + struct.pack(">HH", 4000, 1) + tlvs
    return SIGNATURE + struct.pack(">BBH", 0x21, code, len(rest)) + rest


def connect_frame(client_id, password="secret"):
    return f"CONNECT\naccept-version:1.2\nclient-id:{client_id}\nlogin:ann\npasscode:{password}\n\n\0".encode()


def dial(address, data=b"", source=PROXY):
    connection = socket.create_connection(address, WAIT_SECONDS, (source, 0))
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    connection.sendall(data)
    return connection


def answer(address, data, source=PROXY):
    """The first bytes of the answer; empty if the broker only closes the connection."""
    with dial(address, data, source) as connection, suppress(ConnectionResetError):
        return connection.recv(4096)
    return b""


def connections(broker):
    return broker.get("/api/v1/connections").json()["connections"]


def address_of(broker, client_id):
    return next(one["address"] for one in connections(broker) if one["client_id"] == client_id)


def logged(broker, pattern):
    until(f"the log has {pattern}", lambda: re.search(pattern, broker.log()))


@pytest.fixture(scope="module")
def broker(tmp_path_factory, certificates):
    lines = [f'proxy_protocol = ["{PROXY}", "fd00::/8"]', "anonymous_access = true", "login_failures_max = 3"]
    lines.append('security_token = "a-token-for-the-proxy-tests"')
    for key, schemes in SCHEMES.items():
        uris = ",".join(f"{scheme}://127.0.0.1:{free_ports(1)[0]}" for scheme in schemes)
        lines.append(f'{key} = "{uris}"')
    with Broker(tmp_path_factory.mktemp("broker"), "\n".join(lines), {"ann": "secret"}, certificates) as started:
        until("every port listens", lambda: all(accepts(started.connector(*one)) for one in CONNECTORS))
        yield started


@pytest.fixture(scope="module", params=["send-proxy", "send-proxy-v2 proxy-v2-options crc32c"], ids=["v1", "v2"])
def proxy(request, broker, tmp_path_factory):
    """HAProxy's address for each connector."""
    addresses = {one: ("127.0.0.1", free_ports(1)[0]) for one in CONNECTORS}
    lines = ["defaults", f"source {PROXY}", *(f"timeout {kind} 1m" for kind in ("connect", "client", "server"))]
    for connector, (host, port) in addresses.items():
        lines += [f"listen port-{port}", f"bind {host}:{port}", f"tcp-request connection set-src ipv4({CLIENT})"]
        lines.append("server broker {}:{} check {}".format(*broker.connector(*connector), request.param))
    with haproxy(tmp_path_factory.mktemp("haproxy"), "\n".join(lines) + "\n"):
        until("HAProxy listens", lambda: all(map(accepts, addresses.values())))
        yield addresses


@pytest.mark.parametrize("scheme", SCHEMES["mqtt"])
@pytest.mark.matrix
def test_paho_has_its_own_address_in_the_api_and_the_console(broker, proxy, certificates, name, scheme):
    with mqtt(proxy["mqtt", scheme], scheme, certificates / "ca.pem", name) as client:
        client.subscribe(name)
        client.publish(name, b"hello")
        assert client.receive() == b"hello"
        address = address_of(broker, name)
        assert address.startswith(CLIENT)
        assert address in broker.get("/admin/connections").text


@pytest.mark.parametrize("scheme", SCHEMES["amqp"])
@pytest.mark.matrix
def test_proton_has_its_own_address(broker, proxy, certificates, name, scheme):
    with amqp(proxy["amqp", scheme], certificates / "ca.pem" if scheme == "ssl" else None) as connection:
        assert amqp_round_trip(connection, name, "hello") == "hello"
        assert address_of(broker, connection.conn.container).startswith(CLIENT)


def test_one_port_detects_the_protocol_of_proxied_and_direct_clients(broker, proxy, name):
    for address, host in ((proxy["openwire", "tcp"], CLIENT), (broker.openwire, "127.0.0.1")):
        with closing(stomp.Client(address, headers={"client-id": name + host})):
            assert address_of(broker, name + host).startswith(host)


def test_slixmpp_keeps_its_address_after_starttls(broker, proxy, certificates):
    with xmpp.Slix(proxy["xmpp", "tcp"], "ann", certificates / "ca.pem"):
        assert {one["address"].split(":")[0] for one in connections(broker) if one["protocol"] == "xmpp"} == {CLIENT}


@pytest.mark.parametrize("scheme", ["http", "https"])
@pytest.mark.matrix
def test_the_http_gateways_see_the_client(broker, proxy, certificates, name, scheme):
    ca = str(certificates / "ca.pem")
    url = "{}://{}:{}".format(scheme, *proxy["openwire", scheme])
    tunnel = Tunnel(url, ssl.create_default_context(cafile=ca) if scheme == "https" else None)
    tunnel.log_in()
    assert address_of(broker, tunnel.id).startswith(CLIENT)
    client = soap.Client("{}://{}:{}".format(scheme, *proxy["ws_notification", scheme]), verify=ca)
    client.session.auth = (name, "wrong")
    with pytest.raises(TransportError, match="401"):
        client.pull_point()
    logged(broker, f'audit: denied a login.*user="{name}" from={CLIENT}')


def test_the_audit_log_names_the_client_of_an_admin_command(broker, proxy, name):
    node = "{}:{}".format(*proxy["admin", "tcp"])
    done = replicamq("queue", "create", name, "--node", node, "--security-token", broker.login[1])
    assert done.returncode == 0, done.stderr
    logged(broker, f"audit(?=.*{name}).*{CLIENT}")


@pytest.mark.parametrize(
    ("header", "shown"),
    [
        pytest.param(version_1("2001:db8::1"), "[2001:db8::1]:4000", id="v1-ipv6"),
        pytest.param(version_2("2001:db8::1"), "[2001:db8::1]:4000", id="v2-ipv6"),
        pytest.param(version_2("::ffff:192.0.2.1"), "192.0.2.1:4000", id="mapped"),
        pytest.param(version_2("192.0.2.1", b"\xea\x08\0" + bytes(2048)), "192.0.2.1:4000", id="tlv"),
        pytest.param(b"PROXY UNKNOWN\r\n", PROXY, id="unknown"),
        pytest.param(LOCAL, PROXY, id="local"),
    ],
)
def test_a_header_may_arrive_in_pieces(broker, name, header, shown):
    with dial(broker.stomp) as connection:
        for piece in (header[:1], header[1:14], header[14:-1], header[-1:] + connect_frame(name)):
            # Other clients are served meanwhile, which also gives the broker time to read each piece.
            assert answer(broker.stomp, LOCAL + b"CONNECT\n\n\0").startswith(b"CONNECTED")
            connection.sendall(piece)
        assert connection.recv(9) == b"CONNECTED"
        assert address_of(broker, name).startswith(shown)


def test_failed_logins_lock_out_one_client_of_the_proxy(broker, name):
    for attempt in range(4):
        assert answer(broker.stomp, version_2("192.0.2.66") + connect_frame(name, attempt)).startswith(b"ERROR")
    assert b"too many" in answer(broker.stomp, version_2("192.0.2.66") + connect_frame(name))
    assert answer(broker.stomp, version_2("192.0.2.67") + connect_frame(name)).startswith(b"CONNECTED")
    logged(broker, "audit: denied a login.*from=192.0.2.66")


@pytest.mark.parametrize(
    ("data", "reason"),
    [
        (b"CONNECT\n\n\0", "sent no PROXY header"),
        (b"PROXY TCP4 192.0.2.1\r\n", "PROXY header is malformed"),
        (SIGNATURE + b"\x21\x11\xff\xff", "PROXY header is larger"),
        pytest.param(b"PROXY TCP4", "did not arrive within 5s", marks=pytest.mark.long),
    ],
)
def test_a_listed_peer_must_send_a_valid_header(broker, data, reason):
    for key in ("stomp", "xmpp", "admin"):
        assert answer(broker.connector(key), data) == b""
        logged(broker, f"{reason}.*port={broker.connector(key)[1]}")


@pytest.mark.parametrize("header", [version_1, version_2])
def test_a_client_cannot_send_a_header_of_its_own(broker, name, header):
    for source, before in (("127.0.0.1", b""), (PROXY, version_2(CLIENT))):
        data = before + header("192.0.2.99")
        for scheme in SCHEMES["mqtt"]:
            assert answer(broker.connector("mqtt", scheme), data + connect_frame(name), source) == b""
        assert b" 400 " in answer(broker.address("admin"), data + b"GET /health HTTP/1.0\r\n\r\n", source)
    logged(broker, "it sent a PROXY header, which this port does not accept")
    assert "192.0.2.99" not in broker.log()


def test_health_checks_are_not_logged(broker):
    peers, before = set(), len(broker.log())
    for connector in CONNECTORS:
        for header in (b"", LOCAL, version_1("192.0.2.50")):
            for resets in (0, 1):
                with dial(broker.connector(*connector), header) as connection:
                    peers.add("{}:{}".format(*connection.getsockname()))
                    connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", resets, 0))
    assert answer(broker.stomp, version_1("192.0.2.51") + b"NONSENSE\n\n\0").startswith(b"ERROR")
    logged(broker, "192.0.2.51")
    log = broker.log()[before:]
    assert [peer for peer in (*peers, "192.0.2.50") if peer in log] == []


def test_stalled_headers_take_no_slot_and_the_oldest_gives_way(start_broker):
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    address = ("127.0.0.1", free_ports(1)[0])
    stomp_key = f'stomp = "tcp://127.0.0.1:{address[1]}?maximumConnections=1&proxyProtocol=::1+{PROXY}"'
    broker = start_broker(f"{stomp_key}\nclient_login = false")
    with ExitStack() as stack:
        for _ in range(1024):
            stack.enter_context(dial(address, b"PROXY "))
        assert answer(address, LOCAL + connect_frame("last")).startswith(b"CONNECTED")
        logged(broker, "it was the oldest of 1024")


def test_a_proxied_loopback_address_does_not_get_the_default_login(tmp_path):
    login = base64.b64encode(b"admin:admin")
    request = b"GET /api/v1/queues HTTP/1.1\r\nHost: localhost\r\nAuthorization: Basic " + login + b"\r\n\r\n"
    with Standalone(tmp_path, f'proxy_protocol = "{PROXY}"\nclient_login = false') as node:
        assert answer(node.address("admin"), request, "127.0.0.1").startswith(b"HTTP/1.1 200")
        for header in (version_1("127.0.0.1"), version_2("::1"), LOCAL):
            assert answer(node.address("admin"), header + request).startswith(b"HTTP/1.1 401")


def test_the_connectors_of_an_activemq_xml_get_second_ports(tmp_path):
    (host,) = loopback_hosts(1)
    (tmp_path / "activemq.xml").write_text(f"""
        <broker xmlns="http://activemq.apache.org/schema/core" persistent="false"><transportConnectors>
          <transportConnector uri="stomp://{host}:3701?maximumConnections=1"/>
          <transportConnector uri="stomp://{host}:3702?proxyProtocol=none"/>
          <transportConnector uri="auto://{host}:3703?proxyProtocol=::1,127.0.0.3"/>
        </transportConnectors></broker>""")
    command = [binary(), "serve", "--config", "activemq.xml", "--admin", "none", "--proxy-port-offset", "1000"]
    environment = clean_environment() | {"REPLICAMQ_PROXY_PROTOCOL": PROXY}
    with subprocess.Popen(command, cwd=tmp_path, env=environment) as process, ExitStack() as stack:
        stack.callback(process.terminate)
        until("the last port listens", lambda: process.poll() or accepts((host, 4703)))
        assert stack.enter_context(dial((host, 4701), LOCAL + connect_frame("a"))).recv(9) == b"CONNECTED"
        assert answer((host, 3701), connect_frame("b")) == b""
        assert not accepts((host, 4702))
        data = LOCAL + connect_frame("c")
        assert answer((host, 3703), data, "127.0.0.3") == answer((host, 4703), data) == b""
        assert answer((host, 4703), data, "127.0.0.3").startswith(b"CONNECTED")


@pytest.mark.parametrize(
    ("flags", "reason"),
    [
        ("--proxy-protocol true", "not an IP address or network"),
        ("--proxy-protocol 10.0.0.0/33", "not an IP address or network"),
        ("--proxy-protocol 10.0.0.5/8", "10.0.0.0/8 for the whole network"),
        ("--proxy-port-offset 1000", "no proxy is listed"),
        ("--proxy-protocol ::1 --proxy-port-offset 3", "61613 to 61616, which openwire uses"),
        ("--proxy-protocol ::1 --proxy-port-offset 10000", "beyond 65535"),
        ("--proxy-protocol ::1 --proxy-port-offset 1 --stomp 127.0.0.1:0", "use a fixed port"),
        ("--openwire udp://127.0.0.1:1?proxyProtocol=::1", "requires a TCP port"),
        ("--stomp 127.0.0.1:1?proxyProtocol=::1,10.0.0.0/8", "with + instead of a comma"),
        ("--admin 127.0.0.1:1?proxyProtocol=::1", "set the key proxy_protocol"),
    ],
)
def test_a_bad_setting_is_refused(flags, reason):
    done = replicamq("serve", "--check-config", "--store", "memory", *flags.split())
    assert done.returncode and reason in done.stderr, done.stderr
