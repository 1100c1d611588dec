"""Topic subscribers of every protocol that fall behind, under both `slow_subscriber` policies."""

import itertools
import random
import threading
from contextlib import ExitStack, closing

import pytest
from proton.reactor import AtMostOnce

from cluster_handle import free_ports
from support.brokers.nodes import until
from support.clients import soap, udp
from support.clients.amqp import Amqp
from support.clients.matrix_peers import Mqtt
from support.clients.xmpp import Slix, XmppBroker
from support.networks.network import StreamingClient, static, table

# With this little memory, a spill of more than 2 MiB reaches the store.
CONFIGURATION = """
memory_bytes_max = "16MiB"

[[policy]]
topic = ">"
slow_subscriber_timeout = "10m"

[[policy]]
topic = "block.>"
slow_subscriber = "block"

[[policy]]
topic = "*.impatient.>"
slow_subscriber_timeout = "500ms"
"""
BODIES = [f"{number:08}".encode() * 1_000 for number in range(3_000)]
# For clients that spend more time on each message: twice the default pending limits of 1,000 messages and 4 MiB.
SHORTER_BODIES = [body[:4_200] for body in BODIES[:2_000]]
ONE_AT_A_TIME = {"ack": "client", "activemq.prefetchSize": "1"}
# Well below the time after which the broker repeats a push.
PUSH_HOLD_SECONDS = 1
policies = pytest.mark.parametrize("policy", ["drop", pytest.param("block", marks=pytest.mark.long)])
# With the JMS client's default prefetch of 32,767, the transport holds the backlog instead of the subscription.
prefetches = pytest.mark.parametrize("prefetch", [20, pytest.param(32_767, marks=pytest.mark.long)])


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    with XmppBroker(tmp_path_factory.mktemp("bursts"), CONFIGURATION) as shared:
        yield shared


@pytest.fixture
def stomp():
    with ExitStack() as stack:
        yield lambda node, **options: stack.enter_context(closing(StreamingClient(node.stomp, **options)))


def publish(node, topic, bodies=BODIES):
    """Sends non-persistent messages: one half in a transaction, and then the other in a burst."""
    half = len(bodies) // 2
    with closing(StreamingClient(node.stomp)) as client:
        transaction = client.connection.begin()
        for body in bodies[:half]:
            client.connection.send(topic, body, transaction=transaction, persistent="false")
        client.with_receipt(client.connection.commit, transaction)
        for body in bodies[half:-1]:
            client.connection.send(topic, body, persistent="false")
        client.send(topic, bodies[-1], persistent="false")


def expect(receive, bodies=BODIES):
    for index, body in enumerate(bodies):
        is_expected = receive() == body
        assert is_expected, f"message {index} is missing"


def acknowledging(client):
    def receive():
        (frame,) = client.take(1)
        client.connection.ack(frame.headers["ack"])
        return frame.body

    return receive


def dropped(node, topic):
    (status,) = node.get(f"/api/v1/topics?search={topic}").json()["destinations"]
    return status["dropped"]


@policies
def test_stomp_subscriptions_of_every_kind(broker, stomp, name, policy):
    topic = f"/topic/{policy}.{name}.a"
    kinds = [
        (topic, "client", {}),
        (f"/topic/{policy}.{name}.>", "client-individual", {}),
        (f"{topic},/queue/{name}", "client", {"selector": "absent IS NULL"}),
        (topic, "client", {"shared-subscription-name": name}),
        (topic, "client", {"activemq.subscriptionName": name}),
    ]
    clients = [stomp(broker, headers={"client-id": f"{name}-{index}"}) for index in range(len(kinds))]
    for client, (destination, ack, headers) in zip(clients, kinds, strict=True):
        client.subscribe(destination, ack=ack, **headers, **{"activemq.prefetchSize": "50"})
    automatic = stomp(broker)
    automatic.subscribe(topic, **{"activemq.prefetchSize": "1"})
    publish(broker, topic, BODIES[:1_200])
    expect(lambda: automatic.bodies(1)[0], BODIES[:1_200])
    for client in clients:
        expect(acknowledging(client), BODIES[:1_200])


@policies
@pytest.mark.parametrize("is_presettled", [False, True])
def test_amqp(broker, name, policy, is_presettled):
    with Amqp(broker.amqp_url) as client:
        inbox = client.receiver(f"topic://{policy}.{name}", *[AtMostOnce()] * is_presettled)
        publish(broker, f"/topic/{policy}.{name}", BODIES[:1_200])
        received = []
        while deliveries := inbox.drain(100):
            for delivery in deliveries:
                received.append(delivery.body)
                delivery.settle()
        expect(iter(received).__next__, BODIES[:1_200])


@policies
@pytest.mark.parametrize("qos", [0, pytest.param(1, marks=pytest.mark.long)])
def test_mqtt(broker, name, policy, qos):
    with closing(Mqtt(broker.mqtt)) as peer:
        peer.client.subscribe(f"{policy}/{name}", qos)
        peer.confirmed()
        peer.client.loop_stop()
        publish(broker, f"/topic/{policy}.{name}")
        peer.client.loop_start()
        expect(lambda: peer.receive().body)


@policies
@pytest.mark.long
def test_xmpp(broker, name, policy):
    with Slix(broker.xmpp, f"{policy}.{name}", None) as client:
        client.ping()
        publish(broker, f"/topic/{policy}.{name}")
        expect(lambda: client.next()["body"].encode())


