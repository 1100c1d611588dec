"""`replicamq migrate` from Debian's ActiveMQ, with ActiveMQ's Java client on both brokers."""

import itertools
import random
import shutil
import signal
import subprocess
import time
from contextlib import closing
from types import SimpleNamespace

import pytest

from old_broker import Gate, Migration, activemq, is_acknowledgement, is_commit, is_job_removal, url
from support.brokers import doors
from support.brokers.nodes import replicamq, until
from support.clients.jms import Jms, java_shell
from support.networks.network import Network, table
from support.networks.traffic import Durable, leave, numbered, remaining

NUMBERS = itertools.count(1)
HOUR_MS = 3_600_000
SECURED = """
<plugins>
  <statisticsBrokerPlugin/>
  <simpleAuthenticationPlugin><users>
    <authenticationUser username="mover" password="secret" groups="users"/>
  </users></simpleAuthenticationPlugin>
</plugins>
<sslContext>
  <sslContext keyStore="FOLDER/broker.p12" keyStorePassword="secret"
              trustStore="FOLDER/ca.p12" trustStorePassword="secret"/>
</sslContext>
"""
RESTRICTED = """
<plugins>
  <simpleAuthenticationPlugin><users>
    <authenticationUser username="shop" password="secret" groups="shops"/>
    <authenticationUser username="mover" password="secret" groups="movers"/>
  </users></simpleAuthenticationPlugin>
  <authorizationPlugin><map><authorizationMap><authorizationEntries>
    <authorizationEntry queue=">" read="shops" write="shops" admin="shops"/>
    <authorizationEntry topic=">" read="shops" write="shops" admin="shops"/>
    <authorizationEntry queue="orders" read="movers"/>
    <authorizationEntry topic="prices" read="movers"/>
    <authorizationEntry topic="ActiveMQ.Advisory.>" read="movers" write="movers" admin="movers"/>
    <authorizationEntry topic="ActiveMQ.Scheduler.Management" write="movers" admin="movers"/>
  </authorizationEntries></authorizationMap></map></authorizationPlugin>
</plugins>
"""


@pytest.fixture(scope="module")
def shell():
    with java_shell(heap="256m") as process:
        yield process


@pytest.fixture(scope="module")
def pair(tmp_path_factory, shell):
    with Network(tmp_path_factory.mktemp("migrate")) as network:
        old, new = activemq(network), network.broker("new")
        network.start()
        yield old, new


@pytest.fixture
def old(pair):
    yield pair[0]
    pair[0].close_clients()


@pytest.fixture
def new(pair):
    yield pair[1]
    pair[1].close_clients()


@pytest.fixture
def network(tmp_path):
    with Network(tmp_path) as members:
        yield members


@pytest.fixture
def queue():
    return f"/queue/orders.{next(NUMBERS)}"


@pytest.fixture
def jms(shell):
    """Runs commands on a new Java connection, closes it, and returns the last result."""

    def run(broker, *commands, client_id=""):
        with closing(Jms(shell, url(broker, client_id))) as client:
            return [client(*map(str, command)) for command in commands][-1]

    return run


def numbers(*bounds):
    return " ".join(map(str, range(*bounds)))


def take(jms, broker, queue, count):
    return jms(broker, ("subscribe", queue), ("receive-numbers", count))


def is_empty(old, queue):
    with closing(old.consumer(queue)) as consumer:
        return remaining(consumer, old, queue) == []


def jobs(new, queue):
    return [job for job in new.api("scheduled?limit=1000")["jobs"] if job["destination"] == queue]


def test_messages_keep_their_ids_headers_property_types_and_order(old, new, shell, jms, queue):
    sent = jms(old, ("send-samples", queue)).split("\t")
    jms(old, ("send-numbers", queue, 0, 1300), ("send-numbers", queue, 1300, 1301, "padding=3000000"))
    jms(old, ("send-numbers", f"{queue}.stays", 0, 1))
    selection = ("--destination", f"{queue}.>", "--exclude", "*.*.stays")

    migration = Migration(old, new, *selection).finish()

    assert migration.column("moved") == {queue: 1307, "scheduled": 0}
    assert f"{queue}: moved 1307" in migration.errors
    with closing(Jms(shell, new)) as consumer:
        consumer("subscribe", queue)
        assert [consumer("describe") for _ in sent] == sent
        assert consumer("receive-numbers", "1301") == numbers(1301)
    assert take(jms, old, f"{queue}.stays", 1) == "0"
    again = replicamq("migrate", "--from", url(old), "--config", new.node.configuration, *selection)
    assert again.stdout.splitlines()[1].split() == [queue, "0", "1307", "done"]


