"""Jolokia's attributes follow what clients do, and its operations change what clients get."""

import time
from contextlib import ExitStack, closing

import pytest

from support.activemq.http import Jolokia
from support.brokers.nodes import Standalone, until
from support.clients import mqtt
from support.clients.amqp import Amqp
from support.clients.stomp import Client

CONFIGURATION = """
compatibility = "activemq"
[[policy]]
queue = "small"
queue_messages_max = 1
prioritized = true
[[policy]]
queue = "brief.>"
forget_after = "3s"
[[policy]]
topic = "replayed"
always_retroactive = true
"""
DURABLE = {"activemq.subscriptionName": "kept"}
COUNTERS = ["EnqueueCounter", "DispatchedCounter", "DequeueCounter"]


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with Standalone(tmp_path_factory.mktemp("statistics"), CONFIGURATION) as started:
        yield started


@pytest.fixture
def jolokia(node):
    return Jolokia(node)


@pytest.fixture
def connect(node):
    with ExitStack() as stack:

        def client(client_id):
            stomp = stack.enter_context(closing(Client(node.address("stomp"), headers={"client-id": client_id})))
            stomp.connection.auto_content_length = False
            return stomp

        yield client


def values(jolokia, bean, *attributes):
    found = jolokia.read(bean, attributes)
    return [found[one] for one in attributes]


def listed(jolokia, attribute, part):
    return [one["objectName"] for one in jolokia.read(jolokia.broker, attribute) if part in one["objectName"]]


def texts(jolokia, bean):
    return [one["Text"] for one in jolokia.execute(bean, "browse()")]


@pytest.mark.parametrize("kind", ["Queue", "Topic"])
def test_a_reset_restarts_the_statistics_and_not_the_metrics(node, jolokia, connect, name, kind):
    def metrics():
        return [line for line in node.get("/metrics").text.splitlines() if "queued_total" in line and name in line]

    stomp, bean, address = connect(name), jolokia.queue(name, kind), f"/{kind.lower()}/{name}"
    stomp.subscribe(address, ack="client-individual")
    for size in (1_000, 9_000):
        stomp.send(address, "x" * size)
        stomp.ack(*stomp.take(1))
    counts = ("EnqueueCount", "DispatchCount", "DequeueCount")
    sizes = ("MinMessageSize", "AverageMessageSize", "MaxMessageSize")
    least, mean, most = values(jolokia, bean, *sizes)
    assert 1_000 < least < 2_000 and 9_000 < most < 10_000 and mean == (least + most) // 2
    (consumer,) = listed(jolokia, f"{kind}Subscribers", name)
    assert values(jolokia, bean, *counts) == values(jolokia, consumer, *COUNTERS) == [2, 2, 2]
    assert jolokia.read(consumer, "ConsumedCount") == 2
    for one in (bean, consumer, jolokia.broker):
        jolokia.execute(one, "resetStatistics")
    assert not any(values(jolokia, bean, *counts, *sizes, "MaxEnqueueTime"))
    stomp.send(address, "x" * 5_000)
    stomp.take(1)
    assert values(jolokia, bean, *counts) == values(jolokia, consumer, *COUNTERS) == [1, 1, 0]
    assert values(jolokia, jolokia.broker, "TotalEnqueueCount", *sizes) == [1, *values(jolokia, bean, *sizes)]
    until("the metrics count everything", lambda: sorted(float(line.split()[-1]) for line in metrics()) == [2, 3])


def test_a_blocked_send_is_counted_and_timed(jolokia, connect, name):
    stomp, queue = connect(name), jolokia.queue("small")
    stomp.send("/queue/small", "first")
    assert values(jolokia, queue, "QueueSize", "BlockedSends", "PrioritizedMessages") == [1, 0, True]
    stomp.connection.send("/queue/small", "second")
    until("the send is blocked", lambda: jolokia.read(queue, "BlockedSends") == 1)
    time.sleep(0.1)
    jolokia.execute(queue, "purge")
    total = until("the wait has ended", lambda: jolokia.read(queue, "TotalBlockedTime"))
    assert jolokia.read(queue, "AverageBlockedTime") == total >= 90


