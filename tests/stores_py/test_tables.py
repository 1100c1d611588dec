"""What a database administrator sees in the tables."""

import subprocess
import time
from contextlib import closing

import pytest

from cluster_handle import binary, clean_environment
from support.brokers.nodes import replicamq, until
from support.networks.traffic import Durable, numbered, remaining, take_and_leave
from support.services.databases import TABLES

ODD_NAMES = [
    "orders",
    "Orders",
    "orders ",
    "ordérs",
    "o'rders",
    'o"rders`',
    "x'); DROP TABLE ACTIVEMQ_MSGS; --",
    "100%_ $1",
    "📦",
    "📬",
    "é" * 512,
]


def has_depths(database, expected, prefix=""):
    until(f"the table holds {expected}", lambda: database.depths(prefix) == expected)


@pytest.mark.mariadb
def test_a_waiting_message_is_one_row_until_it_is_consumed(groups, database):
    group = groups.start(database, 1)
    assert database.tables() == list(TABLES)
    expires = int(time.time() * 1000) + 3_600_000
    group.send("/queue/invoices", [b"the body"], message_id="ID:shop-1:1:1:7", priority="9", expires=str(expires))
    group.send("/queue/orders", numbered(5))
    group.send("/queue/volatile", numbered(2), persistent="false")
    assert database.depths() == {"queue://invoices": 1, "queue://orders": 5}
    text = "encode(MSG, 'hex')" if database.is_postgres else "HEX(MSG)"
    columns = f"MSGID_PROD, MSGID_SEQ, EXPIRATION, PRIORITY, COALESCE(XID, 'none'), {text}"
    ((*fields, stored),) = database.run(f"SELECT {columns} FROM ACTIVEMQ_MSGS WHERE CONTAINER = 'queue://invoices'")
    assert fields == ["ID:shop-1:1:1", "7", str(expires), "9", "none"]
    assert b"the body" in bytes.fromhex(stored)

    positions = "SELECT ID FROM ACTIVEMQ_MSGS WHERE CONTAINER = 'queue://orders' ORDER BY ID"
    before = database.run(positions)
    consumer = group.consumer("/queue/orders", ack="client-individual")
    frames = consumer.take(5)
    assert database.run(positions) == before
    consumer.ack(frames[1])
    assert database.run(positions) == before[:1] + before[2:]
    for frame in frames[:1] + frames[2:]:
        consumer.ack(frame)
    assert database.depths() == {"queue://invoices": 1}


@pytest.mark.long
def test_the_lock_row_holds_a_lease_by_the_clock_of_the_database(groups, database):
    now = "EXTRACT(EPOCH FROM clock_timestamp())" if database.is_postgres else "UNIX_TIMESTAMP(NOW(3))"
    lock = f"SELECT ID, BROKER_NAME, EPOCH, SCHEMA_VERSION, TIME - {now} * 1000 FROM ACTIVEMQ_LOCK"
    group = groups.start(database, lease="120s")
    ((row, holder, epoch, version, left),) = database.run(lock)
    assert (row, holder, int(epoch), version) == ("1", "one", group.master().status()["epoch"], "1")
    assert 0 < float(left) <= 120_000
    group.fail_over()
    assert database.run(lock)[0][1:3] == ["two", str(int(epoch) + 1)]


def test_a_durable_subscription_is_one_row_and_keeps_its_messages(groups, database):
    group = groups.start(database, 1)
    audit = Durable(group, "/topic/prices", selector="region = 'north'")
    billing = Durable(group, "/topic/prices", "billing")
    rows = "SELECT CONTAINER, CLIENT_ID, SUB_NAME, COALESCE(SELECTOR, '') FROM ACTIVEMQ_ACKS ORDER BY SUB_NAME"
    assert database.run(rows) == [
        ["topic://prices", audit.client_id, "audit", "convert_string_expressions:region = 'north'"],
        ["topic://prices", billing.client_id, "billing", ""],
    ]
    group.send("/topic/prices", numbered(3), region="north")
    assert database.depths() == {"topic://prices": 3}
    client = audit.attach(ack="client")
    client.ack(client.take(3)[-1])
    audit.detach(client)
    acknowledged = "SELECT LAST_ACKED_ID FROM ACTIVEMQ_ACKS ORDER BY SUB_NAME"
    until("the position advances", lambda: int.__gt__(*(int(one) for (one,) in database.run(acknowledged))))
    assert database.depths() == {"topic://prices": 3}
    billing.delete()
    has_depths(database, {})
    assert [row[2] for row in database.run(rows)] == ["audit"]


