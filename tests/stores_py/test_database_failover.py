"""Switchovers and failovers of the database, and former primaries that are running again."""

from contextlib import closing

import pytest

from database_server import is_installed
from load import Load
from support.brokers.nodes import until
from support.brokers.standbys import LONG_LEASE
from support.lacking import not_tested
from support.networks.traffic import numbered
from support.services.databases import Database, Server
from tripwire import MARKER

QUEUE = "/queue/orders"
JOURNAL = {"sql_journal": True, "sql_journal_interval": "100ms"}
SEVERAL = "store_several_primaries"
MYSQL = ("mariadb", "mysql")


def send_async(client, body=MARKER):
    client.connection.send(QUEUE, body, headers={"persistent": "true", "receipt": "sent"})
    return lambda: "sent" in client.inbox.receipts


def problems(broker):
    return {problem["code"]: problem["summary"] for problem in broker.status()["problems"]}


def set_lease(database, end):
    """Also works on a read-only server."""
    writable = "SET default_transaction_read_only = off;" if database.is_postgres else ""
    database.run(f"{writable} UPDATE ACTIVEMQ_LOCK SET TIME = {end}")


def hosts(database, *ports):
    return database.url().replace(
        f"127.0.0.1:{database.server.port}", ",".join(f"127.0.0.1:{port}" for port in ports), 1
    )


@pytest.mark.mariadb
@pytest.mark.parametrize("keys", [{}, JOURNAL], ids=["direct", "journal"])
def test_a_privileged_user_writes_nothing_to_a_server_that_was_made_read_only(groups, database, keys):
    database.grant_everything()
    group = groups.start(database, 1, **keys)
    client = group.client()
    client.send(QUEUE, b"before")
    until("it is in the table", database.depths)
    with database.read_only():
        is_confirmed = send_async(client)
        until("the master notices", lambda: "read-only" in group.log() or database.count("ACTIVEMQ_MSGS") > 1)
        assert database.depths() == {"queue://orders": 1}
        assert keys or not is_confirmed()
    until("the send is stored", lambda: is_confirmed() and database.depths() == {"queue://orders": 2})


@pytest.mark.mariadb
def test_a_privileged_standby_does_not_take_the_lease_on_a_read_only_server(groups, database):
    database.grant_everything()
    group = groups.start(database)
    one, two = group.brokers
    one.kill()
    with database.read_only():
        set_lease(database, "0")
        until("the standby reacts", lambda: "read-only" in two.log() or two.passes("master"))
        assert database.run("SELECT EPOCH FROM ACTIVEMQ_LOCK") == [["1"]]
    assert group.master() is two


@pytest.mark.long
def test_a_standby_leaves_a_read_only_server_on_which_the_lease_is_still_renewed(groups, database):
    """A former primary replicates the renewals from its successor."""
    group = groups.start(database)
    with database.read_only():
        set_lease(database, "TIME + 60000")
        until("the standby notices", lambda: "read-only" in group.brokers[1].log())
        assert database.run("SELECT EPOCH FROM ACTIVEMQ_LOCK") == [["1"]]


@pytest.mark.mariadb
@pytest.mark.only(*MYSQL)
def test_a_transaction_that_is_open_when_the_server_becomes_read_only_is_not_committed(groups, database, link):
    database.grant_everything()
    groups.callback(link.restore)
    group = groups.start(database, 1, sql_url=database.url(link.port))
    link.stall_before_commit()
    is_confirmed = send_async(group.client())
    until("the proxy stalls", link.tripped.is_set)
    with database.read_only():
        link.restore()
        until("the master notices", lambda: "read-only" in group.log() or is_confirmed())
        assert (is_confirmed(), database.depths()) == (False, {})
    until("the send is confirmed", is_confirmed)


