"""Every TLS mode of `sql_url` against real servers, with right and wrong certificates.

The server's certificate names 127.0.0.1 only, so `localhost` is a wrong host name.
`SSL_CERT_FILE` sets the system's CAs.
"""

import functools
import shutil
import time
from contextlib import ExitStack

import pytest

from database_server import is_installed
from support.brokers.doors import authority, issue
from support.brokers.nodes import until
from support.faulty_proxy import FaultyProxy
from support.lacking import not_tested
from support.services.databases import Server

pytestmark = pytest.mark.mariadb

MYSQL_MODES = {
    "disable": "DISABLED",
    "prefer": "PREFERRED",
    "require": "REQUIRED",
    "verify-ca": "VERIFY_CA",
    "verify-full": "VERIFY_IDENTITY",
}
WRONG_NAME = "not valid for name"
WRONG_CA = "invalid peer certificate"


@pytest.fixture(scope="module")
def pki(tmp_path_factory):
    folders = {name: tmp_path_factory.mktemp(name) for name in ("right", "wrong")}
    for folder in folders.values():
        authority(folder)
        issue(folder, "server", "subjectAltName=IP:127.0.0.1")
        issue(folder, "client", "extendedKeyUsage=clientAuth")
    return folders


@pytest.fixture(scope="module")
def servers(pki):
    """Replaces the shared servers with ones that use the right CA, also for client certificates."""
    with ExitStack() as stack:

        @functools.cache
        def server(kind):
            if not is_installed(kind):
                not_tested(f"{kind} is missing: run make deps")
            created = Server(kind, tls=True)
            data = created.folder / "data"
            for source, target in (
                ("server.pem", "server.crt"),
                ("server.key", "server.key"),
                ("ca.pem", "clients.crt"),
            ):
                shutil.copyfile(pki["right"] / source, data / target)
            (data / "clients.crt").chmod(0o644)
            if created.is_postgres:
                rules = data / "pg_hba.conf"
                rules.write_text("hostssl all +certified all scram-sha-256 clientcert=verify-ca\n" + rules.read_text())
            created.options = (
                {"ssl_ca_file": "clients.crt"} if created.is_postgres else {"ssl-ca": f"{data}/clients.crt"}
            )
            return stack.enter_context(created)

        yield server


@pytest.fixture
def check(groups, pki):
    """Expects a broker to store a message and read it back, or to exit with `error`."""

    def run(database, mode, ca=None, system="wrong", host="127.0.0.1", client=None, error=None, body=b"order"):
        options = [f"sslmode={mode}" if database.is_postgres else f"sslMode={MYSQL_MODES[mode]}"] if mode else []
        if client:
            options += [f"sslcert={pki[client]}/client.pem", f"sslkey={pki[client]}/client.key"]
        url = database.url(options="&".join(options)).replace("127.0.0.1", host)
        group = groups.create(database, 1, sql_url=url, sql_tls_ca=ca and f"{pki[ca]}/ca.pem")
        (broker,) = group.brokers
        broker.environment = {"SSL_CERT_FILE": f"{pki[system]}/ca.pem"}
        if error:
            assert error in broker.refusal()
            return
        group.start().send("/queue/orders", [body])
        if database.is_postgres:
            sessions = (
                f"SELECT ssl FROM pg_stat_ssl JOIN pg_stat_activity USING (pid) WHERE usename = '{database.user}'"
            )
            is_encrypted = mode != "disable" and "SQL_CA" in database.server.settings()
            assert {ssl for (ssl,) in database.run(sessions)} == {"t" if is_encrypted else "f"}
        group.stop()
        assert group.start().contents("/queue/orders")[-1] == body
        group.stop()

    return run


def require(database, what):
    if not database.is_postgres:
        database.run(f"ALTER USER {database.user} REQUIRE {what}")


@pytest.mark.long
def test_disable_does_not_encrypt(database, check):
    check(database, "disable")
    if not database.is_postgres:
        require(database, "SSL")
        check(database, "disable", error="refused the login")


@pytest.mark.long
@pytest.mark.parametrize("mode", ["prefer", "require"])
def test_modes_without_verification_encrypt_with_any_certificate(database, check, mode):
    require(database, "SSL")
    check(database, mode, system="right")
    check(database, mode, host="localhost")


@pytest.mark.parametrize("mode", ["require", "verify-ca", "verify-full", None])
@pytest.mark.matrix
def test_only_the_named_ca_is_trusted(database, check, mode):
    require(database, "SSL")
    check(database, mode, ca="wrong", system="right", error=WRONG_CA)
    check(database, mode, ca="wrong", host="localhost", error=WRONG_CA)
    check(database, mode, ca="right")
    check(database, mode, ca="right", host="localhost", error=WRONG_NAME if mode in ("verify-full", None) else None)


@pytest.mark.parametrize("mode", ["verify-ca", "verify-full"])
@pytest.mark.matrix
def test_a_certificate_from_a_system_ca_must_name_the_host(database, check, mode):
    check(database, mode, error=WRONG_CA)
    check(database, mode, system="right", host="localhost", error=WRONG_NAME)
    check(database, mode, system="right")


def test_a_client_certificate_is_presented(database, check):
    require(database, "X509")
    if database.is_postgres:
        database.run(f"CREATE ROLE certified ROLE {database.user}")
    for mode, ca in (("require", None), ("verify-full", "right")):
        check(database, mode, ca, error="refused the login")
        check(database, mode, ca, client="wrong", error="TLS with the database failed")
        check(database, mode, ca, client="right")


@pytest.mark.long
def test_a_large_message_passes_and_a_wrong_password_is_named(database, check):
    check(database, "verify-full", "right", body=b"0123456789" * 500_000)
    database.password = "another"
    check(database, "verify-full", "right", error="refused the login")


@pytest.mark.long
@pytest.mark.only("mysql")
def test_the_sha256_login_plugin_works_over_verified_tls(database, check):
    database.run(f"ALTER USER {database.user} IDENTIFIED WITH sha256_password BY '{database.password}'")
    check(database, "verify-full", "right")


@pytest.mark.long
@pytest.mark.only("postgres", "mariadb")
def test_only_prefer_accepts_a_server_without_tls(groups, kind, check):
    database = groups.beneath.enter_context(Server(kind)).create_database()
    check(database, "prefer")
    for mode, ca in (("require", None), ("verify-ca", "right"), ("verify-full", "right")):
        check(database, mode, ca, error="does not support TLS")


@pytest.mark.long
@pytest.mark.only("mariadb", "mysql")
def test_broken_handshakes_are_spaced_out_until_the_ca_file_is_corrected(groups, database, pki, tmp_path):
    """The server counts them toward `max_connect_errors`. The pauses between the first 20 add up to 27 s."""
    proxy, ca = groups.beneath.enter_context(FaultyProxy(database.server.port)), tmp_path / "ca.pem"
    shutil.copyfile(pki["right"] / "ca.pem", ca)
    client = groups.start(database, 1, sql_url=database.url(proxy.port, ""), sql_tls_ca=str(ca)).client()
    shutil.copyfile(pki["wrong"] / "ca.pem", ca)
    before, began = proxy.connections, time.monotonic()
    proxy.disconnect()
    client.connection.send("/queue/orders", b"order", headers={"persistent": "true", "receipt": "sent"})
    until("20 handshakes have failed", lambda: proxy.connections >= before + 20)
    assert time.monotonic() - began > 10
    shutil.copyfile(pki["right"] / "ca.pem", ca)
    until("the send is confirmed", lambda: client.inbox.receipts)
