"""Server settings that can lose committed transactions, and a database that has lost some."""

import contextlib
import shutil
import subprocess

import pytest

from support.brokers.nodes import until
from support.matrix import long_except
from support.networks.traffic import numbered
from support.services.databases import Server

QUEUE = "/queue/orders"
WARNING = "can lose confirmed messages"


@contextlib.contextmanager
def reloaded(server, name, value):
    """Changes a setting of PostgreSQL, also for the sessions that are open."""
    before = server.sql(f"SHOW {name}")
    server.sql(f"ALTER SYSTEM SET {name} = '{value}'; SELECT pg_reload_conf()")
    try:
        until("the setting applies", lambda: server.sql(f"SHOW {name}") == [[value]])
        yield
    finally:
        server.sql(f"ALTER SYSTEM RESET {name}; SELECT pg_reload_conf()")
        until("the setting is reset", lambda: server.sql(f"SHOW {name}") == before)


@pytest.mark.only("postgres")
@pytest.mark.parametrize(
    "configured", long_except(["on", "off", "local", "remote_write", "remote_apply"], "off", "local", "remote_write")
)
def test_commits_are_synchronous_whatever_the_server_is_set_to(groups, database, configured):
    """A column's default records the setting of the session that inserts the row."""
    with reloaded(database.server, "synchronous_commit", configured):
        group = groups.start(database, 1)
    database.run("ALTER TABLE ACTIVEMQ_MSGS ADD setting TEXT DEFAULT current_setting('synchronous_commit')")
    with reloaded(database.server, "synchronous_commit", "off"):
        group.send(QUEUE, numbered(3))
    expected = "remote_apply" if configured == "remote_apply" else "on"
    assert database.run("SELECT setting FROM ACTIVEMQ_MSGS") == [[expected]] * 3


@pytest.mark.only("postgres")
@pytest.mark.parametrize("end", ["pg_terminate_backend(pid, 10000)", "pg_cancel_backend(pid)"], ids=["ended", "cancel"])
def test_nothing_is_confirmed_while_the_synchronous_standby_is_absent(groups, database, end):
    """Ending or cancelling the wait commits locally, which is not enough either."""
    database.run(f"ALTER DATABASE {database.name} SET synchronous_commit = local")
    client = groups.start(database, 1).client()
    end_wait = (
        f"SELECT {end} FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND application_name <> 'replicamq-registry'"
    )
    with reloaded(database.server, "synchronous_standby_names", "absent"):
        until("commits wait", lambda: database.run("SELECT 1 FROM pg_stat_activity WHERE wait_event = 'SyncRep'"))
        client.connection.send(QUEUE, b"order", headers={"persistent": "true", "receipt": "sent"})
        for _ in range(3):
            until("the master waits for the standby", lambda: database.run(end_wait) or client.inbox.receipts)
        assert not client.inbox.receipts
    until("the send is confirmed", lambda: client.inbox.receipts)
    assert database.depths() == {"queue://orders": 1}


@pytest.mark.mariadb
def test_a_setting_that_becomes_unsafe_is_logged_once(groups, database):
    group, server = groups.start(database, 1), database.server
    until("the broker has registered", lambda: database.count("ACTIVEMQ_BROKERS"))
    assert WARNING not in group.log()
    names = ("fsync", "full_page_writes") if database.is_postgres else ("innodb_flush_log_at_trx_commit",)
    for name in names:
        with reloaded(server, name, "off") if database.is_postgres else server.setting(name, 2):
            until("the broker warns", lambda name=name: f"runs with {name}" in group.log())
    assert group.log().count(WARNING) == len(names)


@pytest.mark.long
@pytest.mark.only("mariadb", "mysql")
def test_a_binary_log_that_is_not_synced_is_logged(groups, kind):
    server = Server(kind)
    server.options = {"log-bin": "binlog", "sync-binlog": "1", "innodb-doublewrite": "0"}
    group = groups.start(groups.beneath.enter_context(server).create_database(), 1)
    until("the settings are checked", lambda: "innodb_doublewrite" in group.log())
    assert "sync_binlog" not in group.log()
    with server.setting("sync_binlog", 0):
        until("the broker warns", lambda: "set sync_binlog = 1" in group.log())


def reports(broker):
    """Whether the log, the status and the metrics report a rollback."""
    (metric,) = (
        line for line in broker.get("/metrics").text.splitlines() if line.startswith("replicamq_store_rolled_back")
    )
    codes = [problem["code"] for problem in broker.status()["problems"]]
    return "lost committed transactions" in broker.log(), "store_rolled_back" in codes, float(metric.split()[-1]) == 1


@pytest.mark.long
def test_every_broker_reports_a_database_that_returns_with_older_data(groups, kind):
    """An earlier copy of the server's files stands for an asynchronous replica. Both outages outlast the lease."""
    server = groups.beneath.enter_context(Server(kind))
    database = server.create_database()
    group = groups.start(database, lease="3s")
    data, copy = server.folder / "data", server.folder / "copy"

    @contextlib.contextmanager
    def outage():
        with server.stopped():
            yield
            until("nobody serves", lambda: not any(broker.accepts_clients() for broker in group.brokers))
        until("both are ready", lambda: all(broker.passes("ready") for broker in group.brokers))

    group.send(QUEUE, numbered(10))
    with outage():
        subprocess.run(["cp", "-a", data, copy], check=True)
    group.send(QUEUE, numbered(20, start=10))
    # A handover makes sure that both brokers have seen the last entry.
    former = group.master()
    assert [reports(broker) for broker in group.brokers] == [(False, False, False)] * 2
    former.stop()
    group.master()
    former.start()
    with outage():
        shutil.rmtree(data)
        copy.rename(data)
    until("both report the loss", lambda: all(all(reports(broker)) for broker in group.brokers))
    assert group.contents(QUEUE) == numbered(10)
