"""Messages that cross from or to an ActiveMQ 6 with stock connectors, by `migrate` and over a bridge.

Each field that a consumer sees must be what it sees when the same exchange happens on one broker. Where ActiveMQ and
ReplicaMQ convert differently, either result is right: docs/message-formats.md has the differences.
"""

import functools
import itertools
import json
from contextlib import ExitStack, closing
from types import SimpleNamespace

import paho.mqtt.client as paho
import proton
import pytest

from crossing_samples import BYTES, EMOJI, HOUR_MS, IDS, LARGE_BYTES, LARGE_TEXT, TEXT, observe, samples, send, shown
from support.activemq.version6 import ActiveMQ6
from support.brokers.servers import Broker
from support.clients.jms import java_shell
from support.clients.matrix_peers import PROTOCOLS, Amqp, Note, OpenWire, amqp_address, peers
from support.java.maven import resolve
from support.networks.network import static, table

QPID = "org.apache.qpid:qpid-jms-client:1.16.0"
NUMBERS = itertools.count(1)
long = pytest.mark.long
# Fields that a consumer on ActiveMQ sees only behind a bridge, by consumer and sample.
ON_ACTIVEMQ = {
    # As a text, it would reach AMQP consumers in Java's encoding.
    ("openwire", "json with emoji"): {"body": shown(f'"{EMOJI}"'.encode())},
    ("stomp", "json with emoji"): {"body": shown(f'"{EMOJI}"'.encode())},
    # Without a bridge, the Java client garbles it.
    ("openwire", "headers"): {"property face": shown(EMOJI)},
    # ActiveMQ gives an empty JMS message no `content-length`.
    ("stomp", "no body"): {"body": shown("")},
}


class Site:
    """ActiveMQ and a broker without a bridge. MQTT clients speak 3.1.1, as ActiveMQ does."""

    def __init__(self, folder, stack):
        self.stack = stack
        self.apache = stack.enter_context(ActiveMQ6(folder / "activemq", has_scheduler=True))
        self.alone = stack.enter_context(Broker(folder / "alone"))
        self.references = {}

    @functools.cached_property
    def qpid(self):
        return self.stack.enter_context(java_shell("replicamq.matrix.Peer", "256m", libraries=resolve(QPID)))

    def activemq(self, transformer):
        addresses = {protocol: getattr(self.apache, protocol) for protocol in PROTOCOLS}
        return SimpleNamespace(**addresses | {"amqp": self.apache.transformers[transformer]}, transformer=transformer)

    def connect(self, stack, protocol, node, target=None):
        if protocol == "qpid":
            # The transformer `raw` cannot route the messages of a producer without a destination.
            return stack.enter_context(closing(OpenWire(self.qpid, node.amqp, scheme="amqp")))
        options = {"version": paho.MQTTv311} if protocol == "mqtt" else {}
        peer = stack.enter_context(peers())(protocol, node, **options)
        if target and isinstance(peer, Amqp):
            peer.relay = peer.connection.create_sender(amqp_address(target))
        return peer

    def produce(self, protocol, node, address):
        with ExitStack() as stack:
            producer = self.connect(stack, protocol, node, address)
            for sample in samples_on(node, protocol).values():
                send(producer, address, sample)

    def subscribe(self, stack, protocols, node, address_of):
        consumers = {protocol: self.connect(stack, protocol, node) for protocol in protocols}
        for protocol, peer in consumers.items():
            peer.subscribe(address_of(protocol))
        return consumers

    def publish(self, producer, source, protocols, target):
        """What subscribers on `target` see of the samples that are published on `source`."""
        topic = f"/topic/crossing.{next(NUMBERS)}"
        with ExitStack() as stack:
            consumers = self.subscribe(stack, protocols, target, lambda _: topic)
            if source is not target:
                self.await_demand(source, target)
            self.produce(producer, source, topic)
            return observations(samples_on(source, producer), consumers)

    def await_demand(self, source, target):
        """Demand crosses a bridge in order, so earlier subscriptions have arrived when a new consumer is served."""
        with peers() as connect:
            probe, consumer = f"/queue/probe.{next(NUMBERS)}", connect("stomp", target)
            consumer.subscribe(probe)
            connect("stomp", source).send(probe, Note("probe"))
            consumer.receive()

    def enqueue(self, producer, source, protocols):
        """Fills a queue for each consumer through a virtual topic, to which MQTT can publish too."""
        topic = f"VirtualTopic.{next(NUMBERS)}"
        queues = {protocol: f"/queue/Consumer.{protocol}.{topic}" for protocol in protocols}
        with peers() as connect:
            for queue in queues.values():
                connect("openwire", source).subscribe(queue)
        self.produce(producer, source, f"/topic/{topic}")
        return queues

    def dequeue(self, sent, queues, target):
        with ExitStack() as stack:
            return observations(sent, self.subscribe(stack, queues, target, queues.get))

    def reference(self, producer, broker, protocols, has_queues=False):
        """The exchange on one broker: `replicamq`, or ActiveMQ with this transformer."""
        key = producer, broker, protocols, has_queues
        if key not in self.references:
            node = self.alone if broker == "replicamq" else self.activemq(broker)
            if has_queues:
                seen = self.dequeue(samples_on(node, producer), self.enqueue(producer, node, protocols), node)
            else:
                seen = self.publish(producer, node, protocols, node)
            self.references[key] = seen
        return self.references[key]


