"""Persistence adapters, data sources and lockers, mostly observed by restarting with another value."""

import re
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from database_server import is_installed
from installation import is_listening
from observations import texts
from support.brokers.nodes import until
from support.lacking import not_tested
from support.services.databases import Server
from variation import scenario

KEPT, GONE, NO_SERVICE = ["order"], [], None
JDBC = '<jdbcPersistenceAdapter dataSource="#source"/>'
POOL = "org.apache.commons.dbcp2.BasicDataSource"
FILTERS = """<filteredPersistenceAdapters><filteredKahaDB perDestination="true"><persistenceAdapter>
  <kahaDB/></persistenceAdapter></filteredKahaDB></filteredPersistenceAdapters>"""


@pytest.fixture(scope="module")
def server():
    if not is_installed("postgres"):
        not_tested("postgres is missing: run make deps")
    with Server("postgres") as started:
        yield started


@pytest.fixture
def database(server):
    """Tests name it before `broker`, so that the broker stops first."""
    created = server.create_database()
    yield created
    created.drop()


def data_source(database, kind=POOL, **changed):
    url = f"jdbc:postgresql://127.0.0.1:{database.server.port}/{database.name}"
    values = {"url": url, "user": database.user, "password": database.password, "database": database.name}
    values |= {"host": "127.0.0.1", "port": database.server.port}
    values |= {name: text.format(values[name]) for name, text in changed.items()}
    if kind.startswith("org.postgresql"):
        names = {"serverName": "host", "portNumber": "port", "databaseName": "database", "user": "user"}
    else:
        names = {"url": "url", "username": "user"}
    names["password"] = "password"
    listed = "".join(f'<property name="{name}" value="{values[key]}"/>' for name, key in names.items())
    return f'<bean id="source" class="{kind}">{listed}</bean>'


def serve(broker, adapter, beans=""):
    is_factory = adapter.startswith("<journalPersistenceAdapterFactory")
    wrapper = "persistenceFactory" if is_factory else "persistenceAdapter"
    return broker.serve(f"<{wrapper}>{adapter}</{wrapper}>", beans=beans)


def store_order(broker, adapter, beans=""):
    serve(broker, adapter, beans).stomp().send("/queue/q", "order")
    broker.stop()


def stored(broker, adapter, beans=""):
    try:
        serve(broker, adapter, beans).stomp().send("/queue/probe", "x")
    except AssertionError as error:
        print(error)
        return NO_SERVICE
    return texts(broker, "/queue/q")


@scenario(
    "kahaDB",
    "memoryPersistenceAdapter",
    outcomes={"<kahaDB/>": KEPT, "<memoryPersistenceAdapter/>": GONE},
)
def test_adapter(broker, value, expected):
    store_order(broker, value)
    assert stored(broker, value) == expected


@pytest.mark.parametrize("name", ["kahaDB", "mKahaDB"])
@scenario("kahaDB directory", "mKahaDB directory", outcomes={"first": KEPT, "second": GONE})
def test_directory(broker, name, value, expected):
    def adapter(directory):
        return f'<{name} directory="{broker.folder / directory}">{FILTERS if name == "mKahaDB" else ""}</{name}>'

    store_order(broker, adapter("first"))
    assert stored(broker, adapter(value)) == expected


@scenario(
    "statements tablePrefix",
    "statements messageTableName",
    outcomes={"EAST_ ORDERS": KEPT, "WEST_ ORDERS": GONE, "EAST_ BILLS": GONE},
)
@pytest.mark.long
def test_table_names(database, broker, value, expected):
    adapter = """<jdbcPersistenceAdapter dataSource="#source">
      <statements><statements tablePrefix="{}" messageTableName="{}"/></statements></jdbcPersistenceAdapter>"""
    store_order(broker, adapter.format("EAST_", "ORDERS"), data_source(database))
    # ActiveMQ gives this index the same name with every prefix.
    database.run("ALTER INDEX IF EXISTS pk_activemq_acks RENAME TO east_acks")
    assert stored(broker, adapter.format(*value.split()), data_source(database)) == expected


