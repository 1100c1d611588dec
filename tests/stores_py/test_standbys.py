"""One master and its standbys, on a shared directory and on a database."""

import random
import time
from pathlib import Path

import pytest

from support.brokers.nodes import until
from support.lacking import not_tested
from support.networks.traffic import Durable, numbered, remaining, take_and_leave

CHECKS = ("live", "ready", "master")


def passed(broker):
    return [check for check in CHECKS if broker.passes(check)]


def has_roles(broker, **roles):
    until(f"{broker.name} reports {roles}", lambda: broker.roles() == roles)


def test_standbys_keep_their_ports_closed_and_name_the_holder(groups, store):
    one, *standbys = groups.start(store, 3).brokers
    assert (passed(one), one.accepts_clients()) == (list(CHECKS), True)
    for standby in standbys:
        assert (passed(standby), standby.accepts_clients()) == (["live", "ready"], False)
        assert standby.get("/health/master", login=False).status == 503
        (line,) = (line for line in standby.log().splitlines() if "standby: the lock is held by one (" in line)
        assert f":{one.address('stomp')[1]}" in line
    for broker in (one, *standbys):
        has_roles(broker, one="master", two="standby", three="standby")
        status = broker.status()
        expected = {"store": store.mode, "zookeeper": "unused", "replicas": 1, "master": "one", "node": broker.name}
        assert {key: status[key] for key in expected} == expected
        assert status["store_location"].endswith("/" + store.name)
        assert status["broker_name"] == store.name
        assert all(member["is_in_sync"] for member in status["members"])
        assert status["problems"] == []
    assert ["two", "standby"] in [line.split()[:2] for line in standbys[0].run("status").splitlines()]


def test_a_standby_forwards_admin_requests(groups, store):
    group = groups.start(store)
    one, two = group.brokers
    group.send("/queue/orders", numbered(3))
    assert two.get("/api/v1/queues/orders").json()["status"]["depth"] == 3
    two.run("queue", "purge", "orders", "--max", 2)
    assert "orders" in two.run("queue", "list")
    assert "orders" in two.get("/admin/queues").text
    assert group.contents("/queue/orders") == numbered(1, start=2)
    refused = two.command("cluster", "transfer")
    assert refused.returncode == 1 and "stop" in refused.stderr.lower()
    assert group.master() is one


@pytest.mark.mariadb
def test_a_clean_stop_hands_over_and_the_former_master_returns_as_standby(groups, store):
    """The lease is longer than the test waits, so only a released lock lets a standby take over."""
    group = groups.start(store, 3)
    one = group.master()
    group.send("/queue/orders", numbered(10))
    assert take_and_leave(group, "/queue/orders", 4) == numbered(4)
    epoch = one.status()["epoch"]
    one.stop()
    successor = group.master()
    (other,) = (broker for broker in group.brokers[1:] if broker is not successor)
    assert successor.status()["epoch"] > epoch
    until("the other standby names the successor", lambda: f"the lock is held by {successor.name} (" in other.log())
    has_roles(other, **{successor.name: "master", other.name: "standby"})
    assert one.start().is_standby()
    has_roles(other, one="standby", **{successor.name: "master", other.name: "standby"})
    successor.stop()
    other.stop()
    assert group.master() is one
    assert group.contents("/queue/orders") == numbered(6, start=4)


@pytest.mark.only("postgres")
def test_a_broker_that_is_stopped_while_it_takes_the_lease_releases_it(groups, database):
    """A trigger prolongs the statement that begins the second epoch."""
    group = groups.start(database)
    one, two = group.brokers
    database.run(
        "CREATE FUNCTION delay() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(0.7); RETURN NEW; END';"
        "CREATE TRIGGER delay BEFORE UPDATE ON ACTIVEMQ_LOCK FOR EACH ROW"
        " WHEN (OLD.EPOCH = 1 AND NEW.EPOCH = 2) EXECUTE FUNCTION delay()"
    )
    one.stop()
    sleeping = "SELECT 1 FROM pg_stat_activity WHERE wait_event = 'PgSleep'"
    until("the standby takes the lease", lambda: database.run(sleeping) or two.passes("master"))
    two.stop()
    assert database.run("SELECT COALESCE(BROKER_NAME, 'free') FROM ACTIVEMQ_LOCK FOR UPDATE") == [["free"]]


@pytest.mark.long
def test_a_reload_reaches_every_broker_and_applies_after_a_takeover(groups, store):
    group = groups.start(store, 3)
    one, _, three = group.brokers
    group.append('\n[[policy]]\nqueue = "small"\nqueue_messages_max = 1\nsend_fail_if_no_space = true\n')
    assert sorted(three.run("reload").splitlines()) == [f"{name}: reloaded policy" for name in ("one", "three", "two")]
    one.stop()
    with pytest.raises(AssertionError, match="full"):
        group.send("/queue/small", numbered(2))


def test_scheduled_messages_subscriptions_and_large_bodies_survive_a_takeover(groups, store):
    group = groups.start(store)
    durable = Durable(group, "/topic/prices", selector="region = 'north'")
    group.send("/topic/prices", numbered(3), region="north")
    group.send("/topic/prices", [b"filtered"], region="south")
    # Without NUL bytes, at each of which stomp.py would scan the whole frame again.
    large = random.randbytes(10_000_000).hex().encode()
    group.send("/queue/large", [large])
    producer = group.client()
    for body, delay in ((b"tomorrow", 86_400_000), (b"soon", 1000)):
        headers = {"persistent": "true", "AMQ_SCHEDULED_DELAY": delay}
        producer.with_receipt(producer.connection.send, "/queue/later", body, headers=headers)
    successor = group.fail_over()
    assert remaining(durable.attach(), group, durable.topic, region="north") == numbered(3)
    assert group.contents("/queue/large") == [large]
    consumer = group.consumer("/queue/later")
    assert consumer.bodies(1) == [b"soon"]
    assert remaining(consumer, group, "/queue/later") == []
    assert successor.run("scheduled", "list").count("later") == 1


def test_a_broker_whose_clock_is_ahead_does_not_take_the_lease(groups, database):
    library = next(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"), None)
    if not library:
        not_tested("libfaketime is missing: run make deps")
    group = groups.create(database)
    one, two = group.brokers
    two.environment = {"LD_PRELOAD": str(library), "FAKETIME": "+1d", "FAKETIME_DONT_FAKE_MONOTONIC": "1"}
    group.start()
    assert two.log()[:10] > one.log()[:10]
    has_roles(one, one="master", two="standby")
    one.stop()
    assert group.master() is two
    # A lease by its own clock would last for a day.
    assert int(database.run("SELECT TIME FROM ACTIVEMQ_LOCK")[0][0]) < (time.time() + 3600) * 1000


@pytest.mark.long
def test_brokers_without_node_names_are_told_apart_by_their_ports(groups, store):
    group = groups.create(store)
    for broker in group.brokers:
        broker.configure(node=None)
    one, two = group.start().brokers
    until("both are listed", lambda: len(two.roles()) == 2)
    ports = {role: int(name.rsplit("-", 1)[1]) for name, role in two.roles().items()}
    assert ports["master"] in (one.address("stomp")[1], one.address("openwire")[1])
    assert ports["standby"] in (two.address("stomp")[1], two.address("openwire")[1])
