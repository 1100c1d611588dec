"""Follows "Without downtime" in docs/migration.md with the page's own commands, and accounts for every message."""

import itertools
import re
import shlex
import textwrap
import threading
from collections import Counter, defaultdict
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from pathlib import Path

import pytest

from old_broker import Migration, activemq, activemq_with_store, url
from support.brokers.nodes import replicamq, until
from support.clients.jms import Jms, java_shell
from support.networks.network import Network, settle
from support.networks.traffic import Durable, quiet, remaining

PAGE = Path(__file__).resolve().parents[2] / "docs/migration.md"
HOUR_MS = 3_600_000
PRICES, EVENTS = "/topic/prices.eu", "/topic/VirtualTopic.events"
# For each consumer, the destination of its messages and the one to which it subscribes. Topic subscribers are durable.
CONSUMERS = {
    "worker": ("/queue/orders", "/queue/orders"),
    "idle-worker": ("/queue/returns", "/queue/returns"),
    "virtual": (EVENTS, "/queue/Consumer.a.VirtualTopic.events"),
    "idle-virtual": (EVENTS, "/queue/Consumer.b.VirtualTopic.events"),
    "early": (PRICES, PRICES),
    "late": (PRICES, PRICES),
    "offline": (PRICES, PRICES),
    "offline-wildcard": ("/topic/news.eu", "/topic/news.>"),
}
DESTINATIONS = sorted({destination for destination, _ in CONSUMERS.values()})
LOCAL_VIRTUAL_TOPICS = """<destinationInterceptors><virtualDestinationInterceptor><virtualDestinations>
<virtualTopic name="VirtualTopic.>" prefix="Consumer.*." local="true"/>
</virtualDestinations></virtualDestinationInterceptor></destinationInterceptors>"""


@pytest.fixture
def network(tmp_path):
    with Network(tmp_path) as members:
        yield members


@pytest.fixture(scope="module")
def shell():
    with java_shell() as process:
        yield process


class Guide:
    """The code block of each step, with the addresses of two test brokers."""

    def __init__(self, old, new):
        self.old, self.new, self.unbridged = old, new, new.node.configuration.read_text()
        section = PAGE.read_text().split("## Without downtime\n")[1].split("\n#")[0]
        section = section.replace("tcp://old:61616", url(old))
        section = section.replace("/etc/replicamq/node.toml", str(new.node.configuration))
        self.blocks = {}
        for number, step in enumerate(re.split(r"(?m)^\d+\. ", section)[1:], start=1):
            [block] = re.findall(r"(?s)```\w+\n(.*?) *```", step)
            self.blocks[number] = textwrap.dedent(block)
        assert len(self.blocks) == 6

    def run(self, step, status=0):
        for line in self.blocks[step].splitlines():
            program, *arguments = shlex.split(line)
            result = replicamq(*arguments)
            assert (program, result.returncode) == ("replicamq", status), result.stderr
        return result.stdout + result.stderr

    def settle(self):
        settle(self.old, self.new)
        settle(self.new, self.old)

    def add_bridge(self, options=""):
        self.new.append(self.blocks[1] + options).start()
        self.settle()

    def remove_bridge(self):
        quiet(self.new)
        self.new.close_clients()
        self.new.stop()
        self.new.node.configuration.write_text(self.unbridged)
        self.new.start()


def text_producer(broker):
    """A STOMP frame without `content-length` becomes a JMS text message."""
    client = broker.client()
    client.connection.auto_content_length = False
    return client


