"""Database servers whose certificates are self-signed, of X.509 version 1, or name the host only in the CN."""

import shutil

import pytest

from database_server import is_installed
from support.brokers.doors import openssl
from support.lacking import not_tested
from support.services.databases import Server
from support.services.legacy_certificates import REQUIREMENTS, legacy_certificate


@pytest.mark.parametrize(
    ("form", "protocol"),
    [
        ("version-1", "TLSv1.2"),
        *(pytest.param(form, "TLSv1.3", marks=pytest.mark.long) for form in REQUIREMENTS),
    ],
)
def test_the_broker_connects_or_says_what_the_certificate_needs(groups, kind, tmp_path, form, protocol):
    if not is_installed(kind):
        not_tested(f"{kind} is missing: run make deps")
    legacy = legacy_certificate(tmp_path / "legacy", form)
    server = Server(kind, tls=True)
    shutil.copyfile(legacy / "server.pem", server.folder / "data/server.crt")
    shutil.copyfile(legacy / "server.key", server.folder / "data/server.key")
    server.options = {"ssl_max_protocol_version" if server.is_postgres else "tls-version": protocol}
    database = groups.beneath.enter_context(server).create_database()
    if not server.is_postgres:
        database.run(f"ALTER USER {database.user} REQUIRE SSL")
    requirement = None if form == "version-1" else REQUIREMENTS[form]
    legacy_certificate(tmp_path / "namesake", form)
    for options, host, trusted, error in [
        ("", "127.0.0.1", None, None),
        ("sslmode=require" if server.is_postgres else "sslMode=REQUIRED", "127.0.0.1", None, None),
        ("", "localhost", "ca.pem", requirement),
        ("", "localhost", "../namesake/ca.pem", "certificate"),
        ("", "localhost", "server.pem", None),
        ("", "127.0.0.1", "server.pem", "must list the host in its subjectAltName"),
    ]:
        url = database.url(options=options).replace("127.0.0.1", host)
        group = groups.create(database, 1, sql_url=url, sql_tls_ca=trusted and str(legacy / trusted))
        if error:
            assert error in group.brokers[0].refusal()
        else:
            group.start().send("/queue/orders", [b"order"])
            group.stop()
    assert database.count("ACTIVEMQ_MSGS") == (3 if requirement else 4)


@pytest.mark.long
def test_a_version_1_client_certificate_with_a_der_key_is_presented(groups, tmp_path):
    legacy = legacy_certificate(tmp_path / "legacy", "version-1")
    openssl(legacy, "pkcs8", "-topk8", "-nocrypt", "-in", "server.key", "-outform", "DER", "-out", "key.pk8")
    server = Server("postgres", tls=True)
    clients = shutil.copy(legacy / "ca.pem", server.folder / "data/clients.pem")
    shutil.chown(clients, clients.parent.owner())
    server.options = {"ssl_ca_file": clients.name}
    database = groups.beneath.enter_context(server).create_database()
    url = database.url(options=f"sslmode=require&sslcert={legacy}/server.pem&sslkey={legacy}/key.pk8")
    groups.create(database, 1, sql_url=url).start()
    assert ["/CN=localhost"] in database.run("SELECT client_dn FROM pg_stat_ssl")