def test_each_durable_subscription_gets_only_its_own_backlog(old, new, jms):
    subscriptions = {
        "all": ("/topic/prices.eu", "", False),
        "high": ("/topic/prices.eu", "number >= 3", True),
        "wild": ("/topic/prices.>", "", False),
    }

    def attach(name):
        topic, selector, no_local = subscriptions[name]
        return "subscribe-durable", topic, name, selector, no_local

    for name in subscriptions:
        jms(old, attach(name), client_id="shop")
    jms(old, ("send-numbers", "/topic/prices.eu", 0, 5), ("send-numbers", "/topic/prices.us", 5, 7))
    assert jms(old, attach("all"), ("receive-numbers", 2), client_id="shop") == "0 1"
    backlogs = {"all": "2 3 4", "high": "3 4", "wild": numbers(7)}
    counts = {"scheduled": 0} | {name: len(backlog.split()) for name, backlog in backlogs.items()}

    assert Migration(old, new, "--destination", "/topic/prices.>", "--dry-run").finish().column("messages") == counts
    assert Migration(old, new, "--destination", "/topic/prices.>").finish().column("moved") == counts

    jms(new, ("send-numbers", "/topic/prices.eu", 9, 10))
    for name, backlog in backlogs.items():
        received = jms(new, attach(name), ("receive-numbers", counts[name] + 1), client_id="shop")
        # Order holds for each topic.
        assert sorted(received.split()) == f"{backlog} 9".split() and (name == "wild" or received == f"{backlog} 9")


def test_scheduled_messages_keep_their_times(old, new, jms, queue):
    repeated = ("AMQ_SCHEDULED_PERIOD=60000", "AMQ_SCHEDULED_REPEAT=4")
    before_ms = time.time() * 1000
    jms(
        old,
        ("send-numbers", queue, 0, 3, f"AMQ_SCHEDULED_DELAY={HOUR_MS}"),
        ("send-numbers", queue, 3, 4, f"AMQ_SCHEDULED_DELAY={50 * HOUR_MS}", *repeated),
        ("send-numbers", queue, 4, 5, "AMQ_SCHEDULED_CRON=0 6 1 1 *"),
    )
    after_ms = time.time() * 1000

    assert Migration(old, new, "--destination", queue, "--dry-run").finish().column("messages")["scheduled"] == 5
    assert Migration(old, new, "--destination", queue).finish().column("moved")["scheduled"] == 5

    moved = jobs(new, queue)
    assert [job["cron"] for job in moved if job["cron"]] == ["0 6 1 1 *"]
    delayed = [job for job in moved if not job["cron"]]
    assert [(int(job["period_ms"]), int(job["repeat"])) for job in delayed] == [(0, 0)] * 3 + [(60000, 4)]
    for job, hours in zip(delayed, (1, 1, 1, 50), strict=True):
        # ActiveMQ and the migration each round up by as much as 500 ms.
        assert before_ms <= int(job["due_ms"]) - hours * HOUR_MS <= after_ms + 1000
    assert Migration(old, new, "--destination", queue, "--dry-run").finish().column("messages")["scheduled"] == 0


def test_a_dry_run_changes_nothing(old, new, jms, queue):
    jms(old, ("send-numbers", queue, 0, 20))
    old.client("billing")

    dry_run = Migration(old, new, "--destination", queue, "--dry-run").finish()

    assert dry_run.column("messages") == {queue: 20, "scheduled": 0}
    assert "clients are connected to ActiveMQ (billing from" in dry_run.errors
    assert new.api(f"queues/{queue.removeprefix('/queue/')}") is None
    assert take(jms, old, queue, 20) == numbers(20)


@pytest.mark.long
def test_a_dry_run_explains_a_count_that_is_too_low(old, jms, queue):
    jms(old, ("send-numbers", queue, 0, 450))

    dry_run = replicamq("migrate", "--from", url(old), "--destination", queue, "--dry-run")

    assert "0+\n" in dry_run.stdout
    assert "+ means at least this many" in dry_run.stderr


