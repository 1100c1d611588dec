"""Creating the tables, logging in, and the errors that end a broker at its first start."""

import re
from urllib.parse import quote

import pytest

from support.activemq.broker import HOME
from support.activemq.jdbc import activemq_on, missing_jars
from support.brokers.doors import authority
from support.brokers.nodes import replicamq, until
from support.clients.stomp import Client
from support.lacking import not_tested
from support.networks.traffic import numbered
from support.services.databases import TABLES

MYSQL = ("mariadb", "mysql")
INVALID_CONFIGURATION = 2
ODD_PASSWORD = "p@ss:w/rd?&=# %41é"


def refusal(groups, database, code=1, **keys):
    """The error of a broker that exits at startup."""
    output = groups.create(database, 1, **keys).brokers[0].refusal(code)
    assert database.password not in output
    return output[re.search("(?m)^error: ", output).start() :]


def check_works(groups, database, **keys):
    group = groups.start(database, 1, **keys)
    group.send("/queue/orders", [b"order"])
    assert group.contents("/queue/orders") == [b"order"]
    return group


def schema(database, *options):
    done = replicamq("sql", "schema", "--dialect", "postgres" if database.is_postgres else "mysql", *options)
    assert done.returncode == 0, done.stderr
    return done.stdout


def user_with(database, rights):
    """The keys for a new user who has only these rights on the existing tables."""
    user = database.server.create_user(database.password)
    database.run(f"GRANT {rights} ON {'ALL TABLES IN SCHEMA public' if database.is_postgres else '*'} TO {user}")
    return {"sql_user": user}


@pytest.mark.mariadb
def test_the_printed_schema_serves_a_user_who_may_only_change_rows(groups, database):
    keys = {"sql_create_tables": False, "sql_table_prefix": "MQ_"}
    assert "sql schema" in refusal(groups, database, **keys)
    assert database.tables() == []
    ddl = schema(database, "--sql-table-prefix", "MQ_")
    database.run(ddl)
    assert database.tables() == ["MQ_" + table for table in TABLES]
    group = groups.start(database, **keys, **user_with(database, "SELECT, INSERT, UPDATE, DELETE"))
    one, two = group.brokers
    assert one.run("sql", "schema") == ddl
    group.send("/queue/orders", numbered(3))
    one.run("queue", "purge", "orders")
    group.send("/queue/orders", numbered(2))
    one.stop()
    assert group.contents("/queue/orders") == numbered(2)
    assert "ERROR" not in two.log()


def test_brokers_that_start_together_create_the_tables_once(groups, database):
    group = groups.create(database, 3)
    for broker in group.brokers:
        broker.spawn()
    until("all are ready", lambda: all(broker.passes("ready") for broker in group.brokers))
    assert sorted(broker.passes("master") for broker in group.brokers) == [False, False, True]
    assert database.count("ACTIVEMQ_LOCK") == 1


@pytest.mark.only("postgres", "mariadb")
def test_the_tables_of_activemq_stay_untouched(groups, database, tmp_path):
    if not HOME.exists() or missing_jars(database.server.kind):
        not_tested("ActiveMQ, its JDBC driver or its connection pool is missing: run make deps")
    activemq = activemq_on(tmp_path / "activemq", database, "256m")
    activemq.start()
    try:
        client = Client(("127.0.0.1", activemq.ports["stomp"]))
        client.send("/queue/orders", b"from ActiveMQ")
        client.close()
    finally:
        activemq.kill()

    def contents():
        columns = "SELECT table_name, column_name, data_type FROM information_schema.columns"
        columns += f" WHERE table_schema IN ('public', '{database.name}') AND LOWER(table_name) LIKE 'activemq%'"
        rows = [database.run(f"SELECT * FROM ACTIVEMQ_{table}") for table in ("ACKS", "LOCK", "MSGS")]
        return sorted(database.run(columns)), rows

    before = contents()
    assert database.depths() == {"queue://orders": 1}
    error = refusal(groups, database)
    assert all(word in error for word in ("ActiveMQ", "migrat", "sql_table_prefix")), error
    assert contents() == before
    check_works(groups, database, sql_table_prefix="REPLICAMQ_")
    assert contents() == before


