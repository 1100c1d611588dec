"""One master with a long lease, whose connections to the database fail around a commit."""

import threading
from contextlib import closing

import pytest

from load import Witness
from support.brokers.nodes import until
from support.networks.traffic import numbered
from tripwire import MARKER

QUEUE = "/queue/orders"


@pytest.fixture
def group(groups, database, link):
    groups.callback(link.restore)
    return groups.start(database, 1, sql_url=database.url(link.port))


def send_async(client, body):
    """Returns a function that tells how many receipts the message has got."""
    receipts = []
    client.inbox.on_receipt = lambda frame, inner=client.inbox.on_receipt: (receipts.append(frame), inner(frame))
    client.connection.send(QUEUE, body, headers={"persistent": "true", "receipt": "marked"})
    return lambda: [frame.headers["receipt-id"] for frame in receipts].count("marked")


def check_stored_once(group, database, client, receipts):
    """The same connection goes on, and the next master reads the same messages from the database."""
    until("the send is confirmed", receipts)
    client.send(QUEUE, b"after")
    assert receipts() == 1
    assert database.depths() == {"queue://orders": 3}
    group.stop()
    assert group.start().contents(QUEUE) == [b"before", MARKER, b"after"]


@pytest.fixture
def client(group):
    client = group.client()
    client.send(QUEUE, b"before")
    return client


@pytest.mark.mariadb
def test_a_commit_whose_reply_is_lost_is_confirmed_once_and_stored_once(group, database, link, client):
    link.lose_commit_reply(lambda: database.depths() == {"queue://orders": 2})
    check_stored_once(group, database, client, send_async(client, MARKER))
    assert link.tripped.is_set()


def test_a_commit_that_is_lost_is_repeated(group, database, link, client):
    link.lose_commit()
    check_stored_once(group, database, client, send_async(client, MARKER))
    assert link.tripped.is_set()


@pytest.mark.mariadb
def test_a_commit_that_arrives_after_the_reconnection_is_not_applied_twice(group, database, link, client):
    release = threading.Event()
    link.delay_commit(release)
    receipts = send_async(client, MARKER)
    try:
        until("the commit is held back", link.tripped.is_set)
        until("the master waits for the lock row or has ended the old session", lambda: database.waits() or receipts())
    finally:
        release.set()
    check_stored_once(group, database, client, receipts)


def test_a_send_is_confirmed_only_after_the_commit(group, database, link, client):
    link.stall_before_commit()
    receipts = send_async(client, MARKER)
    until("the proxy stalls", link.tripped.is_set)
    until("the lock row is locked", lambda: not database.run("SELECT ID FROM ACTIVEMQ_LOCK FOR UPDATE SKIP LOCKED"))
    assert (database.depths(), receipts()) == ({"queue://orders": 1}, 0)
    link.restore()
    check_stored_once(group, database, client, receipts)


@pytest.mark.parametrize(
    "kill", [pytest.param(False, id="clean", marks=pytest.mark.long), pytest.param(True, id="killed")]
)
def test_clients_stay_connected_and_wait_while_the_database_restarts(groups, database, kill):
    group = groups.start(database)
    client, consumer = group.client(), group.consumer(QUEUE, ack="client-individual")
    client.send(QUEUE, b"before")
    epoch = group.master().status()["epoch"]
    with database.server.stopped(kill):
        receipts = send_async(client, MARKER)
        until("the master logs the cause", lambda: "Connection refused" in group.brokers[0].log())
        assert receipts() == 0
    until("the send is confirmed", receipts)
    assert consumer.bodies(2) == [b"before", MARKER]
    assert group.master().status()["epoch"] == epoch
    assert database.depths() == {"queue://orders": 2}


@pytest.mark.long
def test_clients_wait_while_the_server_is_read_only_for_a_time(group, database, link, client):
    with database.read_only():
        link.cut()
        link.restore()
        receipts = send_async(client, MARKER)
        until("the master logs the cause", lambda: "read-only" in group.log())
        assert receipts() == 0
    check_stored_once(group, database, client, receipts)


def test_raising_the_epoch_stops_the_masters_writes(groups, database):
    group = groups.start(database, 1)
    with closing(Witness(group)) as witness:
        witness.progress()
        witness.worker.stop()
        until("all sends are confirmed", lambda: len(witness.confirmed) == len(witness.sent))
        before = database.depths()
        database.run("UPDATE ACTIVEMQ_LOCK SET EPOCH = EPOCH + 1, BROKER_NAME = 'another'")
        witness.send()
        witness.dismissed()
    assert len(witness.confirmed) == len(witness.sent) - 1
    assert database.depths() == before
    database.expire_lease()
    assert group.contents(witness.queue) == witness.confirmed


def test_a_master_stops_when_the_database_has_lost_confirmed_transactions(groups, database):
    """As after a failover of the database to an asynchronous replica."""
    group = groups.start(database, 1)
    client = group.client()
    client.send(QUEUE, b"before")
    database.run("UPDATE ACTIVEMQ_LOCK SET LAST_ENTRY = 0")
    receipts = send_async(client, MARKER)
    until("the master closes its client", lambda: client.inbox.gone)
    assert (receipts(), database.depths()) == (0, {"queue://orders": 1})
    assert "the database has lost committed transactions" in group.log()


@pytest.mark.only("postgres")
def test_concurrent_sends_share_commits(database, link, client):
    """PostgreSQL records the transaction that inserted each row."""
    link.freeze()
    for body in numbered(200):
        client.connection.send(QUEUE, body, headers={"persistent": "true"})
    link.restore()
    client.send(QUEUE, b"last")
    ((rows, transactions),) = database.run("SELECT COUNT(*), COUNT(DISTINCT xmin::text) FROM ACTIVEMQ_MSGS")
    assert int(rows) == 202 and int(transactions) < 100
