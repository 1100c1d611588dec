"""Replies of the database that are truncated, late or malformed. Each ends one connection, and the broker continues."""

import random
import re
from contextlib import closing
from pathlib import Path

import pytest

from load import Witness
from support.brokers.nodes import until
from support.faulty_proxy import FaultyProxy, Reply, corrupt, delay, garbage, replace, stall, truncate

pytestmark = pytest.mark.mariadb

QUEUE = "/queue/orders"
BODY = b"-a-stored-message-"
POSTGRES_MALFORMED = [
    b"D\xff\xff\xff\xf0",  # a row of 4 GiB
    b"D\0\0\0\0",  # shorter than its own header
    b"D\0\0\0\x0a\0\x01\x7f\xff\xff\xff",  # a value beyond the row's end
    b"E\0\0\0\x08M\xe9\0\0",  # an error in Latin-1, without a code
    b"R\0\0\0\x04",  # an empty login request
]
MYSQL_MALFORMED = [
    b"\0\0\0\x01",  # an empty packet
    b"\x01\0\0\x01\xff",  # an error without a code
    b"\x01\0\0\x01\x00",  # a success without fields
    b"\x09\0\0\x01\xfe\xff\xff\xff\xff\xff\0\0\0",  # a trillion columns
]


@pytest.fixture
def proxy(groups, database):
    return groups.beneath.enter_context(FaultyProxy(database.server.port, seed=1))


@pytest.fixture
def group(groups, database, proxy):
    """One broker that times out after 2 s, and keeps its clients when the lease lapses."""
    return groups.create(database, 1, sql_url=database.url(proxy.port), lease="4s", compatibility="activemq")


def malformed(database):
    return [replace(reply) for reply in (POSTGRES_MALFORMED if database.is_postgres else MYSQL_MALFORMED)]


def check_ledger(group, proxy, faults):
    rng = random.Random(1)
    with closing(Witness(group.start())) as witness:
        for fault in faults:
            witness.progress()
            proxy.inject(fault, skip=rng.randrange(8)).wait_until_closed()
        witness.progress()
        witness.worker.stop()
        until("all sends are confirmed", lambda: len(witness.confirmed) == len(witness.sent))
    group.stop()
    assert group.start().contents(witness.queue) == witness.confirmed


def test_faulty_replies_under_load_lose_and_repeat_nothing(group, database, proxy, is_long):
    faults = [*malformed(database), truncate, truncate, truncate, garbage, delay(600)]
    check_ledger(group, proxy, [*faults, stall] * 8 if is_long else faults)


@pytest.mark.long
def test_faulty_replies_inside_tls_lose_and_repeat_nothing(group, database, proxy, is_long):
    def corrupt_payload(data, rng):
        return Reply(data[:-16] + corrupt(data[-16:], rng).data)

    group.brokers[0].configure(sql_url=database.url(proxy.port, ""), sql_tls_ca=database.server.settings()["SQL_CA"])
    # The first one hits the handshake of a starting broker, which must not take it for a wrong certificate.
    proxy.inject(corrupt_payload, skip=1)
    check_ledger(group, proxy, [corrupt_payload, truncate, garbage] * (10 if is_long else 1))


@pytest.mark.long
def test_a_starting_broker_survives_a_faulty_reply_at_each_step(group, database, proxy):
    for step in range(48):
        faults = [truncate, *malformed(database)]
        for fault in faults if step < 5 else [faults[-step % len(faults)]]:
            injection = proxy.inject(fault, skip=step)
            group.start()
            injection.wait_until_closed()
            group.send(QUEUE, [b"order"])
            group.stop()


@pytest.mark.only("postgres")
def test_a_panic_in_the_driver_is_logged_and_ends_only_its_connection(group, proxy):
    proxy.inject(replace(b"R\0\0\0\x04"))
    group.start().send(QUEUE, [b"order"])
    assert "contained a panic" in group.log()


@pytest.mark.only("postgres")
def test_a_huge_length_is_refused_and_not_allocated(group, proxy):
    def peak_kib():
        status = Path(f"/proc/{group.brokers[0].process.pid}/status").read_text()
        return int(re.search(r"VmPeak:\s*(\d+)", status)[1])

    group.start()
    before = peak_kib()
    proxy.inject(replace(POSTGRES_MALFORMED[0])).wait_until_closed()
    assert peak_kib() - before < 2 << 20


def test_a_row_with_a_corrupt_length_is_read_again(group, database, proxy):
    group.start().send(QUEUE, [BODY])
    group.stop()
    ((stored,),) = database.run(
        f"SELECT {'encode(MSG, $$hex$$)' if database.is_postgres else 'HEX(MSG)'} FROM ACTIVEMQ_MSGS"
    )
    value = bytes.fromhex(stored)

    def shorten(data, _):
        at = data.index(value) - 1
        return Reply(data[:at] + bytes([data[at] - 1]) + data[at + 1 :])

    injection = proxy.inject(shorten, when=lambda data: value in data)
    assert group.start().contents(QUEUE) == [BODY]
    injection.wait_until_closed()


def test_a_corrupt_error_does_not_pass_for_a_commit(group, database, proxy):
    client = group.start().client()
    if database.is_postgres:
        # A deferred trigger fails after the statement has returned its row.
        database.run(
            "CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN RAISE 'not today'; END$$;"
            "CREATE CONSTRAINT TRIGGER refuse AFTER INSERT ON ACTIVEMQ_MSGS INITIALLY DEFERRED"
            " FOR EACH ROW EXECUTE FUNCTION refuse()"
        )
    else:
        database.run(
            "CREATE TRIGGER refuse BEFORE INSERT ON ACTIVEMQ_MSGS FOR EACH ROW"
            " SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'not today'"
        )

    def change_type(data, _):
        """To one that sqlx would skip, or to that of a result set."""
        at, kind = (data.index(b"SERROR") - 5, b"2") if database.is_postgres else (4, b"\x01")
        return Reply(data[:at] + kind + data[at + 1 :])

    client.connection.send(QUEUE, BODY, headers={"persistent": "true", "receipt": "sent"})
    for fault in (change_type, truncate):
        injection = proxy.inject(fault, when=lambda data: b"not today" in data)
        until("the connection ends", lambda injection=injection: injection.closed.is_set() or client.inbox.receipts)
        assert (client.inbox.receipts, database.depths()) == (set(), {})
    database.run("DROP TRIGGER refuse" + (" ON ACTIVEMQ_MSGS" if database.is_postgres else ""))
    until("the send is confirmed", lambda: client.inbox.receipts)
    assert database.depths() == {"queue://orders": 1}
