"""<sslContext> and the TLS options of connectors."""

import shutil
import socket
import ssl
import subprocess
from contextlib import suppress

import pytest

from support.brokers.doors import issue, openssl
from support.brokers.nodes import WAIT_SECONDS, until
from support.brokers.servers import make_certificates
from test_connector_options import STOMP_CONNECT, connector
from test_wire_details import only_replicamq
from variation import scenario

CA_CONFIG = "[ca]\ndefault_ca=own\n[own]\ndatabase=index\ncrlnumber=number\ndefault_md=sha256\ndefault_crl_days=2\n"


def keytool(folder, arguments):
    command = ["keytool", "-J-XX:TieredStopAtLevel=1", *arguments.split(), "-noprompt", "-storepass", "secret"]
    subprocess.run(command, cwd=folder, check=True, capture_output=True)


def make_stores(folder):
    """The certificates of one CA as Java stores, and its revocation lists before and after it revokes `orders`."""
    folder.mkdir()
    make_certificates(folder)
    issue(folder, "billing", "extendedKeyUsage=clientAuth")
    openssl(
        folder,
        "pkcs12",
        "-export",
        "-in",
        "broker.pem",
        "-inkey",
        "broker.key",
        "-out",
        "ks",
        "-passout",
        "pass:secret",
    )
    keytool(folder, "-importcert -file ca.pem -keystore ts")
    for name, content in {"ca.cnf": CA_CONFIG, "index": "", "number": "01\n"}.items():
        (folder / name).write_text(content)
    for step in ("-gencrl -out empty.crl", "-revoke orders.pem", "-gencrl -out orders.crl"):
        openssl(folder, "ca", "-config", "ca.cnf", "-cert", "ca.pem", "-keyfile", "ca.key", *step.split())
    openssl(folder, "crl", "-in", "orders.crl", "-outform", "DER", "-out", "orders.der")


@pytest.fixture(scope="module")
def stores(tmp_path_factory):
    folder = tmp_path_factory.mktemp("stores")
    make_stores(folder / "own")
    make_stores(folder / "foreign")
    keytool(folder, "-importkeystore -srckeystore own/ks -srcstorepass secret -destkeystore jks -deststoretype JKS")
    return folder


def serve(broker, stores, options="", others="", **attributes):
    usual = {"keyStore": stores / "jks", "trustStore": stores / "own/ts"}
    usual |= {"keyStorePassword": "secret", "trustStorePassword": "secret"}
    listed = " ".join(f'{name}="{value}"' for name, value in (usual | attributes).items())
    broker.serve(f"<sslContext><sslContext {listed}/></sslContext>", connector("stomp", options, "stomp+ssl") + others)