def test_a_connection_is_slow_while_one_of_its_consumers_is(jolokia, connect, name):
    stomp = connect(name)
    stomp.subscribe(f"/queue/{name}", ack="client", **{"activemq.prefetchSize": 1})
    (consumer,) = listed(jolokia, "QueueSubscribers", name)
    connection = jolokia.read(consumer, "Connection")["objectName"]
    stomp.send(f"/queue/{name}", "order")
    (frame,) = stomp.take(1)
    assert jolokia.read(connection, "Slow") is True
    stomp.ack(frame)
    assert jolokia.read(connection, "Slow") is False


def test_a_topic_shows_its_policy(jolokia):
    for topic, expected in (("replayed", True), ("plain", False)):
        jolokia.execute(jolokia.broker, "addTopic", topic)
        assert jolokia.read(jolokia.queue(topic, "Topic"), "AlwaysRetroactive") is expected


def test_temp_usage_grows_with_the_overflow_of_non_persistent_messages(start_broker, name):
    node = start_broker('compatibility = "activemq"\ntemp_bytes_max = "20MiB"')
    jolokia = Jolokia(node)
    with closing(Client(node.address("stomp"))) as stomp:
        stomp.send(f"/queue/{name}.persistent", "x" * 500_000)
        assert jolokia.read(jolokia.broker, "TempPercentUsage") == 0
        for _ in range(40):
            stomp.send(f"/queue/{name}", "x" * 500_000, persistent="false")
    usage = jolokia.read(jolokia.broker, "TempPercentUsage")
    assert 0 < usage == jolokia.read(jolokia.queue(name), "TempUsagePercentUsage")


@pytest.mark.parametrize("removal", [("removeMessageGroup", "red"), ("removeAllMessageGroups",)])
def test_a_removed_group_moves_to_a_consumer_with_credit(jolokia, connect, name, removal):
    busy, idle, queue = connect(f"{name}.busy"), connect(f"{name}.idle"), jolokia.queue(name)
    busy.subscribe(f"/queue/{name}", ack="client", **{"activemq.prefetchSize": "1"})
    busy.send(f"/queue/{name}", "first", JMSXGroupID="red")
    busy.take(1)
    idle.subscribe(f"/queue/{name}")
    busy.send(f"/queue/{name}", "second", JMSXGroupID="red")

    def owner():
        ((group, consumer),) = jolokia.read(queue, "MessageGroups").items()
        (bean,) = listed(jolokia, "QueueSubscribers", consumer.replace(":", "_"))
        return [group, *values(jolokia, bean, "ClientId", "SlowConsumer")]

    assert owner() == ["red", f"{name}.busy", True]
    jolokia.execute(queue, *removal)
    assert idle.bodies(1) == [b"second"]
    assert owner() == ["red", f"{name}.idle", False]


def test_a_consumer_shows_its_options_and_its_discards(jolokia, connect, name):
    stomp = connect(name)
    options = {"prefetchSize": 1, "priority": 5, "retroactive": "true", "noLocal": "true"}
    options["maximumPendingMessageLimit"] = 2
    stomp.subscribe(f"/topic/{name}.>", ack="client", **{f"activemq.{key}": value for key, value in options.items()})
    sender = connect(f"{name}.sender")
    for _ in range(7):
        sender.send(f"/topic/{name}.a", "one")
    (bean,) = listed(jolokia, "TopicSubscribers", name)
    assert values(jolokia, bean, "Priority", "Retroactive", "NoLocal") == [5, True, True]
    assert values(jolokia, bean, "MaximumPendingMessageLimit", "MaximumPendingQueueSize", "DiscardedCount") == [2, 2, 4]
    assert [jolokia.execute(bean, "isMatchingTopic", one) for one in (f"{name}.b", "other")] == [True, False]
    assert jolokia.execute(bean, "isMatchingQueue", f"{name}.b") is False


def test_temporary_destinations_are_managed_and_never_stored(node, jolokia, connect, name):
    stomp = connect(name)
    for kind in ("Topic", "Queue"):
        stomp.subscribe(f"/temp-{kind.lower()}/{name}", id=kind)
        (bean,) = listed(jolokia, f"Temporary{kind}s", name)
        (consumer,) = listed(jolokia, f"Temporary{kind}Subscribers", name)
        assert f"destinationType=Temp{kind}" in bean and jolokia.read(consumer, "DestinationTemporary")
        assert jolokia.read(bean, "Subscriptions") == [{"objectName": consumer}]
        jolokia.execute(bean, "sendTextMessage(S)", kind)
        assert stomp.bodies(1) == [kind.encode()]
    jolokia.execute(bean, "pause")
    jolokia.execute(bean, "sendTextMessage(S)", "held")
    until("only the new message is left", lambda: texts(jolokia, bean) == ["held"])
    jolokia.execute(bean, "purge")
    assert jolokia.read(bean, "QueueSize") == 0
    stomp.close()
    node.stop()
    node.start()
    assert not listed(jolokia, "Queues", name)


