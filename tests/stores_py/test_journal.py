"""Journaled mode: one broker confirms from its local log, and writes to the database in the background."""

import shutil
from contextlib import closing

import pytest

from load import Load
from support.brokers.nodes import until
from support.networks.traffic import numbered, take_and_leave
from tripwire import MARKER

OFTEN, NEVER = "200ms", "1h"


def journaled(groups, database, interval=OFTEN, **keys):
    return groups.create(database, 1, sql_journal=True, sql_journal_interval=interval, **keys)


def has_depths(database, expected):
    until(f"the table holds {expected}", lambda: database.depths() == expected)


def check_refused(group):
    output = group.brokers[0].refusal()
    assert "journal" in output and "accept-loss" in output, output


def test_only_messages_that_wait_reach_the_database(groups, database, link):
    """A checkpoint can catch the one message that is under way, so a few of the quick ones may be written."""
    group = journaled(groups, database, "1s", sql_url=database.url(link.port)).start()
    assert group.master().status()["store"] == "sql_journal"
    client = group.consumer("/queue/quick", ack="client-individual")
    for _ in range(100):
        client.send("/queue/quick", MARKER)
        client.ack(client.take(1)[0])
    group.send("/queue/waiting", [MARKER] * 5)
    has_depths(database, {"queue://waiting": 5})
    assert 5 <= link.markers < 50
    take_and_leave(group, "/queue/waiting", 2)
    has_depths(database, {"queue://waiting": 3})


def test_a_kill_before_the_checkpoint_loses_nothing(groups, database):
    group = journaled(groups, database).start()
    broker = group.master()
    group.send("/queue/orders", numbered(5))
    has_depths(database, {"queue://orders": 5})
    broker.stop()
    broker.configure(sql_journal_interval=NEVER).start()
    group.send("/queue/orders", numbered(10, start=5))
    assert take_and_leave(group, "/queue/orders", 3) == numbered(3)
    broker.kill()
    database.expire_lease()
    assert database.depths() == {"queue://orders": 5}
    broker.configure(sql_journal_interval=OFTEN).start()
    has_depths(database, {"queue://orders": 12})
    assert group.contents("/queue/orders") == numbered(12, start=3)


def test_kills_during_checkpoints_lose_nothing(groups, database, is_long):
    group = journaled(groups, database, "100ms").start()
    load = groups.enter_context(closing(Load(group)))
    for _ in range(30 if is_long else 3):
        broker = load.witness().broker
        broker.kill()
        database.expire_lease()
        broker.start()
    load.check()
    has_depths(database, {})


def test_sends_are_confirmed_while_the_database_is_down(groups, database):
    group = journaled(groups, database, lease=None).start()
    client = group.client()
    client.send("/queue/orders", b"before")
    has_depths(database, {"queue://orders": 1})
    with database.server.stopped(kill=True):
        for body in numbered(20):
            client.send("/queue/orders", body)
        until("a checkpoint fails", lambda: "refused" in group.log())
        client.send("/queue/orders", b"during")
    has_depths(database, {"queue://orders": 22})
    client.subscribe("/queue/orders")
    assert client.bodies(22) == [b"before", *numbered(20), b"during"]


def test_a_second_broker_is_refused(groups, database):
    """The copy waits to see whether the lease is renewed, which happens every second."""
    group = journaled(groups, database, lease="6s").start()
    first = group.master()
    group.send("/queue/orders", numbered(2))
    check_refused(journaled(groups, database))
    check_refused(groups.create(database, 1))
    first.stop()
    check_refused(journaled(groups, database))
    check_refused(groups.create(database, 1))
    copy = journaled(groups, database, node="copy")
    shutil.copytree(first.folder / "data", copy.brokers[0].folder / "data")
    first.start()
    assert "one" in copy.brokers[0].refusal()
    group.send("/queue/orders", numbered(1, start=2))
    has_depths(database, {"queue://orders": 3})
    # The copy lacks what the database has received since.
    first.stop()
    assert "journal" in copy.brokers[0].refusal()
    assert group.start().contents("/queue/orders") == numbered(3)


def test_accept_loss_releases_the_database_and_the_old_journal_is_refused(groups, database):
    old = journaled(groups, database).start()
    lost = old.master()
    old.send("/queue/orders", numbered(3))
    has_depths(database, {"queue://orders": 3})
    lost.stop()
    lost.configure(sql_journal_interval=NEVER).start()
    old.send("/queue/orders", [b"only in the journal"])
    lost.kill()
    database.expire_lease()

    new = journaled(groups, database)
    broker = new.brokers[0]
    check_refused(new)
    broker.run("cluster", "accept-loss", "--dry-run")
    check_refused(new)
    broker.run("cluster", "accept-loss")
    new.start().send("/queue/orders", [b"new"])
    broker.stop()
    assert "journal" in lost.refusal()
    assert new.start().contents("/queue/orders") == [*numbered(3), b"new"]


def test_accept_loss_is_refused_while_the_journals_broker_runs(groups, database):
    group = journaled(groups, database).start()
    assert journaled(groups, database).brokers[0].command("cluster", "accept-loss").returncode == 1
    group.send("/queue/orders", [b"kept"])
    has_depths(database, {"queue://orders": 1})


def test_a_database_moves_into_journaled_mode_and_out_of_it(groups, database):
    plain = groups.start(database, 1)
    plain.send("/queue/orders", [b"plain"])
    plain.stop()
    group = journaled(groups, database, NEVER).start()
    group.send("/queue/orders", [b"journaled"])
    group.stop()
    assert database.depths() == {"queue://orders": 2}
    group.brokers[0].run("cluster", "accept-loss")
    assert plain.start().contents("/queue/orders") == [b"plain", b"journaled"]
    plain.stop()
    has_depths(database, {})


@pytest.mark.long
@pytest.mark.timing
def test_an_outage_shows_in_the_status_and_a_failed_last_checkpoint_in_the_log(groups, database):
    group = journaled(groups, database, NEVER, lease="1500ms").start()
    broker = group.master()

    def is_reported():
        return "store_unavailable" in [one["code"] for one in broker.status()["problems"]]

    with database.server.stopped():
        until("the outage is reported", is_reported)
    until("the outage has ended", lambda: not is_reported())
    with database.server.stopped():
        group.send("/queue/orders", numbered(3))
        broker.stop()
    assert "the last checkpoint failed" in broker.log()
    assert "the database has the whole journal" not in broker.log()
    broker.start().stop()
    assert "from the journal that the database lacked" in broker.log()
    assert "the database has the whole journal" in broker.log()
    assert database.depths() == {"queue://orders": 3}