@pytest.mark.long
def test_a_migration_continues_with_the_next_master(old, network, jms, queue):
    group = network.group("cluster")
    network.start()
    jms(old, ("send-numbers", queue, 0, 1200))
    master = group.master()
    with closing(Gate(old, is_acknowledgement)) as gate:
        migration = Migration(gate, SimpleNamespace(nodes=[master]), "--destination", queue)
        gate.wait()
        group.cluster.kill(master.key("node"))
        gate.restore()
        assert migration.finish().column("total")[queue] == 1200

    assert "continuing with the master" in migration.errors
    assert group.depth(queue) == 1200
    assert is_empty(old, queue)


@pytest.mark.parametrize("point", ["before the acknowledgement", "before the release"])
def test_a_killed_migration_neither_loses_nor_duplicates(old, new, jms, queue, point):
    jms(old, ("send-numbers", queue, 0, 1200, "JMSXGroupID=one"))
    is_late = point == "before the release"
    with closing(Gate(old, is_commit if is_late else is_acknowledgement, responses=is_late)) as gate:
        killed = Migration(gate, new, "--destination", queue)
        gate.wait()
        killed.kill()
    assert new.depth(queue) > 0

    assert Migration(old, new, "--destination", queue).finish().column("total")[queue] == 1200

    assert new.depth(queue) == 1200
    assert take(jms, new, queue, 1200).replace("r", "") == numbers(1200)
    assert is_empty(old, queue)


def test_a_client_that_connects_stops_the_migration(old, new, jms, queue):
    jms(old, ("send-numbers", queue, 0, 3))
    with closing(Gate(old, lambda frame: b"replicamq-migrate-reader" in frame)) as gate:
        migration = Migration(gate, new, "--destination", queue)
        gate.wait()
        old.client("billing")
        migration.finish(1)
    assert "clients are connected to ActiveMQ (billing from" in migration.errors
    assert migration.column("problem")[queue] == "messages may remain"

    assert Migration(old, new, "--destination", queue, "--allow-clients").finish().column("moved")[queue] == 3


def test_a_wrong_source_is_named(old, new):
    assert "is a ReplicaMQ broker" in Migration(new, new).finish(1).errors
    admin = "tcp://{}:{}".format(*new.node.address("admin"))
    assert "address of an OpenWire connector" in Migration(admin, new).finish(1).errors


@pytest.mark.long
def test_connected_clients_and_a_second_migration_are_refused(old, new, jms, queue):
    jms(old, ("send-numbers", queue, 0, 3))
    with closing(old.client("billing")):
        assert "clients are connected" in Migration(old, new, "--destination", queue).finish(1).errors
    assert new.depth(queue) == 0
    with closing(Gate(old, is_acknowledgement)) as gate:
        first = Migration(gate, new, "--destination", queue)
        gate.wait()
        assert "replicamq-migrate is in use" in Migration(old, new).finish(1).errors
        gate.restore()
        assert first.finish().column("moved")[queue] == 3


@pytest.mark.long
def test_an_interrupted_migration_marks_nothing_as_redelivered(old, new, jms, queue):
    jms(old, ("send-numbers", queue, 0, 5000))
    with closing(Gate(old, is_commit)) as gate:
        interrupted = Migration(gate, new, "--destination", queue)
        gate.wait()
        interrupted.process.send_signal(signal.SIGINT)
        gate.restore()
        assert "interrupted" in interrupted.finish(1).errors
    Migration(old, new, "--destination", queue).finish()
    assert take(jms, new, queue, 5000) == numbers(5000)


@pytest.mark.long
def test_virtual_topic_queues_move_and_a_wildcard_queue_is_reported(network, jms):
    old, new = activemq(network), network.broker("new")
    network.start()
    named, wildcard = "/queue/Consumer.a.VirtualTopic.orders", "/queue/Consumer.b.VirtualTopic.>"
    jms(old, ("subscribe", named), ("subscribe", wildcard))
    jms(old, ("send-numbers", "/topic/VirtualTopic.orders", 0, 3))
    # ActiveMQ announces a wildcard queue only when it finds it in its store.
    old.stop()
    old.start()

    migration = Migration(old, new, "--destination", "Consumer.>").finish(1)

    assert migration.report["problems"] == [f"{wildcard} still has messages: consume them on ActiveMQ"]
    assert take(jms, new, named, 3) == take(jms, old, wildcard, 3) == "0 1 2"
    Migration(old, new, "--destination", "Consumer.>").finish()