def test_a_newer_schema_version_is_refused(groups, database):
    check_works(groups, database).stop()
    database.run("UPDATE ACTIVEMQ_LOCK SET SCHEMA_VERSION = 99")
    before = database.run("SELECT * FROM ACTIVEMQ_LOCK")
    assert "version 99" in refusal(groups, database)
    assert database.run("SELECT * FROM ACTIVEMQ_LOCK") == before


@pytest.mark.mariadb
def test_a_wrong_password_is_named(groups, database):
    error = refusal(groups, database, sql_password="not-the-secret")
    assert "password" in error and database.user in error and "not-the-secret" not in error


@pytest.mark.long
def test_a_missing_database_is_named(groups, database):
    if not database.is_postgres:
        # To a user without rights on it, MySQL does not reveal whether a database exists.
        database.run(f"GRANT ALL ON absent.* TO {database.user}")
    error = refusal(groups, database, sql_url=database.url().replace(database.name, "absent"))
    assert "absent" in error and re.search("(?i)does not exist|unknown database", error)


@pytest.mark.long
@pytest.mark.parametrize("rights", ["no CREATE", "SELECT, INSERT, UPDATE", "SELECT"])
def test_missing_rights_are_named(groups, database, rights):
    if rights != "no CREATE":
        database.run(schema(database))
    error = refusal(groups, database, **user_with(database, "SELECT" if rights == "no CREATE" else rights))
    assert re.search("(?i)permission denied|command denied", error)


@pytest.mark.long
def test_a_read_only_server_is_named(groups, database):
    database.run(schema(database))
    with database.read_only():
        assert "read-only" in refusal(groups, database)


@pytest.mark.long
@pytest.mark.only(*MYSQL)
def test_max_allowed_packet_must_be_4_mib_and_that_is_enough(groups, database):
    with database.server.setting("max_allowed_packet", 1 << 20):
        assert "max_allowed_packet" in refusal(groups, database)
    with database.server.setting("max_allowed_packet", 4 << 20):
        group = groups.start(database, 1)
        bodies = [b"\xff'\\" * 2_000_000] + [bytes([number]) * 200_000 for number in range(1, 30)]
        client = group.client()
        transaction = client.connection.begin()
        for body in bodies:
            client.send("/queue/large", body, transaction=transaction)
        client.with_receipt(client.connection.commit, transaction)
        group.stop()
        assert group.start().contents("/queue/large") == bodies


@pytest.mark.only("postgres")
def test_an_encoding_that_cannot_hold_every_name_is_refused(groups, new_database):
    database = new_database(options="ENCODING 'LATIN1' LOCALE 'C' TEMPLATE template0")
    assert "UTF8" in refusal(groups, database)


@pytest.mark.only("postgres")
def test_a_jdbc_url_selects_a_schema_and_the_first_server_that_answers(groups, database, link):
    link.cut()
    database.run(f"CREATE SCHEMA messaging AUTHORIZATION {database.user}")
    servers = f"127.0.0.1:{link.port},127.0.0.1:{database.server.port}"
    check_works(groups, database, sql_url=f"jdbc:postgresql://{servers}/{database.name}?currentSchema=messaging")
    assert (database.tables("messaging"), database.tables()) == (list(TABLES), [])


@pytest.mark.long
def test_an_unreachable_server_is_waited_for(groups, database):
    broker = groups.create(database, 1).brokers[0]
    with database.server.stopped():
        broker.spawn()
        until("the broker names the cause", lambda: broker.passes("live") and "refused" in broker.status()["no_master"])
        assert not broker.passes("ready") and not broker.accepts_clients()
    until("the broker serves", lambda: broker.passes("master"))