@policies
@pytest.mark.long
def test_rest(broker, name, policy):
    path = f"/api/message/{policy}.{name}?type=topic&clientId={name}&readTimeout=1"
    assert broker.get(path).status == 204
    publish(broker, f"/topic/{policy}.{name}", BODIES[:900])
    expect(lambda: broker.get(path).body, BODIES[:900])


@policies
@prefetches
@pytest.mark.long
def test_the_udp_transport(start_broker, policy, prefetch):
    address = f"127.0.0.1:{free_ports(1)[0]}"
    broker = start_broker(f'openwire = "tcp://{address},udp://{address}"{CONFIGURATION}')
    with udp.Java() as java:
        java("connect", f"udp://{address}?jms.prefetchPolicy.all={prefetch}")
        java("subscribe", f"{policy}.t")
        publish(broker, f"/topic/{policy}.t", SHORTER_BODIES)
        expect(lambda: java("take", f"{policy}.t").encode(), SHORTER_BODIES)


@policies
@prefetches
@pytest.mark.long
def test_the_http_transport(start_broker, http_client, policy, prefetch):
    url = f"http://127.0.0.1:{free_ports(1)[0]}"
    broker = start_broker(f'openwire = "{url}"{CONFIGURATION}')
    with http_client.start() as java:
        java.run("subscribe", f"{url}?jms.prefetchPolicy.all={prefetch}", f"{policy}.t")
        publish(broker, f"/topic/{policy}.t", SHORTER_BODIES)
        expect(lambda: java.run("take").encode(), SHORTER_BODIES)


@policies
@pytest.mark.long
def test_ws_notification_push(tmp_path, policy):
    published = threading.Event()

    def answer_after_the_burst(_path):
        published.wait(PUSH_HOLD_SECONDS)
        return 202

    with (
        soap.Receiver() as receiver,
        soap.SoapBroker(tmp_path, f'ws_notification_push_allow = "{receiver.url}/hooks"{CONFIGURATION}') as broker,
    ):
        receiver.answer = answer_after_the_burst
        soap.Client(broker.soap).subscribe(f"{policy}.t", f"{receiver.url}/hooks")
        publish(broker, f"/topic/{policy}.t", SHORTER_BODIES)
        published.set()
        expect(lambda: receiver.take().text.encode(), SHORTER_BODIES)


@policies
@pytest.mark.long
def test_a_ws_notification_pull_point(tmp_path, policy):
    with soap.SoapBroker(tmp_path, CONFIGURATION) as broker:
        client = soap.Client(broker.soap)
        point = client.pull_point(f"{policy}.t")
        publish(broker, f"/topic/{policy}.t", SHORTER_BODIES)
        texts = (text for _ in itertools.count() for text in client.texts(point, 100))
        expect(lambda: next(texts).encode(), SHORTER_BODIES)


@policies
def test_a_bridge(broker, start_broker, stomp, name, policy):
    topic = f"/topic/{policy}.{name}"
    near = start_broker(CONFIGURATION + table("network", name="far", uri=static(broker.openwire), prefetch=2))
    subscriber = stomp(broker)
    subscriber.subscribe(topic)
    until("the demand arrives", lambda: topic.removeprefix("/topic/") in near.get("/api/v1/topics").text)
    publish(near, topic)
    expect(lambda: subscriber.bodies(1)[0])


def test_a_full_topic_holds_back_a_bridge(start_broker, stomp):
    lossless = table("policy", topic=">", slow_subscriber="block")
    far = start_broker(lossless + table("policy", topic=">", spill_bytes_max="1MiB"))
    near = start_broker(lossless + table("network", name="far", uri=static(far.openwire)))
    subscriber = stomp(far)
    subscriber.subscribe("/topic/orders", **ONE_AT_A_TIME)
    until("the demand arrives", lambda: "orders" in near.get("/api/v1/topics").text)
    publish(near, "/topic/orders", BODIES[:400])
    until("the bridge is blocked", lambda: "spill_bytes_max" in near.log())
    expect(acknowledging(subscriber), BODIES[:400])


def test_a_stalled_subscriber_loses_messages_only_on_a_topic_that_drops(broker, stomp, name):
    bodies = [b"%d" % number for number in range(1_201)]
    clients = {policy: stomp(broker) for policy in ("block", "drop")}
    for policy, client in clients.items():
        client.subscribe(f"/topic/{policy}.impatient.{name}", **ONE_AT_A_TIME)
        publish(broker, f"/topic/{policy}.impatient.{name}", bodies)
    until("the oldest are dropped", lambda: dropped(broker, f"drop.impatient.{name}") == 200)
    expect(acknowledging(clients["drop"]), bodies[:1] + bodies[201:])
    expect(acknowledging(clients["block"]), bodies)


@policies
def test_large_messages(broker, stomp, name, policy):
    bodies = [random.Random(number).randbytes(3 << 20) for number in range(10)]
    subscriber = stomp(broker)
    subscriber.subscribe(f"/topic/{policy}.{name}", **ONE_AT_A_TIME)
    publish(broker, f"/topic/{policy}.{name}", bodies)
    expect(acknowledging(subscriber), bodies)


def test_a_restart_discards_the_spill(start_broker, stomp):
    broker = start_broker(CONFIGURATION)
    stomp(broker).subscribe("/topic/block.t", **ONE_AT_A_TIME)
    publish(broker, "/topic/block.t", BODIES[:600])
    broker.kill()
    subscriber = stomp(broker.start())
    subscriber.subscribe("/topic/block.t", **ONE_AT_A_TIME)
    publish(broker, "/topic/block.t", BODIES[600:1_200])
    expect(acknowledging(subscriber), BODIES[600:1_200])