@pytest.mark.long
def test_jobs_with_many_due_times_leave_activemq_and_hidden_ones_stay(network, jms):
    old, new = activemq(network), network.broker("new")
    network.start()
    sends = [("send-numbers", "/queue/later", 0, 12, f"AMQ_SCHEDULED_DELAY={HOUR_MS + n * 60_000}") for n in range(60)]
    jms(old, *sends)
    with closing(Gate(old, lambda frame: b"REMOVEALL" in frame)) as gate:
        by_interval = Migration(gate, new)
        gate.wait()
        gate.restore()
        assert by_interval.finish().column("moved")["scheduled"] == 720

    # Hidden jobs are due a millisecond after visible ones.
    hidden = [(*sends[0][:-1], f"AMQ_SCHEDULED_DELAY={HOUR_MS + n * 60_000 + 1}", "ttl=1") for n in range(60)]
    jms(old, *itertools.chain(*zip(sends, hidden, strict=True)))
    assert Migration(old, new).finish(1).column("moved")["scheduled"] == 720

    assert int(new.api("scheduled?limit=1")["total"]) == 1440
    left = Migration(old, new, "--dry-run").finish()
    assert left.column("messages")["scheduled"] == 0 and "does not show 720 " in left.errors


@pytest.mark.long
@pytest.mark.timing
def test_a_job_that_fires_between_two_runs_is_delivered_once(old, new, jms, queue):
    jms(old, ("send-numbers", queue, 0, 1, "AMQ_SCHEDULED_DELAY=12000"))
    with closing(Gate(old, is_job_removal)) as gate:
        killed = Migration(gate, new, "--destination", queue)
        gate.wait()
        killed.kill()
    until("the moved job fires", lambda: new.depth(queue) == 1)
    dry_run = ("--destination", queue, "--dry-run")
    until("the old job fires", lambda: Migration(old, new, *dry_run).finish().column("messages").get(queue))

    migration = Migration(old, new, "--destination", queue).finish()

    assert migration.column("fell_due")[queue] == 1 and "fell due on ActiveMQ" in migration.errors
    assert new.depth(queue) == 1 and is_empty(old, queue)


@pytest.mark.long
def test_jobs_that_fall_due_during_the_run_are_delivered_once(old, new, jms, queue):
    jms(old, *[("send-numbers", queue, n * 20, n * 20 + 20, f"AMQ_SCHEDULED_DELAY={n * 200 + 1}") for n in range(40)])
    Migration(old, new, "--destination", queue).finish()
    until("all jobs have fired", lambda: not jobs(new, queue))
    assert new.depth(queue) == 800 and is_empty(old, queue)
    assert sorted(map(int, take(jms, new, queue, 800).split())) == list(range(800))


@pytest.mark.long
@pytest.mark.parametrize("selects", [False, True])
def test_jobs_with_one_id_are_told_apart(network, shell, selects):
    old, new = activemq(network), network.broker("new")
    network.start()
    # ActiveMQ numbers a producer's jobs from 1 after each start.
    with closing(Jms(shell, f"failover:({url(old)})?maxReconnectDelay=500")) as producer:
        for queue, ttl_ms in (("a", 0), ("b", 0), ("a", 9 * HOUR_MS)):
            producer("send-delayed", f"/queue/{queue}", "text", str(HOUR_MS), str(ttl_ms))
        old.stop()
        old.start()
        for ttl_ms in (0, 0, 9 * HOUR_MS):
            producer("send-delayed", "/queue/a", "text", str(2 * HOUR_MS), str(ttl_ms))

    if selects:
        first = Migration(old, new, "--destination", "a", "--allow-clients").finish(1)
        assert first.column("moved")["scheduled"] == 0
        assert "has the same id as another job" in first.column("problem")["scheduled"]
        assert Migration(old, new, "--destination", "a").finish().column("moved")["scheduled"] == 5
    Migration(old, new).finish()

    assert [len(jobs(new, queue)) for queue in ("/queue/a", "/queue/b")] == [5, 1]