@pytest.mark.parametrize("name", ["jdbcPersistenceAdapter", "journalPersistenceAdapterFactory"])
@scenario(
    "jdbcPersistenceAdapter createTablesOnStartup",
    "journalPersistenceAdapterFactory createTablesOnStartup",
    outcomes={"true": [], "false": NO_SERVICE},
)
@pytest.mark.long
def test_creation_of_tables(database, broker, name, value, expected):
    # With the lock, ActiveMQ would wait for the tables forever.
    attributes = f'dataDirectory="{broker.folder}" useDatabaseLock="false" createTablesOnStartup="{value}"'
    assert stored(broker, f'<{name} dataSource="#source" {attributes}/>', data_source(database)) == expected


@scenario("BasicDataSource url", outcomes={"public": KEPT, "other": GONE})
def test_url(database, broker, value, expected):
    database.run(f"CREATE SCHEMA other AUTHORIZATION {database.user}")
    store_order(broker, JDBC, data_source(database, url="{}?currentSchema=" + value))
    assert stored(broker, JDBC, data_source(database)) == expected


@pytest.mark.parametrize("kind", [POOL, "org.postgresql.ds.PGSimpleDataSource"])
@scenario(
    "BasicDataSource username",
    "BasicDataSource password",
    "PGSimpleDataSource user",
    "PGSimpleDataSource password",
    outcomes={"user={}": [], "user=nobody": NO_SERVICE, "password=wrong": NO_SERVICE},
)
@pytest.mark.long
def test_database_login(database, broker, kind, value, expected):
    name, text = value.split("=")
    assert stored(broker, JDBC, data_source(database, kind, **{name: text})) == expected


@pytest.mark.parametrize("attribute", ["dataDirectory", "dataDirectoryFile"])
@scenario(
    "journalPersistenceAdapterFactory dataDirectory",
    "journalPersistenceAdapterFactory dataDirectoryFile",
    outcomes={"journal": KEPT, "conf/activemq.xml": NO_SERVICE},
)
@pytest.mark.long
def test_journal_directory(database, broker, attribute, value, expected):
    def adapter(directory):
        return f'<journalPersistenceAdapterFactory dataSource="#source" {attribute}="{broker.folder / directory}"/>'

    store_order(broker, adapter("journal"), data_source(database))
    assert stored(broker, adapter(value), data_source(database)) == expected


@scenario("journalPersistenceAdapter", outcomes={"journalPersistenceAdapter": KEPT, "kahaDB": GONE})
@pytest.mark.long
def test_journal_around_another_adapter(database, broker, value, expected):
    journal = f"""<bean xmlns="http://www.springframework.org/schema/beans"
      class="org.apache.activeio.journal.active.JournalImpl">
      <constructor-arg type="java.io.File" value="{broker.folder}/journal"/></bean>"""
    adapter = f"""<journalPersistenceAdapter directory="{broker.folder}"><journal>{journal}</journal>
      <persistenceAdapter>{JDBC}</persistenceAdapter>
      <taskRunnerFactory><taskRunnerFactory/></taskRunnerFactory></journalPersistenceAdapter>"""
    store_order(broker, adapter, data_source(database))
    assert stored(broker, "<kahaDB/>" if value == "kahaDB" else adapter, data_source(database)) == expected


def is_serving(broker):
    try:
        return is_listening(broker.port("stomp")) and bool(broker.stomp())
    except AssertionError:
        return False


@scenario("lease-database-locker lockAcquireSleepInterval", outcomes={"2000": True, "3600000": False})
@pytest.mark.long
def test_a_standby_waits_for_the_lease_of_a_killed_master(database, install, value, expected):
    adapter = """<jdbcPersistenceAdapter dataSource="#source" lockKeepAlivePeriod="200">
      <locker><lease-database-locker lockAcquireSleepInterval="{}" leaseHolderId="${{holder}}"/></locker>
      </jdbcPersistenceAdapter>"""
    master, standby = install("master"), install("standby")
    master.properties["holder"], standby.properties["holder"] = "master", "standby"
    serve(master, adapter.format(value), data_source(database))
    until("the master serves", lambda: is_serving(master))
    log = standby.folder / "log"
    log.touch()
    with ThreadPoolExecutor() as background:
        background.submit(serve, standby, adapter.format(2000), data_source(database))
        try:
            until("the standby waits", lambda: re.search("the lock is held|attempting to acquire", log.read_text()))
            master.kill()
            if expected:
                until("the standby serves", lambda: is_serving(standby))
            else:
                time.sleep(4.5)
                assert not is_serving(standby)
        finally:
            standby.kill()