@pytest.mark.long
def test_tls_verifies_the_server(groups, database, tmp_path):
    full = "sslmode=verify-full" if database.is_postgres else "ssl-mode=VERIFY_IDENTITY"
    authority(tmp_path)
    for ca in (str(tmp_path / "ca.pem"), None):
        assert "certificate" in refusal(groups, database, sql_url=database.url(options=full), sql_tls_ca=ca)
    if not database.is_postgres:
        database.run(f"ALTER USER {database.user} REQUIRE SSL")
    check_works(groups, database, sql_url=database.url(options=full), sql_tls_ca=database.server.settings()["SQL_CA"])
    if database.is_postgres:
        sessions = f"SELECT ssl FROM pg_stat_ssl JOIN pg_stat_activity USING (pid) WHERE usename = '{database.user}'"
        assert {ssl for (ssl,) in database.run(sessions)} == {"t"}


POSTGRES_URLS = [
    "jdbc:postgresql://{at}?user={user}&password={password}",
    "jdbc:postgresql://{at}?user={user}&password={password}&ssl=true&sslrootcert={ca}&ApplicationName=mq",
    "postgresql://{user}:{password}@{at}",
]
MYSQL_URLS = [
    "jdbc:mysql://{at}?relaxAutoCommit=true&useSSL=false&user={user}&password={password}",
    "jdbc:mysql://{at}?user={user}&password={password}&sslMode=REQUIRED&serverTimezone=UTC&characterEncoding=UTF-8",
    "mariadb://{user}:{password}@{at}",
]


@pytest.mark.mariadb
@pytest.mark.parametrize("form", [0, 1, pytest.param(2, marks=pytest.mark.long)])
@pytest.mark.matrix
def test_urls_work_as_users_have_them_and_their_password_is_never_shown(groups, new_database, form):
    """The user is new, so MySQL's default login cannot use its cache, and needs TLS or RSA."""
    database = new_database(password=ODD_PASSWORD)
    url = (POSTGRES_URLS if database.is_postgres else MYSQL_URLS)[form].format(
        at=f"127.0.0.1:{database.server.port}/{database.name}",
        user=database.user,
        password=quote(ODD_PASSWORD, safe=""),
        ca=database.server.settings()["SQL_CA"],
    )
    group = check_works(groups, database, sql_url=url, sql_user=None, sql_password=None, log="trace")
    check_not_shown(group.master(), "p@ss", "p%40ss")


def check_not_shown(broker, *secrets):
    outputs = [broker.run("status"), broker.run("status", "--json"), broker.run("sql", "schema")]
    outputs += [broker.run("reload"), broker.run("serve", "--check-config")]
    for path in ("/admin/", "/metrics", "/api/v1/status"):
        response = broker.get(path)
        assert response.status == 200, path
        outputs.append(response.text)
    outputs += [broker.log()]
    assert [line for output in outputs for line in output.splitlines() if any(one in line for one in secrets)] == []


def test_the_password_comes_from_a_file(groups, database, tmp_path):
    file = tmp_path / "password"
    assert str(file) in refusal(groups, database, INVALID_CONFIGURATION, sql_password=None, sql_password_file=str(file))
    file.write_text(database.password + "\n")
    group = check_works(groups, database, sql_password=None, sql_password_file=str(file), log="trace")
    check_not_shown(group.master(), database.password)


@pytest.mark.only("postgres")
def test_a_malformed_url_is_refused_without_showing_its_password(groups, database):
    port = database.server.port
    for url in (
        "jdbc:oracle:thin:scott/{password}@127.0.0.1:{port}:orders",
        "postgres://user:{password}@127.0.0.1:port/orders",
        "jdbc:postgresql://127.0.0.1:{port}/orders?password={password}&sslmode=maybe",
    ):
        filled = url.format(password=database.password, port=port)
        assert "sql_url" in refusal(groups, database, INVALID_CONFIGURATION, sql_url=filled)
