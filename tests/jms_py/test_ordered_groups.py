"""Ordered groups with ActiveMQ's client, Spring's listener container and Qpid JMS at their default settings."""

import itertools
import queue
import random
import subprocess
import threading
from contextlib import ExitStack, closing
from functools import partial
from pathlib import Path

import pytest

from support.brokers.nodes import WAIT_SECONDS, until
from support.brokers.servers import Broker, ProtocolCluster
from support.clients.stomp import Client
from support.java.maven import JAKARTA
from support.ordered.ledger import POLICY, Attempt, Ledger
from support.ordered.workers import ThreadWorker, consume_stomp, send, share_work
from support.seeds import SEED
from test_qpid import QPID

SPRING = ("org.springframework:spring-jms:7.0.11", "org.springframework:spring-context:7.0.11")
NUMBERS = itertools.count(1)
OPTIMIZED = "?jms.optimizeAcknowledge=true"
REFUSAL = "cannot use optimizeAcknowledge"


class Jvm:
    """Runs OrderedWorkers.java, and passes each worker's attempts to its ledger."""

    def __init__(self, process):
        self.process = process
        self.workers = {}
        self.replies = queue.Queue()
        threading.Thread(target=self.read, daemon=True).start()

    def read(self):
        for line in self.process.stdout:
            kind, _, rest = line.strip().partition(" ")
            if kind == "reply":
                self.replies.put(rest)
                continue
            identity, event, began, ended, *flags = rest.split()
            worker = self.workers[identity]
            attempt = Attempt(worker.name, int(began), int(ended), *(flag == "true" for flag in flags))
            worker.ledger.record(event, attempt)

    def call(self, *words):
        print(*words, file=self.process.stdin, flush=True)
        return self.replies.get(timeout=2 * WAIT_SECONDS)


class JavaWorker:
    def __init__(self, jvm, kind, url, destination, ledger, name):
        self.jvm, self.ledger, self.name, self.identity = jvm, ledger, name, f"worker-{next(NUMBERS)}"
        jvm.workers[self.identity] = self
        self.outcome = jvm.call("start", self.identity, kind, url, destination)

    def state(self):
        return self.jvm.call("state", self.identity)

    def close(self):
        assert self.jvm.call("stop", self.identity) == "ok"


