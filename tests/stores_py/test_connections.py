"""Host lists, stalls, connection poolers and login methods."""

import shutil
import socket
import subprocess
import tempfile
import threading
import time
from contextlib import closing
from pathlib import Path

import pytest

from cluster_handle import free_ports
from database_server import unprivileged
from support.brokers.nodes import until
from support.clients.stomp import Bare, Client
from support.faulty_proxy import FaultyProxy, replace
from support.lacking import not_tested
from support.namespace import with_hosts
from support.networks.link import shut_down
from support.networks.traffic import numbered
from support.services.databases import Server
from tripwire import MARKER, Tripwire

QUEUE = "/queue/orders"


def host_list(database, first, second):
    return database.url(second).replace("://", f"://127.0.0.1:{first},")


@pytest.mark.long
def test_a_reconnection_starts_with_the_host_that_worked_last(groups, database, link):
    first = groups.beneath.enter_context(closing(Tripwire(database.server)))
    first.cut()
    client = groups.start(database, 1, sql_url=host_list(database, first.port, link.port)).client()
    first.restore()
    link.lose_commit()
    client.send(QUEUE, MARKER)
    assert (link.tripped.is_set(), link.markers, first.markers) == (True, 2, 0)


@pytest.mark.parametrize("first", ["refuses", pytest.param("is silent", marks=pytest.mark.long)])
@pytest.mark.mariadb
def test_each_address_of_a_name_is_tried_also_when_the_name_no_longer_resolves(groups, database, link, tmp_path, first):
    """The proxy gets the second address, because the resolver puts 127.0.0.1 first."""
    second = groups.beneath.enter_context(socket.create_server(("127.0.0.2", free_ports(1)[0])))
    port = second.getsockname()[1]
    threading.Thread(target=link.accept, args=(second, ("127.0.0.1", database.server.port)), daemon=True).start()
    groups.beneath.callback(shut_down, second)
    if first == "is silent":
        groups.beneath.enter_context(socket.create_server(("127.0.0.1", port)))
    hosts = tmp_path / "hosts"
    hosts.write_text("127.0.0.1 db.test\n127.0.0.2 db.test\n")
    group = groups.create(database, 1, sql_url=database.url(port).replace("127.0.0.1", "db.test"))
    group.brokers[0].wrapper = with_hosts(hosts)
    client = group.start().client()
    hosts.write_text("")
    link.lose_commit()
    client.send(QUEUE, MARKER)
    assert link.tripped.is_set()


@pytest.mark.timing
def test_the_master_moves_on_from_a_host_that_falls_silent(groups, database, link):
    """The master keeps its epoch, so it got to the second host without first becoming a standby."""
    groups.callback(link.restore)
    url = host_list(database, link.port, database.server.port)
    group = groups.start(database, 1, sql_url=url, lease="3s", compatibility="activemq")
    client = group.client()
    wait_for_roster(database)
    link.freeze()
    client.connection.send(QUEUE, b"order", headers={"persistent": "true", "receipt": "sent"})
    until("the send is confirmed", lambda: client.inbox.receipts or client.inbox.gone)
    assert (client.inbox.receipts, database.run("SELECT EPOCH FROM ACTIVEMQ_LOCK")) == ({"sent"}, [["1"]])


@pytest.mark.long
@pytest.mark.only("mariadb", "mysql")
def test_a_host_with_innodb_read_only_is_skipped(groups, database, kind):
    reader = groups.beneath.enter_context(Server(kind))
    reader.sql(
        f"CREATE DATABASE {database.name}; CREATE USER {database.user} IDENTIFIED BY '{database.password}';"
        f"GRANT ALL ON {database.name}.* TO {database.user}"
    )
    reader.stop()
    reader.start(options={"innodb-read-only": "1"})
    groups.start(database, 1, sql_url=host_list(database, reader.port, database.server.port)).send(QUEUE, [b"order"])
    assert database.depths() == {"queue://orders": 1}


def wait_for_roster(database):
    """A broker has read the list of brokers when it renews its entry."""
    first = until("the broker registers", lambda: database.run("SELECT TIME FROM ACTIVEMQ_BROKERS"))
    until("it renews its entry", lambda: database.run("SELECT TIME FROM ACTIVEMQ_BROKERS") != first)


def wait_until_lapsed(database, ms):
    until(
        "the lease lapses", lambda: time.time() * 1000 > int(database.run("SELECT TIME FROM ACTIVEMQ_LOCK")[0][0]) + ms
    )


@pytest.fixture
def start_behind_link(groups, database, link):
    def start(size=1, compatibility="activemq"):
        group = groups.start(database, size, sql_url=database.url(link.port), lease=None, compatibility=compatibility)
        groups.callback(link.restore)
        wait_for_roster(database)
        until("the master knows all brokers", lambda: len(group.master().roles()) == size)
        return group

    return start