@pytest.mark.long
@pytest.mark.parametrize("command", ["purge", "delete"])
def test_the_rows_of_a_purged_or_deleted_queue_go_despite_a_failover(groups, database, command):
    """Another session locks a row in the middle of the queue, which stops the deletion there until the master dies."""
    count = 100_000
    group = groups.start(database)
    one, two = group.brokers
    broker = "tcp://{}:{}".format(*one.address("stomp"))
    for _ in range(0, count, 20_000):
        load = ("--count", min(count, 20_000), "--size", 64, "--in-flight", 1000, "--quiet", "--broker", broker)
        assert replicamq("send", "/queue/doomed", *load).returncode == 0
    group.send("/queue/kept", numbered(3))
    assert database.depths() == {"queue://doomed": count, "queue://kept": 3}
    key = f"SELECT STORE_KEY FROM ACTIVEMQ_MSGS ORDER BY STORE_KEY LIMIT 1 OFFSET {count * 3 // 4}"
    with database.holding(f"SELECT ID FROM ACTIVEMQ_MSGS WHERE STORE_KEY = ({key})"):
        arguments = [binary(), "queue", command, "doomed", "--config", one.configuration]
        with subprocess.Popen(arguments, env=clean_environment(), stderr=subprocess.DEVNULL) as request:
            until("the deletion waits", database.waits)
            one.kill()
    database.expire_lease()
    assert group.master() is two
    if request.returncode != 0 and (left := group.depth("doomed")):
        has_depths(database, {"queue://doomed": left, "queue://kept": 3})
        two.run("queue", command, "doomed")
    assert group.depth("doomed") == 0
    group.send("/queue/doomed", [b"new"])
    has_depths(database, {"queue://doomed": 1, "queue://kept": 3})
    assert remaining(group.consumer("/queue/doomed"), group, "/queue/doomed") == [b"new"]
    assert group.contents("/queue/kept") == numbered(3)


def test_the_chunks_of_a_large_message_go_when_it_is_consumed(groups, database):
    group = groups.start(database, 1)
    state_bytes = "SELECT SUM(VALUE_BYTES) FROM ACTIVEMQ_STATE"
    group.send("/queue/large", [b"x" * 5_000_000])
    assert database.depths() == {"queue://large": 1}
    assert int(database.run(state_bytes)[0][0]) > 4_000_000
    take_and_leave(group, "/queue/large", 1)
    until("the chunks are deleted", lambda: int(database.run(state_bytes)[0][0]) < 100_000)
    assert database.depths() == {}


def test_two_groups_share_a_database_under_different_prefixes(groups, database):
    east = groups.start(database, 1, sql_table_prefix="EAST_")
    west = groups.start(database, 1, sql_table_prefix="west_")
    assert database.tables() == [prefix + table for prefix in ("EAST_", "WEST_") for table in TABLES]
    east.send("/queue/orders", numbered(2))
    west.send("/queue/orders", numbered(3, start=2))
    assert (database.depths("EAST_"), database.depths("west_")) == ({"queue://orders": 2}, {"queue://orders": 3})
    assert (east.contents("/queue/orders"), west.contents("/queue/orders")) == (numbered(2), numbered(3, start=2))


@pytest.mark.mariadb
def test_names_are_stored_exactly_whatever_the_defaults_of_the_database(groups, new_database, kind):
    database = new_database(options="" if kind == "postgres" else "CHARACTER SET latin1")
    group = groups.start(database)
    producer = group.client()
    # A client's name for a subscription can end in a blank, but a new queue's cannot.
    queues = [name for name in ODD_NAMES if name == name.strip()]
    for name in queues:
        producer.send(f"/queue/{name}", name.encode(), message_id=name)
    for name in ODD_NAMES:
        with closing(group.client(name.strip())) as reader:
            reader.subscribe("/topic/prices", **{"activemq.subscriptionName": name})
    assert database.depths() == {f"queue://{name}": 1 for name in queues}
    for name, count in [("orders", "1"), ("orders ", "0")]:
        assert database.run(f"SELECT COUNT(*) FROM ACTIVEMQ_MSGS WHERE CONTAINER = 'queue://{name}'") == [[count]]
    subscriptions = database.run("SELECT CLIENT_ID, SUB_NAME FROM ACTIVEMQ_ACKS")
    assert sorted(subscriptions) == sorted([name.strip(), name] for name in ODD_NAMES)
    group.fail_over()
    for name in queues:
        assert take_and_leave(group, f"/queue/{name}", 1) == [name.encode()]
    assert database.depths() == {}


@pytest.mark.only("postgres")
def test_a_long_name_fits_its_column_where_the_server_counts_bytes(groups, new_database):
    database = new_database(options="ENCODING 'SQL_ASCII' LOCALE 'C' TEMPLATE template0")
    group, topic = groups.start(database, 1, compatibility="activemq"), "/topic/" + "\u0436" * 600
    with closing(group.client("reader")) as reader:
        reader.subscribe(topic, **{"activemq.subscriptionName": "all"})
    group.send(topic, [b"price"])
    assert database.depths() == {"topic://" + "\u0436" * 546: 1}
    group.stop()
    reader = group.start().client("reader")
    reader.subscribe(topic, **{"activemq.subscriptionName": "all"})
    assert reader.bodies(1) == [b"price"]