@pytest.fixture(scope="module")
def jvm():
    java = JAKARTA.java([Path(__file__).parent / "java/OrderedWorkers.java"], QPID, *SPRING)
    command = [*java, "-Dorg.slf4j.simpleLogger.defaultLogLevel=off", f"-Dseed={SEED}", "OrderedWorkers"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        yield Jvm(process)
        process.kill()


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    with Broker(tmp_path_factory.mktemp("ordered"), POLICY) as shared:
        yield shared


@pytest.fixture
def name():
    return f"orders.{next(NUMBERS)}"


def failover(*addresses, scheme="tcp"):
    return "failover:({})".format(",".join(f"{scheme}://{host}:{port}" for host, port in addresses))


@pytest.mark.parametrize(
    ("kind", "options"),
    [
        ("receive", ""),
        ("receive", "?jms.prefetchPolicy.all=0"),
        pytest.param("no-wait", "", marks=pytest.mark.long),
        ("no-wait", "?jms.prefetchPolicy.all=0"),
        pytest.param("dups-ok", "", marks=pytest.mark.long),
        pytest.param("batch", "", marks=pytest.mark.long),
        ("listener", ""),
        ("rollback", ""),
    ],
)
def test_workers_share_the_groups_in_order(jvm, broker, name, kind, options):
    url = failover(broker.openwire) + options
    share_work(broker.stomp, f"/queue/{name}", partial(JavaWorker, jvm, kind, url, name))


@pytest.mark.parametrize(("outcome", "following"), [("commit", b"order:1"), ("rollback", b"order:0")])
def test_a_prepared_branch_holds_its_group_across_a_restart(jvm, tmp_path, outcome, following):
    with Broker(tmp_path, POLICY) as broker:
        url = failover(broker.openwire)
        assert jvm.call("send", url, "orders", "order:0", "order:1", "other:0") == "ok"
        assert jvm.call("prepare", url, "orders") == "order:0"
        broker.kill()
        broker.start()
        with closing(Client(broker.stomp)) as worker:
            worker.subscribe("/queue/orders", "client-individual")
            assert worker.bodies(1) == [b"other:0"]
            assert jvm.call(outcome, url) == "ok"
            assert worker.bodies(1) == [following]


def test_the_client_accepts_messages_from_far_behind_its_duplicate_window(jvm, broker, name):
    """The window has 2,048 messages of each producer. The late ones arrive amid newer ones, in acknowledged ranges."""
    ledger, url = Ledger(), failover(broker.openwire)
    late = ledger.create(["late"], 20)
    assert jvm.call("send", url, name, *late, *ledger.create(map(str, range(220)), 10)) == "ok"
    with ExitStack() as stack:
        with closing(Client(broker.stomp)) as holder:
            holder.subscribe(f"/queue/{name}", "client-individual", selector="JMSXGroupID = 'late'")
            assert holder.bodies(1) == [b"late:0"]
            stack.enter_context(closing(JavaWorker(jvm, "batch", url, name, ledger, "worker")))
            until("the other groups are finished", lambda: len(ledger.unfinished) <= len(late))
            assert (ledger.unfinished, len(holder.inbox.frames)) == (set(late), 1)
        assert jvm.call("send", url, name, *ledger.create(map(str, range(20)))) == "ok"
        until("every event is finished", lambda: not ledger.unfinished)
    ledger.check()
    until("the queue is empty", lambda: broker.get(f"/api/v1/queues/{name}").json()["status"]["depth"] == 0)


def test_optimize_acknowledge_is_refused_wherever_it_could_read_an_ordered_queue(jvm, tmp_path):
    rules = {"shop.orders.>": "ordered", "shop.orders.log.>": "sticky"}
    policies = "".join(f'[[policy]]\nqueue = "{name}"\ngroup_dispatch = "{mode}"\n' for name, mode in rules.items())
    refused = ["shop.orders.new", "mail,shop.orders.new", "shop.>", "*.*.new", ">"]
    accepted = ["mail", "mail,shop.stock", "shop.stock.>", "shop.orders.log.*"]
    with Broker(tmp_path, policies) as broker:
        url = failover(broker.openwire) + OPTIMIZED
        for destination in refused + accepted:
            with closing(JavaWorker(jvm, "receive", url, destination, Ledger(), "worker")) as worker:
                assert REFUSAL in worker.outcome if destination in refused else worker.outcome == "ok", destination
        # The option applies only to AUTO_ACKNOWLEDGE.
        with closing(JavaWorker(jvm, "rollback", url, "shop.orders.new", Ledger(), "worker")) as worker:
            assert worker.outcome == "ok"


@pytest.mark.parametrize("change", ["reload", "restart"])
def test_a_new_policy_closes_the_consumers_with_optimize_acknowledge(jvm, tmp_path, change):
    with Broker(tmp_path) as broker, ExitStack() as stack:
        url, ledger = failover(broker.openwire), Ledger()
        start = partial(JavaWorker, jvm, "receive")
        optimized = [stack.enter_context(closing(start(url + OPTIMIZED, it, Ledger(), it))) for it in ("orders", ">")]
        send([broker.stomp], "/queue/orders", ledger.create(["order"]))
        stack.enter_context(closing(start(url, "orders", ledger, "plain")))
        broker.configuration.write_text(broker.configuration.read_text() + POLICY)
        if change == "reload":
            broker.reload()
        else:
            broker.kill()
            broker.start()
        for worker in optimized:
            until("the application notices", lambda worker=worker: "closed" in worker.state())
        until("the log names the option", lambda: REFUSAL in broker.log())
        last = ledger.create(["order"])
        send([broker.stomp], "/queue/orders", last)
        until("the group goes on at the other worker", lambda: ledger.unfinished.isdisjoint(last))


@pytest.mark.parametrize(("keys", "kills"), [(100, 1), pytest.param(1000, 30, marks=pytest.mark.long)])
def test_the_order_survives_failures_changing_workers_and_master_kills(jvm, tmp_path, keys, kills):
    ledger, rng = Ledger(), random.Random(SEED)
    names = [f"order-{number}" for number in range(keys)]
    with ProtocolCluster(tmp_path / "cluster", POLICY) as cluster, ExitStack() as stack:
        stomp, openwire = cluster.addresses("stomp"), failover(*cluster.addresses("openwire"))
        kinds = {
            "spring": partial(JavaWorker, jvm, "spring", openwire, "orders"),
            "spring-transacted": partial(JavaWorker, jvm, "spring-transacted", openwire, "orders"),
            "qpid": partial(JavaWorker, jvm, "qpid", failover(*cluster.addresses("amqp"), scheme="amqp"), "orders"),
            "stomp": partial(ThreadWorker, consume=partial(consume_stomp, stomp, "orders", "client-individual")),
        }

        def start(kind):
            return stack.enter_context(closing(kinds[kind](ledger, kind)))

        cluster.complete()
        workers = [start(kind) for kind in [*kinds, *kinds]]
        for turn in range(kills):
            events = ledger.create(names if turn == 0 else rng.sample(names, keys // 3))
            send(stomp, "/queue/orders", events)
            leaving = workers.pop(rng.randrange(len(workers)))
            leaving.close()
            workers.append(start(leaving.name))
            master = cluster.complete()["master"]
            events = ledger.create(rng.sample(names, keys // 3))
            send(stomp, "/queue/orders", events)
            until("the workers are busy", lambda it=events: len(ledger.unfinished) < len(it) * 0.8, pause=0.005)
            cluster.kill(master)
            ledger.record_kill()
            cluster.master(besides=master)
            cluster.restart(master)
        until("every event is finished", lambda: not ledger.unfinished)
        until("the queue is empty", lambda: cluster.depth("orders") == (0, 0))
        assert cluster.depth("ActiveMQ.DLQ") == (0, 0)
    print(f"\nSEED={SEED} {dict(ledger.check())} attempts={dict(ledger.shares)}")
    assert set(ledger.shares) == set(kinds)