@pytest.mark.mariadb
@pytest.mark.only("mariadb")
def test_nothing_is_confirmed_when_the_wait_for_a_semi_synchronous_replica_is_killed(groups, kind):
    server = Server(kind)
    server.options = {"log-bin": "binlog", "sync-binlog": "1", "rpl-semi-sync-master-timeout": "3600000"}
    database = groups.beneath.enter_context(server).create_database()
    client = groups.start(database, 1).client()
    waiting = (
        "SELECT id FROM information_schema.processlist WHERE state LIKE '%semi-sync ACK%' AND info LIKE '%COMMIT%'"
    )
    with server.setting("rpl_semi_sync_master_enabled", 1):
        is_confirmed, killed = send_async(client), set()

        def kill_waits():
            for (session,) in server.sql(waiting):
                if session not in killed:
                    server.sql(f"KILL QUERY {session}")
                    killed.add(session)
            return len(killed) >= 3 or is_confirmed()

        until("the master has waited three times", kill_waits)
        assert not is_confirmed()
    until("the send is confirmed", is_confirmed)
    assert database.depths() == {"queue://orders": 1}


@pytest.mark.long
@pytest.mark.only("mariadb")
def test_sends_continue_after_the_timeout_of_semi_synchronous_replication(groups, kind):
    server = Server(kind)
    server.options = {"log-bin": "binlog", "sync-binlog": "1", "rpl-semi-sync-master-timeout": "500"}
    group = groups.start(groups.beneath.enter_context(server).create_database(), 1)
    for waits_alone in (1, 0):
        server.sql(f"SET GLOBAL rpl_semi_sync_master_wait_no_slave = {waits_alone}")
        with server.setting("rpl_semi_sync_master_enabled", 1):
            group.send(QUEUE, numbered(5))
    assert "cancelled" not in group.log()


class Pair:
    """Two servers that begin with the same database."""

    def __init__(self, groups, kind):
        if not is_installed(kind):
            not_tested(f"{kind} is missing: run make deps")
        server = groups.beneath.enter_context(Server(kind))
        self.groups, self.first = groups, server.create_database()

    def copy(self):
        """Returns the first server's copy, which is not running yet."""
        server = self.first.server.copy()
        self.groups.beneath.push(server)
        self.second = Database(server, self.first.name, self.first.user, self.first.password)
        return server

    def url(self):
        return hosts(self.first, self.first.server.port, self.second.server.port)


@pytest.fixture
def failed_over(groups, kind):
    """A broker that has moved to the second server and stored a message there. The first server is stopped."""
    pair = Pair(groups, kind)
    group = groups.start(pair.first, 1)
    group.send(QUEUE, [b"before"])
    group.stop()
    pair.first.server.stop()
    pair.copy().start()
    group.brokers[0].configure(sql_url=pair.url())
    group.start().send(QUEUE, [b"after"])
    return pair, group


def test_a_former_primary_that_can_commit_is_reported_and_never_used(failed_over):
    pair, group = failed_over
    (broker,) = group.brokers
    pair.first.server.start()
    broker.stop()
    assert group.start().depth("orders") == 2
    until(
        "it is reported", lambda: f"{pair.first.server.port} also accepts writes" in problems(broker).get(SEVERAL, "")
    )
    client = group.client()
    with pair.second.server.stopped():
        is_confirmed = send_async(client)
        until("the broker refuses it", lambda: "lacks committed transactions" in group.log() or client.inbox.gone)
    until("the send is confirmed", is_confirmed)
    assert (pair.first.depths(), pair.second.depths()) == ({"queue://orders": 1}, {"queue://orders": 3})
    with pair.first.read_only():
        until("the report ends", lambda: not {SEVERAL, "store_rolled_back"} & problems(broker).keys())


