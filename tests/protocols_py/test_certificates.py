"""Every kind of TLS connector, and the client commands, with right and wrong certificates at each end."""

import itertools
import socket
import ssl
import subprocess

import pytest

from cluster_handle import free_ports
from support.brokers import doors
from support.brokers.nodes import WAIT_SECONDS, Standalone, replicamq, until
from support.brokers.servers import accepts, make_certificates

TUNNELS = itertools.count()
UPGRADE = (
    b"GET / HTTP/1.1\r\nHost: localhost\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
    b"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n"
)
STREAM = (
    b"<stream:stream to='localhost' version='1.0' "
    b"xmlns='jabber:client' xmlns:stream='http://etherx.jabber.org/streams'>"
)
# For each key and scheme: a first request, and a part of its response.
CONNECTORS = {
    ("stomp", "ssl"): (b"CONNECT\n\n\0", b"CONNECTED"),
    ("openwire", "ssl"): (b"\0\0\0\x16\x01ActiveMQ\0\0\0\x0c\x01\0\0\0\x04\0\0\0\0", b"ActiveMQ"),
    ("amqp", "ssl"): (b"AMQP\x03\x01\0\0", b"ANONYMOUS"),
    ("mqtt", "ssl"): (b"\x10\x0c\0\x04MQTT\x04\x02\0\0\0\0", b"\x20\x02\0\0"),
    **{(key, "wss"): (UPGRADE, b"HTTP/1.1 101") for key in ("stomp", "amqp", "mqtt")},
    ("openwire", "https"): (b"HEAD / HTTP/1.1\r\nHost: localhost\r\nclientID: a\r\n\r\n", b"HTTP/1.1 200"),
    ("ws_notification", "https"): (b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n", b"HTTP/1.1 "),
    ("xmpp", "ssl"): (STREAM, b"<mechanisms"),
    ("xmpp", "tcp"): (STREAM, b"<mechanisms"),
}


@pytest.fixture(scope="module")
def foreign(tmp_path_factory):
    """Its CA and its subjects have the same names as the trusted ones."""
    return make_certificates(tmp_path_factory.mktemp("foreign"))


@pytest.fixture(scope="module", params=["need", "want", "key store"])
def secured(request, tmp_path_factory, certificates):
    folder = tmp_path_factory.mktemp("secured")
    ports = dict(zip(CONNECTORS, free_ports(len(CONNECTORS)), strict=True))
    keys = {
        key: ",".join(f"{scheme}://127.0.0.1:{port}" for (of, scheme), port in ports.items() if of == key)
        for key, _ in CONNECTORS
    }
    if request.param == "key store":
        export = ("pkcs12", "-export", "-passout", "pass:secret", "-inkey", "broker.key", "-in", "broker.pem")
        doors.openssl(certificates, *export, "-out", folder / "keys.p12")
        trust = ["keytool", "-importcert", "-noprompt", "-file", certificates / "ca.pem", "-storepass", "secret"]
        subprocess.run([*trust, "-storetype", "JKS", "-keystore", folder / "ca.jks"], check=True, capture_output=True)
        keys |= {"tls_keystore": folder / "keys.p12", "tls_keystore_password": "secret"}
        keys |= {"tls_truststore": folder / "ca.jks", "tls_client_auth": "need"}
    else:
        keys |= {"tls_certificate": certificates / "broker.pem", "tls_key": certificates / "broker.key"}
        keys |= {"tls_client_ca": certificates / "ca.pem", "tls_client_auth": request.param}
    with Standalone(folder, "".join(f'{key} = "{value}"\n' for key, value in keys.items())):
        until("every connector listens", lambda: all(accepts(("127.0.0.1", port)) for port in ports.values()))
        yield ports, request.param == "want"


def ask(stream, request, expected):
    stream.sendall(request)
    response = b""
    while expected not in response:
        data = stream.recv(4096)
        if not data:
            raise ConnectionResetError(response)
        response += data


@pytest.mark.parametrize("connector", CONNECTORS, ids="+".join)
def test_a_connector_serves_only_with_trusted_certificates(secured, certificates, foreign, connector):
    ports, is_optional = secured

    def talk(trusted, identity):
        context = ssl.create_default_context(cafile=trusted / "ca.pem")
        if identity:
            context.load_cert_chain(identity / "orders.pem", identity / "orders.key")
        with socket.create_connection(("127.0.0.1", ports[connector]), WAIT_SECONDS) as plain:
            if connector == ("xmpp", "tcp"):
                ask(plain, STREAM, b"</stream:features>")
                ask(plain, b"<starttls xmlns='urn:ietf:params:xml:ns:xmpp-tls'/>", b"/>")
            with context.wrap_socket(plain, server_hostname="localhost") as stream:
                request, expected = CONNECTORS[connector]
                ask(stream, request.replace(b"clientID: a", b"clientID: %d" % next(TUNNELS)), expected)

    def is_served(identity):
        try:
            talk(certificates, identity)
        except (ssl.SSLError, ConnectionError):
            return False
        return True

    talk(certificates, certificates)
    with pytest.raises(ssl.SSLError):
        talk(foreign, certificates)
    assert is_served(None) == is_optional
    # With `want`, a wss:// connector requests no certificate.
    assert is_served(foreign) == (is_optional and connector[1] == "wss")


def test_the_client_commands_verify_the_broker_and_present_a_certificate(secured, certificates, foreign):
    def run(trusted, identity, *command):
        files = {"ca": trusted / "ca.pem", "certificate": identity / "orders.pem", "key": identity / "orders.key"}
        options = (f"--tls-{name}={file}" for name, file in files.items())
        return replicamq(*command, f"--broker=ssl://localhost:{secured[0]['stomp', 'ssl']}", *options)

    for command in (("send", "/queue/a", "x"), ("receive", "/queue/a", "--count", 1)):
        for wrong in ((foreign, certificates), (certificates, foreign)):
            refused = run(*wrong, *command)
            assert refused.returncode == 1 and "certificate" in refused.stderr, refused.stderr
        done = run(certificates, certificates, *command)
        assert done.returncode == 0, done.stderr
    assert done.stdout == "x\n"