def samples_on(node, producer):
    return samples(producer, getattr(node, "transformer", None))


def observations(sent, consumers):
    return {
        (protocol, name): observe(protocol, peer, "id" in sample.fields)
        for protocol, peer in consumers.items()
        for name, sample in sent.items()
    }


def compare(seen, *references):
    found = []
    for key, fields in seen.items():
        for name in sorted({*fields, *references[0][key]}):
            expected = [reference[key].get(name) for reference in references if key in reference]
            if fields.get(name) not in expected:
                found.append(f"{key[1]} for {key[0]}: {name} is {fields.get(name)}, not one of {expected}")
    assert not found, "\n".join(found)


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    with ExitStack() as stack:
        yield Site(tmp_path_factory.mktemp("crossings"), stack)


@pytest.fixture
def bridged(site, tmp_path):
    """It ends with its test, because `migrate` does not run beside a bridge."""
    with Broker(tmp_path, table("network", uri=static(site.apache.openwire), duplex=True)) as broker:
        yield broker


def migrate(source, target, *options):
    return target.command("migrate", "--json", "--from", "tcp://{}:{}".format(*source.openwire), *options)


def producers(*transformers):
    """The producer, ActiveMQ's transformer and the consumers. Without --long, there is only Proton's producer."""
    everybody = (*PROTOCOLS, "qpid")
    cases = [pytest.param("amqp", it, ("amqp", "openwire"), id=f"core-{it}") for it in transformers if it != "raw"]
    whole = [("amqp", it) for it in transformers] + [("qpid", it) for it in transformers if it != "raw"]
    whole += [(protocol, "native") for protocol in PROTOCOLS if protocol != "amqp"]
    cases += [pytest.param(*case, everybody, id="-".join(case), marks=long) for case in whole]
    return pytest.mark.parametrize(("producer", "transformer", "consumers"), cases)


@producers("native", "jms", "raw")
def test_messages_are_migrated(site, producer, transformer, consumers):
    source = site.activemq(transformer)
    consumers = tuple(protocol for protocol in consumers if protocol != "mqtt")
    queues = site.enqueue(producer, source, consumers)
    selection = [word for queue in queues.values() for word in ("--destination", queue)]
    done = migrate(source, site.alone, *selection)
    assert done.returncode == 0, done.stderr
    seen = site.dequeue(samples_on(source, producer), queues, site.alone)
    references = [site.reference(producer, broker, consumers, has_queues=True) for broker in (transformer, "replicamq")]
    compare(seen, *references)


@producers("native", "jms", "raw")
def test_messages_cross_a_bridge_from_activemq(site, bridged, producer, transformer, consumers):
    seen = site.publish(producer, site.activemq(transformer), consumers, bridged)
    references = [site.reference(producer, broker, consumers) for broker in (transformer, "replicamq")]
    compare(seen, *references)


@producers("native")
def test_messages_cross_a_bridge_to_activemq(site, bridged, producer, transformer, consumers):
    """The transformer has no effect on consumers, who may expect the result of either."""
    seen = site.publish(producer, bridged, consumers, site.activemq(transformer))
    references = [site.reference(producer, broker, consumers) for broker in (transformer, "jms", "replicamq")]
    others = {key: references[-1][key] | fields for key, fields in ON_ACTIVEMQ.items() if key in seen}
    compare(seen, *references, others)
    if producer == "amqp":
        compare({key: it for key, it in seen.items() if key[0] == "amqp"}, references[0])