@pytest.mark.long
@pytest.mark.only("postgres")
def test_a_former_primary_that_waits_for_its_standby_is_left_although_its_data_is_the_latest(failed_over):
    """Its last transactions were never confirmed."""
    pair, group = failed_over
    group.stop()
    pair.first.server.start(options={"synchronous_standby_names": "*"})
    pair.first.run("SET synchronous_commit = local; UPDATE ACTIVEMQ_LOCK SET EPOCH = 9, LAST_ENTRY = 999")
    assert group.start().contents(QUEUE) == [b"before", b"after"]
    assert "store_rolled_back" not in problems(group.master())


@pytest.mark.long
def test_a_second_master_on_another_server_is_reported(groups, failed_over):
    pair, group = failed_over
    pair.first.server.start()
    groups.start(pair.first, 1, node="other")
    until("it is reported", lambda: "another broker holds the lease" in problems(group.master()).get(SEVERAL, ""))


@pytest.mark.long
def test_two_routes_to_one_server_are_not_reported(groups, database, link):
    group = groups.start(database, 1, sql_url=hosts(database, database.server.port, link.port))
    until("the second route is visited by two surveys", lambda: len(link.sockets) >= 6)
    assert SEVERAL not in problems(group.master())


def replicate(pair, binlog_format):
    """Gives the first server a synchronous replica, and returns the function that promotes it."""
    first = pair.first.server
    if first.is_postgres:
        with (first.folder / "data/pg_hba.conf").open("a") as rules:
            rules.write("host replication all 127.0.0.1/32 trust\n")
        first.stop()
        second = pair.copy()
        (second.folder / "data/standby.signal").touch()
        first.start(options={"synchronous_standby_names": "*"})
        second.start(options={"primary_conninfo": f"host=127.0.0.1 port={first.port} user=postgres"})

        def promote():
            first.sql("ALTER SYSTEM SET default_transaction_read_only = on; SELECT pg_reload_conf()")
            second.sql("SELECT pg_promote()")

        return promote
    first.sql("CREATE USER copier; GRANT REPLICATION SLAVE ON *.* TO copier")
    first.stop()
    second = pair.copy()
    logged = {"log-bin": "binlog", "sync-binlog": "1", "binlog-format": binlog_format}
    first.start(options={**logged, "server-id": "1", "rpl-semi-sync-master-enabled": "1"})
    second.start(options={"server-id": "2", "read-only": "1", "rpl-semi-sync-slave-enabled": "1"})
    source = f"MASTER_HOST = '127.0.0.1', MASTER_PORT = {first.port}, MASTER_USER = 'copier'"
    second.sql(f"CHANGE MASTER TO {source}; START SLAVE")

    def promote():
        ((position,),) = first.sql("SET GLOBAL read_only = 1; SELECT @@gtid_binlog_pos")
        assert second.sql(f"SELECT MASTER_GTID_WAIT('{position}', 60)") == [["0"]]
        first.sql("SET GLOBAL rpl_semi_sync_master_enabled = 0")
        second.sql("STOP SLAVE; RESET SLAVE ALL; SET GLOBAL read_only = 0")

    return promote


@pytest.mark.long
@pytest.mark.only("postgres", "mariadb")
@pytest.mark.parametrize(
    ("size", "keys", "binlog_format"),
    [(2, {"lease": None}, "MIXED"), (2, {"lease": LONG_LEASE}, "STATEMENT"), (1, JOURNAL, "ROW")],
    ids=["default", "long lease", "journal"],
)
def test_a_switchover_under_load_loses_nothing(groups, kind, size, keys, binlog_format):
    pair = Pair(groups, kind)
    pair.first.grant_everything()
    promote = replicate(pair, binlog_format)
    group = groups.start(pair.first, size, sql_url=pair.url(), **keys)
    load = groups.enter_context(closing(Load(group)))
    load.witness()
    promote()
    position = "SELECT LAST_ENTRY FROM ACTIVEMQ_LOCK"
    promoted_at = pair.second.run(position)
    until("the new primary is written", lambda: pair.second.run(position) != promoted_at)
    load.progress()
    assert "lost committed transactions" not in group.log()
    pair.first.server.stop(kill=True)
    load.check()