@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize("topics", ["a", ">"])
@pytest.mark.matrix
def test_messages_are_removed_from_one_durable_subscription(node, jolokia, connect, name, topics, restarts):
    stomp, topic = connect(name), f"{name}.a"
    stomp.subscribe(f"/topic/{name}.{topics}", ack="client", **DURABLE)
    stomp.close()
    (bean,) = until("it is inactive", lambda: listed(jolokia, "InactiveDurableTopicSubscribers", name))
    other = jolokia.execute(jolokia.broker, "createDurableSubscriber", "other", name, topic, None)["objectName"]
    send = (jolokia.queue(topic, "Topic"), "sendTextMessageWithProperties(S)")
    ids = [jolokia.execute(*send, f"body={text},JMSDeliveryMode=2") for text in "abcd"]
    for message in (ids[2], ids[0], ids[0]):
        jolokia.execute(bean, "removeMessage", message)
    if restarts:
        node.stop()
        node.start()
    assert (texts(jolokia, bean), jolokia.execute(bean, "cursorSize")) == (["b", "d"], 2)
    assert texts(jolokia, other) == texts(jolokia, jolokia.queue(topic, "Topic")) == list("abcd")
    stomp = connect(name)
    stomp.subscribe(f"/topic/{name}.{topics}", ack="client", **DURABLE, **{"activemq.prefetchSize": "1"})
    (first,) = stomp.take(1)
    for message in (ids[1], ids[3]):
        jolokia.execute(bean, "removeMessage", message)
    stomp.send(f"/topic/{topic}", "e")
    stomp.ack(first)
    assert [first.body, *stomp.bodies(1)] == [b"b", b"e"]


def test_an_mqtt_session_is_a_durable_subscriber(node, jolokia, connect):
    with mqtt.Client("device", clean=False).connect(node.address("stomp")) as device:
        device.subscribe("sensors/#")
        (bean,) = listed(jolokia, "DurableTopicSubscribers", "device")
        assert not listed(jolokia, "QueueSubscribers", "device")
    until("it is inactive", lambda: listed(jolokia, "InactiveDurableTopicSubscribers", "device") == [bean])
    connect("sensor").send("/topic/sensors.7", "warm")
    expected = ["AT_LEAST_ONCE:sensors/#", "sensors.>", 1]
    assert values(jolokia, bean, "SubscriptionName", "DestinationName", "PendingQueueSize") == expected
    assert texts(jolokia, bean) == ["warm"] and not listed(jolokia, "Queues", "device")
    jolokia.execute(bean, "destroy")
    assert not listed(jolokia, "InactiveDurableTopicSubscribers", "device")


def test_registered_producers_have_beans(node, jolokia, name):
    with Amqp("amqp://{}:{}".format(*node.address("stomp")), name) as amqp:
        amqp.sender(name)
        (bean,) = listed(jolokia, "QueueProducers", name)
        assert values(jolokia, bean, "DestinationName", "DestinationQueue", "ProducerBlocked") == [name, True, False]


def test_reading_one_queue_keeps_it_and_reading_all_does_not(jolokia):
    def only_one_is_left():
        assert jolokia.read(jolokia.queue("brief.watched"), "QueueSize") == 0
        return len(jolokia.read(jolokia.queue("brief.*"), "QueueSize")) == 1

    for queue in ("brief.watched", "brief.ignored"):
        jolokia.execute(jolokia.broker, "addQueue", queue)
    until("the other queue is deleted", only_one_is_left)
    assert only_one_is_left()


def test_a_message_that_arrives_expired_is_never_in_its_queue(jolokia, connect, name):
    connect(name).send(f"/queue/{name}", name, expires="1")
    assert values(jolokia, jolokia.queue(name), "QueueSize", "EnqueueCount", "ExpiredCount") == [0, 0, 1]
    assert name in texts(jolokia, jolokia.queue("ActiveMQ.DLQ"))