@pytest.mark.long
@pytest.mark.timing
def test_a_single_broker_keeps_its_clients_through_a_stall_and_serves_none(database, link, start_behind_link):
    group = start_behind_link()
    group.send(QUEUE, [b"stored"])
    producer, consumer = group.client(), group.client()
    with closing(Client(group.stomp_address(), heartbeats=(2000, 2000))) as idle:
        link.freeze()
        wait_until_lapsed(database, 0)
        consumer.connection.subscribe(QUEUE, id="1")
        producer.connection.send(QUEUE, b"volatile", headers={"persistent": "false", "receipt": "sent"})
        wait_until_lapsed(database, 7000)
        assert not (idle.inbox.gone or producer.inbox.receipts or consumer.inbox.wait(1, 0))
        link.restore()
        assert consumer.bodies(2) == [b"stored", b"volatile"]
        idle.send(QUEUE, b"after")
    assert database.run("SELECT EPOCH FROM ACTIVEMQ_LOCK") == [["1"]]


@pytest.mark.timing
def test_no_burst_of_heartbeats_follows_a_stall(database, link, start_behind_link):
    """stomp.py discards the next frame after reading two newlines at once."""
    group = start_behind_link()
    with Bare(group.stomp_address()) as idle:
        idle.send(b"CONNECT\naccept-version:1.2\nhost:h\nheart-beat:0,2000\n\n\0")
        idle.frame()
        link.freeze()
        wait_until_lapsed(database, 4000)
        # The first read takes the backlog, and the second ends at a heartbeat.
        assert idle.socket.recv(100) and idle.socket.recv(100)
        last_beat = time.monotonic()
        link.restore()
        group.send(QUEUE, [b"after"])
        idle.send(b"DISCONNECT\nreceipt:r\n\n\0")
        beats = 0
        while idle.socket.recv(1) == b"\n":
            beats += 1
        assert beats <= 1 + (time.monotonic() - last_beat) // 1.5


@pytest.mark.long
@pytest.mark.parametrize(("size", "compatibility"), [(2, "activemq"), (1, "replicamq")])
def test_otherwise_a_stall_closes_the_clients(link, start_behind_link, size, compatibility):
    client = start_behind_link(size, compatibility).client()
    link.freeze()
    client.until(lambda: client.inbox.gone or client.inbox.errors, "disconnection")


def test_a_single_broker_that_was_replaced_during_a_stall_confirms_nothing(groups, database, link, start_behind_link):
    client = start_behind_link().client()
    link.freeze()
    groups.start(database, 1, node="successor").master()
    client.connection.send(QUEUE, b"late", headers={"persistent": "true", "receipt": "sent"})
    link.restore()
    until("the client is closed", lambda: client.inbox.gone)
    assert (client.inbox.receipts, database.depths()) == (set(), {})


@pytest.fixture
def pgbouncer(groups, database):
    """The port of a PgBouncer with its default settings, which include session mode."""
    program = shutil.which("pgbouncer") or shutil.which("/usr/sbin/pgbouncer")
    if not program:
        not_tested("PgBouncer is missing: run make deps")
    folder = Path(groups.beneath.enter_context(tempfile.TemporaryDirectory()))
    (port,) = free_ports(1)
    (folder / "users").write_text(f'"{database.user}" "{database.password}"\n')
    (folder / "pgbouncer.ini").write_text(
        f"[databases]\n{database.name} = host=127.0.0.1 port={database.server.port}\n"
        f"[pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = {port}\nunix_socket_dir =\nauth_file = users\n"
    )
    for path in (folder, *folder.iterdir()):
        path.chmod(0o755)
    process = groups.beneath.enter_context(subprocess.Popen([program, "pgbouncer.ini"], cwd=folder, **unprivileged()))
    groups.beneath.callback(process.kill)
    return port


@pytest.mark.only("postgres")
def test_pgbouncer_works_in_session_mode_and_its_refusals_end_the_broker(groups, database, pgbouncer):
    url = database.url(pgbouncer, options="")
    group = groups.start(database, sql_url=url)
    group.send(QUEUE, numbered(5))
    group.fail_over()
    assert group.contents(QUEUE) == numbered(5)
    for keys, cause in (
        ({"sql_password": "another"}, "authentication failed"),
        ({"sql_url": url.replace(database.name, "absent")}, "no such database"),
    ):
        assert cause in groups.create(database, 1, **{"sql_url": url, **keys}).brokers[0].refusal()


@pytest.mark.mariadb
def test_an_unsupported_login_method_ends_the_broker(groups, database):
    """The proxy asks for Kerberos or ed25519, which need further server packages."""
    proxy = groups.beneath.enter_context(FaultyProxy(database.server.port))
    if database.is_postgres:
        proxy.inject(replace(b"R\0\0\0\x08\0\0\0\x07"))
    else:
        proxy.inject(replace(b"\x30\0\0\x02\xfeclient_ed25519\0" + b"s" * 32), skip=1)
    error = groups.create(database, 1, sql_url=database.url(proxy.port)).brokers[0].refusal()
    assert "login method" in error and (database.is_postgres or "ed25519" in error)


@pytest.mark.mariadb
def test_a_unix_socket_replaces_the_host(groups, database):
    data = database.server.folder / "data"
    option = f"host={data}&port={database.server.port}" if database.is_postgres else f"socket={data}/mysql.sock"
    groups.start(database, 1, sql_url=database.url(options=option)).send(QUEUE, [b"order"])
    if database.is_postgres:
        sessions = f"SELECT DISTINCT client_port = -1 FROM pg_stat_activity WHERE usename = '{database.user}'"
    else:
        sessions = (
            f"SELECT DISTINCT host = 'localhost' FROM information_schema.processlist WHERE user = '{database.user}'"
        )
    assert database.run(sessions) in ([["t"]], [["1"]])