class Ledger:
    """The confirmed messages by destination, and the received ones by consumer."""

    def __init__(self, shell, consumers):
        self.shell, self.consumers, self.online = shell, consumers, {}
        self.sent, self.received = defaultdict(list), defaultdict(list)
        self.numbers = itertools.count()

    def connect(self, broker, *names):
        for name in names:
            client = self.online[name] = Jms(self.shell, url(broker, name))
            source = self.consumers[name][1]
            if source.startswith("/topic/"):
                client("subscribe-durable", source, name, "", "false")
            else:
                client("subscribe", source)

    def disconnect(self, *names):
        for name in names:
            self.online.pop(name).close()

    def text(self, destination, label):
        self.sent[destination].append(f"{label} {next(self.numbers)}")
        return self.sent[destination][-1]

    def publish(self, label, *brokers, consume=True):
        """Sends to every destination over STOMP and JMS. Connected consumers must receive that at once."""
        for broker in brokers:
            with closing(Jms(self.shell, broker)) as producer, closing(text_producer(broker)) as stomp:
                for destination in DESTINATIONS:
                    stomp.send(destination, self.text(destination, f"{label} on {broker.name}").encode())
                    producer("send", destination, self.text(destination, f"{label} on {broker.name}"))
            if consume:
                self.consume()

    def schedule(self, broker, delay_ms):
        with closing(Jms(self.shell, broker)) as producer:
            for destination in DESTINATIONS:
                producer("send-delayed", destination, self.text(destination, "job"), str(delay_ms), "0")

    def consume(self):
        for name, client in self.online.items():
            while self.sent[self.consumers[name][0]][-1] not in self.received[name]:
                self.received[name].append(client("receive"))

    @contextmanager
    def streaming(self, *brokers):
        """Keeps publishing while a command runs."""
        done = threading.Event()

        def stream():
            producers = [text_producer(broker) for broker in brokers]
            while not done.wait(0.005):
                for producer, destination in itertools.product(producers, DESTINATIONS):
                    producer.send(destination, self.text(destination, "stream").encode())
            for producer in producers:
                producer.close()

        with ThreadPoolExecutor() as pool:
            streamed = pool.submit(stream)
            try:
                yield
            finally:
                done.set()
            streamed.result()

    def differences(self):
        found = {}
        for name, (destination, _) in self.consumers.items():
            sent, received = Counter(self.sent[destination]), Counter(self.received[name])
            if sent != received:
                found[name] = {"lost": list(sent - received), "duplicated": list(received - sent)}
        return found


@pytest.mark.parametrize(
    ("store", "variant"),
    [
        ("kahadb", "default"),
        pytest.param("jdbc", "default", marks=pytest.mark.long),
        pytest.param("kahadb", "no conduit", marks=pytest.mark.long),
        pytest.param("jdbc", "local virtual topics", marks=pytest.mark.long),
    ],
)
def test_every_message_arrives_once(network, shell, store, variant):
    is_local = variant == "local virtual topics"
    old = activemq_with_store(network, store, LOCAL_VIRTUAL_TOPICS if is_local else "").start()
    new = network.broker("new")
    guide, ledger = Guide(old, new), Ledger(shell, CONSUMERS | ({"late": (EVENTS, EVENTS)} if is_local else {}))
    active = ("worker", "virtual", "early", "late")
    idle = [name for name in CONSUMERS if name not in active]
    ledger.connect(old, *CONSUMERS)
    ledger.disconnect(*idle)
    ledger.publish("before", old)
    with closing(Jms(shell, old)) as producer:
        for destination in DESTINATIONS:
            producer("send-delayed", destination, "in an hour", str(HOUR_MS), "0")

    guide.add_bridge("conduit_subscriptions = false\n" if variant == "no conduit" else "")
    ledger.publish("step 1", old)

    with ledger.streaming(old):
        assert guide.run(2).count("connected to ActiveMQ") == 2
    ledger.publish("step 2", old, new)
    ledger.schedule(old, 1)
    ledger.consume()

    for movers in (("early", "worker"), ("late", "virtual")):
        guide.settle()
        ledger.publish("left behind", old, new, consume=False)
        ledger.disconnect(*movers)
        with ledger.streaming(old, new):
            guide.run(3)
        ledger.connect(new, *movers)
        guide.settle()
        ledger.publish("step 3", old, new)

    # These fall due before, during and after the remaining steps.
    for delay_ms in (2000, 4000, 9000):
        ledger.schedule(old, delay_ms)
    with ledger.streaming(new):
        guide.run(4)
    ledger.publish("step 4", new)

    ledger.disconnect(*active)
    guide.settle()
    guide.remove_bridge()
    ledger.connect(new, *active)
    ledger.publish("without the bridge", new)
    guide.run(5)
    ledger.publish("step 5", new)

    with ledger.streaming(new):
        guide.run(6)
    old.close_clients()
    old.server.stop()
    old.start()
    guide.run(6)
    assert set(Migration(old, new, "--dry-run").finish().column("messages").values()) == {0}
    old.stop()

    until("the due jobs have fired", lambda: len(new.api("scheduled")["jobs"]) <= len(DESTINATIONS))
    ledger.connect(new, *idle)
    ledger.publish("step 6", new)
    assert ledger.differences() == {}
    assert sorted(job["destination"] for job in new.api("scheduled")["jobs"]) == DESTINATIONS
    assert sorted(it["name"] for it in new.api("durables")["durables"]) == [
        "early",
        "late",
        "offline",
        "offline-wildcard",
    ]
    ledger.disconnect(*CONSUMERS)


