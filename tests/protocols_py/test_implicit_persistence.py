"""A message whose sender chose no delivery mode is stored, and its consumers see it as non-persistent."""

from contextlib import closing

import pytest
from proton import Message

from support.activemq.http import Jolokia
from support.brokers.nodes import replicamq
from support.clients.amqp import Amqp
from support.clients.stomp import Client

DURABLE = {"activemq.subscriptionName": "archive"}
FORWARDING = '[[policy]]\nqueue = "in"\nforward_to = ["queue://forwarded"]\n'


def send(client, destination, body, **headers):
    client.with_receipt(client.connection.send, destination, body, **headers)


def stomp(broker):
    return closing(Client(broker.stomp, headers={"client-id": "office"}))


def stored(client, destination, **headers):
    """The bodies before a marker. None of the messages may look persistent."""
    client.send(destination, "marker")
    client.subscribe(destination, id=destination, **headers)
    frames = []
    while (frame := client.take_next()).body != b"marker":
        frames.append(frame)
    assert [it.headers.get("persistent") for it in frames] == [None] * len(frames)
    return [it.body.decode() for it in frames]


def test_every_kept_copy_survives_a_crash(start_broker, paho):
    broker = start_broker(FORWARDING)
    device = paho("device", clean=False).connect(broker.mqtt)
    device.subscribe("VirtualTopic/news", qos=2)
    device.disconnect()
    jolokia = Jolokia(broker)
    for queue in ("orders", "Consumer.a.VirtualTopic.news"):
        jolokia.execute(jolokia.broker, "addQueue", queue)
    jolokia.execute(jolokia.queue("orders"), "sendTextMessage(S)", "jolokia")
    with Amqp(broker.amqp_url) as amqp:
        link = amqp.sender("orders")
        link.send(Message(body="pre-settled")).settle()
        amqp.outcome(link.send(Message(body="amqp")))
    with stomp(broker) as client:
        client.subscribe("/topic/VirtualTopic.news", **DURABLE)
        client.with_receipt(client.connection.unsubscribe, "1")
        send(client, "/topic/VirtualTopic.news", "news")
        send(client, "/queue/in", "forwarded")
        send(client, "/queue/orders", "declined", persistent="false")
        send(client, "/queue/orders", "stomp")
        client.send("/queue/jobs", "job")
        client.subscribe("/queue/jobs", ack="client-individual")
        transaction = client.connection.begin()
        send(client, "/queue/orders", "result", transaction=transaction)
        client.ack(client.take_next(), transaction=transaction)
        client.with_receipt(client.connection.commit, transaction)
    broker.kill()
    broker.start()

    message = paho("device", clean=False).connect(broker.mqtt).receive()
    assert (message.payload, message.qos) == (b"news", 1)
    jolokia = Jolokia(broker)
    assert {it["JMSDeliveryMode"] for it in jolokia.execute(jolokia.queue("orders"), "browse()")} == {"NON-PERSISTENT"}
    with stomp(broker) as client:
        assert stored(client, "/queue/orders") == ["jolokia", "amqp", "stomp", "result"]
        assert stored(client, "/queue/jobs") == []
        assert stored(client, "/queue/forwarded") == ["forwarded"]
        assert stored(client, "/topic/VirtualTopic.news", **DURABLE) == ["news"]
        assert stored(client, "/queue/Consumer.a.VirtualTopic.news") == ["news"]


def test_moves_copies_and_imports_stay_stored(start_broker, tmp_path):
    broker, file = start_broker(), tmp_path / "export"
    large = "x" * (3 << 20)
    with stomp(broker) as client:
        for body in ("small", large):
            send(client, "/queue/a", body)
    for command in (
        ("queue", "move", "a", "b"),
        ("queue", "copy", "b", "c"),
        ("export", "b", "--output", file),
    ):
        assert (done := broker.command(*command)).returncode == 0, done.stderr
    other = start_broker()
    assert other.command("import", file).returncode == 0
    for one, queue in ((broker, "/queue/c"), (other, "/queue/b")):
        one.kill()
        with stomp(one.start()) as client:
            assert stored(client, queue) == ["small", large]


@pytest.mark.parametrize(("mode", "flags"), [("persistent", ["true"]), ("non_persistent", [])])
def test_a_policy_overrides_it(start_broker, mode, flags):
    broker = start_broker(f'[[policy]]\nqueue = ">"\ndelivery_mode = "{mode}"\n')
    with stomp(broker) as client:
        send(client, "/queue/a", "order")
    broker.kill()
    with stomp(broker.start()) as client:
        client.subscribe("/queue/a")
        client.send("/queue/a", "marker")
        frames = client.take(len(flags) + 1)
    assert [it.headers["persistent"] for it in frames[:-1]] == flags
    assert frames[-1].body == b"marker"


def test_the_send_command_can_decline_it(start_broker):
    broker = start_broker()
    address = "{}:{}".format(*broker.stomp)
    for flag in ("false", "true"):
        options = ("--persistent", flag, "--header", "message-id=same", "--count", "2", "--broker", address)
        assert (done := replicamq("send", "/queue/a", flag, *options)).returncode == 0, done.stderr
    broker.kill()
    with stomp(broker.start()) as client:
        client.send("/queue/a", "marker")
        client.subscribe("/queue/a")
        assert client.bodies(3) == [b"true", b"true", b"marker"]
