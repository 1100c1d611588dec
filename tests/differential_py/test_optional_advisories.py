"""The advisories that a policy entry turns on."""

from contextlib import closing

import pytest

from installation import ReplicaMQ
from support.activemq.xml_file import policies
from support.clients.jms import Jms
from variation import scenario

PREFIX = "ActiveMQ.Advisory."


@pytest.fixture
def watch(broker, shell):
    """Starts the broker and subscribes over JMS, because Debian's ActiveMQ cannot send advisories over STOMP."""

    def watch(kind, attributes, subjects, content=""):
        broker.serve(policies(f'<policyEntry {kind}="d" {attributes}>{content}</policyEntry>'))
        jms = broker.running.enter_context(closing(Jms(shell, broker.url)))
        jms("subscribe", ",".join(["/topic/marker", *(f"{PREFIX}{subject}.>" for subject in subjects)]))
        return jms

    return watch


def advisories(jms, is_any_expected):
    """The distinct advisories so far, each as its topic and its text, if it has one."""
    seen = {jms("receive-destination")} if is_any_expected else set()
    jms("send", "/topic/marker", "end")
    seen.update(iter(lambda: jms("receive-destination"), "topic://marker end"))
    return sorted(it.removeprefix(f"topic://{PREFIX}") for it in seen)


def send_and_consume(broker, destination):
    client = broker.stomp(headers={"client-id": "c"})
    durable = {"activemq.subscriptionName": "s"} if destination.startswith("/topic/") else {}
    client.subscribe(destination, ack="client-individual", **durable)
    client.send(destination, "order")
    client.ack(client.take(1)[0])


@scenario(
    "policyEntry advisoryForDelivery",
    "policyEntry advisoryForConsumed",
    outcomes={'advisoryForDelivery="true"': "MessageDelivered", 'advisoryForConsumed="true"': "MessageConsumed"},
)
@pytest.mark.parametrize("kind", ["queue", "topic"])
@pytest.mark.long
def test_delivery_and_consumption(broker, watch, value, expected, kind):
    watcher = watch(kind, value, ["MessageDelivered", "MessageConsumed", "MessageDispatched"])
    send_and_consume(broker, f"/{kind}/d")
    assert advisories(watcher, expected) == [f"{expected}.{kind.title()}.d"]


@pytest.mark.parametrize("kind", ["queue", "topic"])
@pytest.mark.long
def test_dispatch_on_replicamq(request, tmp_path, kind):
    broker = ReplicaMQ(tmp_path / "b")
    request.addfinalizer(broker.stop)
    broker.serve(policies(f'<policyEntry {kind}="d" advisoryForDispatched="true" includeBodyForAdvisory="true"/>'))
    watcher, client = broker.stomp(), broker.stomp()
    watcher.subscribe(f"/topic/{PREFIX}MessageDispatched.>")
    client.subscribe(f"/{kind}/d")
    client.send(f"/{kind}/d", "an order", amq_msg_type="text")
    [advisory] = watcher.take(1)
    assert advisory.headers["orignalMessageId"] == client.take(1)[0].headers["message-id"]
    assert b"an order" in advisory.body


@scenario("policyEntry sendAdvisoryIfNoConsumers", outcomes={"true": ["alone", "unselected"], "false": []})
@pytest.mark.parametrize("kind", ["queue", "topic"])
def test_no_consumer(broker, watch, value, expected, kind):
    watcher = watch(kind, f'sendAdvisoryIfNoConsumers="{value}"', ["NoConsumer"])
    client, destination = broker.stomp(), f"/{kind}/d"
    volatile = {"persistent": "false", "amq_msg_type": "text"}
    client.send(destination, "persistent")
    client.send(destination, "alone", **volatile)
    client.subscribe(destination, selector="color = 'red'")
    client.send(destination, "selected", color="red", **volatile)
    client.send(destination, "unselected", **volatile)
    texts = expected if kind == "topic" else expected[:1]
    assert advisories(watcher, expected) == [f"NoConsumer.{kind.title()}.d {text}" for text in texts]


@scenario(
    "policyEntry advisoryForSlowConsumers",
    "policyEntry advisoryForDiscardingMessages",
    outcomes={
        "advisoryForSlowConsumers": "SlowConsumer.Topic.d",
        "advisoryForDiscardingMessages": "MessageDiscarded.Topic.d",
    },
)
@pytest.mark.long
def test_slow_subscriber(broker, watch, value, expected):
    limit = '<constantPendingMessageLimitStrategy limit="3"/>'
    content = f"<pendingMessageLimitStrategy>{limit}</pendingMessageLimitStrategy>"
    watcher = watch("topic", f'{value}="true"', ["SlowConsumer", "MessageDiscarded"], content)
    client = broker.stomp()
    client.subscribe("/topic/d", ack="client", **{"activemq.prefetchSize": "2"})
    for _ in range(8):
        client.send("/topic/d", "price")
    assert advisories(watcher, expected) == [expected]


@scenario(
    "policyEntry advisoryWhenFull",
    "policyEntry advisoryForFastProducers",
    outcomes={"advisoryWhenFull": "FULL.Queue.d", "advisoryForFastProducers": "FastProducer.Queue.d"},
)
@pytest.mark.long
def test_full_queue(broker, watch, value, expected):
    cursor = "<pendingQueuePolicy><vmQueueCursor/></pendingQueuePolicy>"
    watcher = watch("queue", f'{value}="true" memoryLimit="10kb"', ["FULL", "FastProducer"], cursor)
    producer = broker.stomp()
    for _ in range(2):
        producer.connection.send("/queue/d", "x" * 12_000)
    seen = advisories(watcher, expected)
    consumer = broker.stomp()
    consumer.subscribe("/queue/d")
    consumer.take(2)
    assert seen == [expected]


@scenario("policyEntry includeBodyForAdvisory", outcomes={"true": True, "false": False})
def test_quoted_body(broker, shell, value, expected):
    attributes = f'advisoryForDelivery="true" includeBodyForAdvisory="{value}"'
    broker.serve(policies(f'<policyEntry queue="d" {attributes}/>'))
    with closing(Jms(shell, broker.url)) as jms:
        jms("subscribe", f"/topic/{PREFIX}MessageDelivered.Queue.d")
        jms("send", "/queue/d", "order")
        assert jms("receive-quoted") == ("order" if expected else "null")