def test_a_reply_finds_its_request_across_a_bridge(site, bridged):
    """Each id is used twice, which AMQP allows and ActiveMQ must not take for a duplicate."""
    for requesting, responding in itertools.permutations([bridged, site.activemq("native")]):
        queue, replies = (f"/queue/requests.{next(NUMBERS)}" for _ in range(2))
        with peers() as connect:
            requester, responder = connect("amqp", requesting), connect("amqp", responding)
            requester.subscribe(replies)
            responder.subscribe(queue)
            for request_id in 2 * list(IDS.values()):
                requester.send(queue, Note("request"), id=request_id, reply_to=amqp_address(replies))
                responder.reply(responder.receive(), "reply")
                assert requester.receive().correlation == request_id


@pytest.mark.parametrize("options", ["", pytest.param("?jms.useCompression=true", marks=long)])
def test_stored_wrappers_are_unwrapped_at_delivery(site, options):
    """A JMS client stores ActiveMQ's bytes message as the `migrate` of release 0.5.0 did."""
    topic = f"/topic/wrapped.{next(NUMBERS)}"
    with ExitStack() as stack:
        consumers = site.subscribe(stack, PROTOCOLS, site.alone, lambda _: topic)
        producer = stack.enter_context(peers())("openwire", site.alone, options=options)
        for body in (TEXT, LARGE_TEXT, BYTES, LARGE_BYTES, {"text": TEXT}, {"text": LARGE_TEXT}):
            encoded = bytes(proton.Message(body, properties={"name": TEXT}).encode())
            producer.send(topic, Note(encoded, {"JMS_AMQP_NATIVE": True}))
            for protocol, peer in consumers.items():
                note = peer.receive()
                received = note.body
                if protocol in ("stomp", "mqtt") and isinstance(body, dict):
                    received = json.loads(received)
                elif protocol == "mqtt" and isinstance(body, str):
                    received = received.decode()
                assert shown(received) == shown(body), protocol
                assert protocol == "mqtt" or note.properties["name"] == TEXT
                assert "JMS_AMQP_NATIVE" not in note.properties


def test_migrated_messages_with_one_amqp_id_all_reach_a_failover_client(site):
    source, queue = site.activemq("native"), f"/queue/repeated.{next(NUMBERS)}"
    with peers() as connect:
        producer = connect("amqp", source)
        for body in "ab":
            producer.send(queue, Note(body), id="order-7")
    assert migrate(source, site.alone, "--destination", queue).returncode == 0
    with peers() as connect:
        consumer = connect("openwire", site.alone, scheme="failover:tcp")
        consumer.subscribe(queue)
        assert [consumer.receive().body for _ in "ab"] == ["a", "b"]


def test_what_migrate_does_not_understand_stays_on_activemq(site):
    source, queue = site.activemq("native"), f"/queue/unknown.{next(NUMBERS)}"
    marked, later = {"JMS_AMQP_NATIVE": True}, {"AMQ_SCHEDULED_DELAY": HOUR_MS}
    with peers() as connect:
        producer = connect("openwire", source)
        for note in (Note("first"), Note(b"no AMQP", marked), Note("last"), Note(b"no AMQP", marked | later)):
            producer.send(queue, note)
    for options, status in ((["--dry-run"], 0), ([], 1), (["--dry-run"], 0)):
        done = migrate(source, site.alone, "--destination", queue, *options)
        assert done.returncode == status, done.stderr
        rows = json.loads(done.stdout)["destinations"]
        assert [row["kind"] for row in rows] == ["queue", "scheduled"]
        for row in rows:
            assert "cannot be moved" in row["problem"]
            assert "marked as an AMQP message" in row["problem"]
    assert [row["messages"] for row in rows] == [2, 1]
    with peers() as connect:
        for node, bodies in ((site.alone, ["first"]), (source, [b"no AMQP", "last"])):
            consumer = connect("openwire", node)
            consumer.subscribe(queue)
            assert [consumer.receive().body for _ in bodies] == bodies


@long
def test_a_scheduled_amqp_message_is_migrated(site):
    source, queue = site.activemq("native"), f"/queue/later.{next(NUMBERS)}"
    annotations = {proton.symbol("x-opt-delivery-delay"): 15_000}
    with peers() as connect:
        connect("amqp", source).send(queue, Note({"text": TEXT}), annotations=annotations)
    done = migrate(source, site.alone, "--destination", queue)
    assert done.returncode == 0, done.stderr
    assert json.loads(done.stdout)["destinations"][-1]["moved"] == 1
    with peers() as connect:
        consumer = connect("amqp", site.alone)
        consumer.subscribe(queue)
        assert consumer.receive().body == {"text": TEXT}