@pytest.mark.long
def test_kills_of_the_migration_and_of_both_brokers(network, jms):
    old, new = activemq(network), network.group("new")
    network.start()
    attach = ("subscribe-durable", "/topic/prices", "audit", "", False)
    jms(old, attach, client_id="shop")
    count = 12_000
    for destination, first in itertools.product(("/queue/orders", "/topic/prices"), range(0, count, 2000)):
        jms(old, ("send-numbers", destination, first, first + 2000, "padding=300"))
    jms(old, ("send-numbers", "/queue/later", 0, 1500, f"AMQ_SCHEDULED_DELAY={HOUR_MS}"))

    def progress():
        backlog = sum(int(durable["depth"]) for durable in new.api("durables")["durables"])
        return int(new.api("scheduled?limit=1")["total"]) + new.depth("orders") + backlog

    chance = random.Random(30)
    for number in itertools.count():
        goal = progress() + chance.randrange(1, 3000)
        if goal > 2 * count:
            break
        migration = Migration(old, new)
        until("more is moved", lambda run=migration, goal=goal: run.process.poll() is not None or progress() >= goal)
        if number % 5 == 2:
            old.stop()
            old.start()
        elif number % 5 == 4:
            new.fail_over()
        migration.kill()

    totals = Migration(old, new).finish().column("total")
    assert totals == {"/queue/orders": count, "/queue/later": 0, "audit": count, "scheduled": 1500}
    assert progress() == 2 * count + 1500
    master = SimpleNamespace(addresses=[new.master().address("openwire")])
    assert take(jms, master, "/queue/orders", count).replace("r", "") == numbers(count)
    assert jms(master, attach, ("receive-numbers", count), client_id="shop").replace("r", "") == numbers(count)


@pytest.mark.long
@pytest.mark.timing
def test_a_full_queue_and_hidden_jobs_are_reported_and_the_rest_moves(network, jms):
    old, new = activemq(network), network.broker("new", table("policy", queue="small", queue_messages_max=10))
    network.start()
    jms(
        old,
        ("send-numbers", "/queue/small", 0, 15),
        ("send-numbers", "/queue/tail", 0, 2),
        ("send-numbers", "/queue/expiring", 0, 1, "ttl=2000"),
        ("send-numbers", "/queue/later", 0, 2, f"AMQ_SCHEDULED_DELAY={HOUR_MS}", "ttl=2000"),
        ("send-numbers", "/queue/later", 0, 1, f"AMQ_SCHEDULED_DELAY={20 * 365 * 24 * HOUR_MS}"),
        ("send-numbers", "/queue/later", 0, 1, f"AMQ_SCHEDULED_DELAY={2 * HOUR_MS}"),
    )
    until("two jobs outlive their TTL", lambda: "not show 2" in Migration(old, new, "--dry-run").finish().errors)

    first = Migration(old, new).finish(1)

    moved = {"/queue/ActiveMQ.DLQ": 1, "/queue/expiring": 0, "/queue/tail": 2, "scheduled": 1}
    assert moved.items() <= first.column("moved").items()
    assert "does not show 2 of its scheduled messages" in first.errors
    assert first.column("problem")["scheduled"].startswith("1 remain on ActiveMQ")
    assert "full" in first.column("problem")["/queue/small"]
    assert take(jms, new, "/queue/small", 10) == numbers(10)
    assert Migration(old, new, "--destination", "small").finish().column("total")["/queue/small"] == 15
    assert take(jms, new, "/queue/small", 5) == numbers(10, 15)