@pytest.mark.long
def test_an_offline_subscriber_gets_every_message_and_a_skipped_step_is_reported(network):
    old, new = activemq(network).start(), network.broker("new")
    guide = Guide(old, new)
    guide.add_bridge()
    prepared = Durable(old, PRICES, selector="amount > 1")
    guide.run(2)
    guide.run(4)
    Durable(old, PRICES, "unprepared")
    guide.settle()

    new.send(PRICES, [b"m1"], amount="2", message_id="price-007")
    new.counts(old, collected=0)
    guide.remove_bridge()
    new.send(PRICES, [b"m2"], amount="2")
    guide.run(5)
    new.send(PRICES, [b"m3"], amount="2")
    migration = Migration(old, new).finish(1)
    new.send(PRICES, [b"m4"], amount="2")

    [problem] = migration.report["problems"]
    assert "subscription unprepared" in problem and "has missed any messages" in problem
    assert migration.column("already_received")["audit"] == 1
    prepared.member = new
    assert remaining(prepared.attach(), new, PRICES, amount="2") == [b"m1", b"m2", b"m3", b"m4"]


@pytest.mark.long
def test_the_checks_fail_while_a_subscriber_depends_on_the_bridge(network):
    old, new = activemq(network), network.broker("new")
    guide, link = Guide(old, new), network.link(old)
    new.dial(link, duplex=True)
    network.start()
    durable = Durable(old, PRICES)
    subscriber = durable.attach()
    guide.settle()
    assert "clients are connected" in guide.run(4, status=1)
    link.cut()
    new.bridged(old, 0)
    assert "no duplex bridge" in guide.run(2, status=1)
    new.send(PRICES, [b"collected"])
    durable.detach(subscriber)

    assert f"has not forwarded all messages of {PRICES}" in guide.run(4, status=1)

    link.restore()
    new.bridged(old)
    guide.run(4)
    guide.remove_bridge()
    guide.run(5)
    guide.run(6)
    durable.member = new
    assert remaining(durable.attach(), new, PRICES) == [b"collected"]


def test_shared_names_composites_and_stranded_messages_arrive_once(network):
    rule = '<compositeTopic name="prices.eu" forwardOnly="false"><forwardTo><queue physicalName="copy"/></forwardTo>'
    old = activemq(network, re.sub("<virtualTopic .*/>", f"{rule}</compositeTopic>", LOCAL_VIRTUAL_TOPICS)).start()
    new = network.broker("new").append(
        '[[policy]]\ntopic = "prices.eu"\nforward_to = ["/queue/copy"]\nforward_only = false\n'
    )
    guide, name = Guide(old, new), {"activemq.subscriptionName": "s"}

    def subscribers(broker):
        for client in map(broker.client, ("c0", "c1")):
            client.subscribe(PRICES, **name)
            yield client

    for client in subscribers(old):
        client.with_receipt(client.connection.disconnect)
    guide.add_bridge("conduit_subscriptions = false\n")
    assert f"{PRICES} is a composite destination" in guide.run(2)
    busy, copies = old.client(), new.client()
    busy.subscribe("/queue/orders", ack="client")
    copies.subscribe("/queue/copy")
    guide.settle()
    old.send(PRICES, [b"early"])
    new.send("/queue/orders", [b"stranded"])
    assert (busy.bodies(1), copies.bodies(1)) == ([b"stranded"], [b"early"])
    guide.settle()
    old.close_clients()
    assert "/queue/orders has at least 1 messages" in guide.run(4)
    guide.remove_bridge()
    new.send(PRICES, [b"late"])
    guide.run(6)
    for queue, expected in {"/queue/copy": [b"late"], "/queue/orders": [b"stranded"]}.items():
        client = new.client()
        client.subscribe(queue)
        assert remaining(client, new, queue) == expected
    for client in subscribers(new):
        assert client.bodies(2) == [b"early", b"late"]