def log_in(broker, stores, identity=None, version=ssl.TLSVersion.TLSv1_3):
    """The cipher suite and the TLS version of an accepted connection, or None."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.maximum_version = version
    context.load_verify_locations(stores / "own/ca.pem")
    if identity:
        context.load_cert_chain(stores / f"{identity}.pem", stores / f"{identity}.key")
    with (
        socket.create_connection(broker.address("stomp"), WAIT_SECONDS) as plain,
        suppress(ssl.SSLError, ConnectionError),
        context.wrap_socket(plain, server_hostname="localhost") as secure,
    ):
        secure.sendall(STOMP_CONNECT)
        if secure.recv(1024).startswith(b"CONNECTED"):
            return secure.cipher()[0], secure.version()
    return None


@scenario("sslContext keyStore", outcomes={"own": True, "foreign": False})
@pytest.mark.long
def test_key_store(broker, stores, value, expected):
    serve(broker, stores, keyStore=stores / value / "ks")
    assert bool(log_in(broker, stores)) == expected


@scenario("sslContext trustStore", outcomes={"own": True, "foreign": False})
def test_trust_store(broker, stores, value, expected):
    serve(broker, stores, "needClientAuth=true", trustStore=stores / value / "ts")
    assert bool(log_in(broker, stores, "own/orders")) == expected


@scenario(
    "sslContext keyStorePassword",
    "sslContext keyStoreKeyPassword",
    "sslContext trustStorePassword",
    outcomes={
        "keyStoreKeyPassword=secret": True,
        "keyStoreKeyPassword=wrong": False,
        "keyStorePassword=wrong": False,
        "trustStorePassword=wrong": False,
    },
)
@pytest.mark.long
def test_store_passwords(broker, stores, value, expected):
    passwords = dict([value.split("=")])
    if expected:
        serve(broker, stores, "needClientAuth=true", **passwords)
        assert log_in(broker, stores, "own/orders")
    else:
        with pytest.raises(AssertionError, match=r"password|UnrecoverableKey"):
            serve(broker, stores, "needClientAuth=true", **passwords)


@scenario(
    "sslContext crlPath",
    outcomes={
        "own/empty.crl": ["orders", "billing"],
        "own/orders.crl": ["billing"],
        "own/orders.der": ["billing"],
        "foreign/empty.crl": [],
    },
)
@pytest.mark.long
def test_revocation_list(broker, stores, value, expected):
    serve(broker, stores, "needClientAuth=true", crlPath=stores / value)
    assert [name for name in ("orders", "billing") if log_in(broker, stores, f"own/{name}")] == expected


@scenario(
    "transportConnector uri?needClientAuth",
    "transportConnector uri?wantClientAuth",
    outcomes={
        "": [True, True, True],
        "wantClientAuth=true": [True, True, False],
        "needClientAuth=true": [False, True, False],
        "transport.needClientAuth=true": [False, True, False],
    },
)
def test_client_certificates_apply_to_one_connector(broker, stores, value, expected):
    serve(broker, stores, value, connector("ssl", "wantClientAuth=true"))
    assert [bool(log_in(broker, stores, it)) for it in (None, "own/orders", "foreign/orders")] == expected


@scenario("transportConnector uri?enabledProtocols", outcomes={"TLSv1.2": "TLSv1.2", "TLSv1.2,TLSv1.3": "TLSv1.3"})
def test_tls_versions(broker, stores, value, expected):
    serve(broker, stores, f"transport.enabledProtocols={value}")
    assert log_in(broker, stores)[1] == expected


@scenario(
    "transportConnector uri?enabledCipherSuites",
    outcomes={
        "TLS_CHACHA20_POLY1305_SHA256": "TLS_CHACHA20_POLY1305_SHA256",
        "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,TLS_RSA_WITH_AES_128_CBC_SHA": "ECDHE-ECDSA-AES128-GCM-SHA256",
    },
)
def test_cipher_suites(broker, stores, value, expected):
    serve(broker, stores, f"transport.enabledCipherSuites={value}")
    assert log_in(broker, stores)[0] == expected


@only_replicamq
@pytest.mark.parametrize(
    ("suites", "warning", "serves_1_2"),
    [
        ("TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256", "no suite fits the type of the broker's key", True),
        ("TLS_AES_128_GCM_SHA256,TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA", "not applied to TLS 1.2", True),
        ("TLS_AES_128_GCM_SHA256", "refuses TLSv1.2", False),
    ],
)
@pytest.mark.long
def test_cipher_lists_that_lock_clients_out_are_named(broker, stores, suites, warning, serves_1_2):
    serve(broker, stores, f"transport.enabledCipherSuites={suites}")
    assert warning in (broker.folder / "log").read_text()
    assert bool(log_in(broker, stores, version=ssl.TLSVersion.TLSv1_2)) == serves_1_2


@only_replicamq
def test_a_changed_revocation_list_applies_unless_it_is_invalid(broker, stores):
    path = shutil.copy(stores / "own/empty.crl", broker.conf / "crl")
    serve(broker, stores, "needClientAuth=true", crlPath=path)
    assert log_in(broker, stores, "own/orders")
    path.write_text((stores / "own/orders.crl").read_text(), encoding="utf-8-sig")
    until("the certificate is refused", lambda: not log_in(broker, stores, "own/orders"))
    path.write_text("truncated")

    def is_reported():
        assert log_in(broker, stores, "own/billing")
        return "not a valid revocation list" in (broker.folder / "log").read_text()

    until("the invalid list is reported", is_reported)
    assert not log_in(broker, stores, "own/orders")


@only_replicamq
def test_a_file_without_a_revocation_list_stops_the_broker(broker, stores):
    with pytest.raises(AssertionError, match="not a valid revocation list"):
        serve(broker, stores, "needClientAuth=true", crlPath=stores / "own/ca.pem")