@pytest.mark.long
def test_tls_and_a_login_without_advisories_or_a_scheduler(network, tmp_path):
    doors.certificates(tmp_path)
    identity = ("-inkey", "broker.key", "-in", "broker.pem")
    doors.openssl(tmp_path, "pkcs12", "-export", "-passout", "pass:secret", "-out", "broker.p12", *identity)
    trust = ["keytool", "-importcert", "-noprompt", "-file", "ca.pem", "-keystore", "ca.p12", "-storepass", "secret"]
    subprocess.run(trust, cwd=tmp_path, check=True, capture_output=True)
    old = activemq(network, SECURED.replace("FOLDER", str(tmp_path)), 'advisorySupport="false"')
    address = url(old).replace("tcp:", "ssl:")
    old.configuration.write_text(old.configuration.read_text().replace(url(old), f"{address}?needClientAuth=true"))
    old.client_login = {"username": "mover", "passcode": "secret"}
    new = network.broker("new")
    network.start()
    old.send("/queue/orders", numbered(450))
    (tmp_path / "password").write_text("secret\n")
    files = {"ca": "ca.pem", "certificate": "orders.pem", "key": "orders.key"}
    tls = [f"--from-tls-{option}={tmp_path / name}" for option, name in files.items()]
    login = [*tls, "--from-user", "mover", "--from-password-file", tmp_path / "password"]

    assert "TLS" in Migration(address, new).finish(1).errors
    foreign = tmp_path / "foreign"
    foreign.mkdir()
    doors.certificates(foreign)
    wrong = [f"--from-tls-{option}={foreign / name}" for option, name in files.items()]
    assert "certificate" in Migration(address, new, wrong[0], *login[1:]).finish(1).errors
    assert "--allow-clients" not in Migration(address, new, tls[0], *wrong[1:], *login[3:]).finish(1).errors
    assert "check --from-user" in Migration(address, new, *tls).finish(1).errors
    assert "pass --allow-clients" in Migration(address, new, *login).finish(1).errors
    assert "name each queue" in Migration(address, new, *login, "--allow-clients").finish(1).errors
    options = (*login, "--allow-clients", "--destination", "orders")
    [counted] = Migration(address, new, *options, "--dry-run").finish().report["destinations"]
    assert (counted["messages"], counted["is_lower_bound"]) == (450, False)
    assert Migration(address, new, *options).finish().column("moved") == {"/queue/orders": 450}


@pytest.mark.long
def test_the_documented_permissions_suffice(network):
    old = activemq(network, RESTRICTED, 'schedulerSupport="true" populateJMSXUserID="true"')
    old.client_login = {"username": "shop", "passcode": "secret"}
    new = network.broker("new")
    network.start()
    Durable(old, "/topic/prices")
    for destination in ("/queue/forbidden", "/queue/orders", "/topic/prices"):
        old.send(destination, [b"one"])
    with closing(old.client()) as client:
        client.with_receipt(client.connection.send, "/queue/orders", b"later", headers={"AMQ_SCHEDULED_DELAY": HOUR_MS})
    with closing(old.consumer("/queue/orders", ack="client")) as unfinished:
        unfinished.take(1)

    migration = Migration(old, new, "--from-user", "mover", "--from-password", "secret").finish(1)

    assert migration.column("moved") == {"/queue/forbidden": 0, "/queue/orders": 1, "audit": 1, "scheduled": 1}
    problems = {name: problem for name, problem in migration.column("problem").items() if problem}
    assert list(problems) == ["/queue/forbidden"] and "not authorized to read" in problems["/queue/forbidden"]
    [order] = new.consumer("/queue/orders").take(1)
    assert (order.headers["redelivered"], order.headers["JMSXUserID"]) == ("true", "shop")


@pytest.mark.long
def test_the_route_through_a_bridge_and_the_way_back(network):
    old, new = activemq(network), network.broker("new")
    unbridged = new.node.configuration.read_text()

    def restart(**bridge):
        new.close_clients()
        new.stop()
        new.node.configuration.write_text(unbridged)
        (new.dial(old, **bridge) if bridge else new).start()

    new.dial(old, duplex=True)
    network.start()
    new.bridged(old)
    durable = Durable(old, "/topic/prices")
    old.send("/topic/prices", [b"backlog"])
    old.send("/queue/orders", numbered(3))
    consumer = new.consumer("/queue/orders")
    assert [frame.body for frame in consumer.take(3)] == numbered(3)
    leave(consumer)
    assert "has a network bridge" in Migration(old, new, "--allow-clients").finish(1).errors
    restart()
    assert new.node.command("network", "release", "old", "--yes").returncode == 0
    assert Migration(old, new).finish().column("moved")["audit"] == 1
    durable.member = new
    assert remaining(durable.attach(), new, "/topic/prices") == [b"backlog"]

    old.send("/queue/returns", numbered(2))
    Migration(old, new).finish()
    new.send("/queue/returns", numbered(1, start=2))
    # With its old store, ActiveMQ would discard the two messages whose ids it knows.
    old.close_clients()
    old.stop()
    shutil.rmtree(old.server.folder / "data")
    old.start()
    restart(duplex=True)
    assert [frame.body for frame in old.consumer("/queue/returns").take(3)] == numbered(3)
