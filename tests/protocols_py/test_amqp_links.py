"""Sending and receiving with Qpid Proton."""

import os
import time

import pytest
from proton import Condition, Delivery, Link, Message, symbol, timestamp
from proton.reactor import AtMostOnce, Copy, Selector
from proton.utils import BlockingConnection, SyncRequestResponse

from support.clients.amqp import Amqp, Configure, LinkError, capabilities
from support.clients.stomp import Client


@pytest.fixture
def client(broker):
    with Amqp(broker.amqp_url) as connected:
        yield connected


@pytest.mark.parametrize("options", [{}, {"sasl_enabled": False}, {"user": "any", "password": "thing"}])
def test_default_client_sends_and_receives(broker, name, options):
    connection = BlockingConnection(broker.amqp_url, **options)
    connection.create_sender(name).send(Message(body="hello", durable=True, properties={"n": 1}))
    receiver = connection.create_receiver(name)
    message = receiver.receive()
    receiver.accept()
    connection.close()
    assert (message.body, message.properties, message.delivery_count) == ("hello", {"n": 1}, 0)
    with Amqp(broker.amqp_url) as client:
        assert client.receiver(name).drain() == []


@pytest.mark.long
def test_credit_and_windows_are_renewed(client, name):
    client.send(name, *range(5000))
    assert client.receiver(name).consume() == list(range(5000))


def test_credit_limits_deliveries(client, name):
    client.send(name, *"abcde")
    first = client.receiver(name)
    assert [one.body for one in first.take(2)] == ["a", "b"]
    assert client.receiver(name).consume() == ["c", "d", "e"]
    assert first.drain() == []


def test_outcomes(start_broker, name):
    with Amqp(start_broker().amqp_url) as client:
        client.send(name, "accepted", "released", "modified", "failed", "undeliverable", "rejected")
        inbox = client.receiver(name)
        accepted, released, modified, failed, undeliverable, rejected = inbox.take(6)
        accepted.settle()
        released.settle(Delivery.RELEASED)
        modified.settle(Delivery.MODIFIED)
        failed.settle(Delivery.MODIFIED, failed=True)
        undeliverable.settle(Delivery.MODIFIED, undeliverable=True)
        rejected.delivery.local.condition = Condition("app:invalid", "no such customer")
        rejected.settle(Delivery.REJECTED)
        client.sync()
        again = {one.body: one.message.delivery_count for one in inbox.drain()}
        assert again == {"released": 0, "modified": 0, "failed": 1}
        dead = client.receiver("ActiveMQ.DLQ").take(2)
        assert [one.body for one in dead] == ["undeliverable", "rejected"]
        assert "no such customer" in dead[1].message.annotations.values()


def test_unsettled_deliveries_return_when_their_link_closes(client, name):
    client.send(name, "a")
    inbox = client.receiver(name)
    inbox.take()
    client.close(inbox.link)
    assert [(one.body, one.message.delivery_count) for one in client.receiver(name).drain()] == [("a", 1)]


def test_presettled_in_both_directions(client, name):
    sender = client.sender(name, AtMostOnce())
    for body in range(3):
        sender.send(Message(body=body))
    inbox = client.receiver(name, AtMostOnce())
    assert [(one.body, one.delivery.settled) for one in inbox.take(3)] == [(0, True), (1, True), (2, True)]
    client.close(inbox.link)
    assert client.receiver(name).drain() == []


def test_receiver_settles_second(client, name):
    second = Configure(lambda link: setattr(link, "rcv_settle_mode", Link.RCV_SECOND))
    sent = client.outcome(client.sender(name, second).send(Message(body="a", durable=True)))
    assert (sent.remote_state, sent.settled) == (Delivery.ACCEPTED, False)
    inbox = client.receiver(name, second)
    [one] = inbox.take()
    one.delivery.update(Delivery.ACCEPTED)
    client.wait(lambda: one.delivery.settled)
    client.close(inbox.link)
    assert client.receiver(name).drain() == []


def test_anonymous_relay(client, name):
    relay, topic = client.sender(None), client.receiver(f"topic://{name}")
    sent = [relay.send(Message(body=to, address=to)) for to in (name, f"topic://{name}", None)]
    states = [client.outcome(one).remote_state for one in sent]
    assert states == [Delivery.ACCEPTED, Delivery.ACCEPTED, Delivery.REJECTED]
    assert (client.receiver(name).consume(), topic.consume()) == ([name], [f"topic://{name}"])


def test_capability_selects_a_topic(client, name):
    inboxes = [client.receiver(name, capabilities("topic")), client.receiver(f"topic://{name}")]
    client.outcome(client.sender(name, capabilities("topic")).send(Message(body="a")))
    assert [inbox.consume() for inbox in inboxes] == [["a"], ["a"]]


def test_dynamic_node_ends_with_its_link(broker, client, name):
    inbox = client.receiver(None, dynamic=True)
    address = inbox.link.remote_source.address
    with Amqp(broker.amqp_url) as other:
        other.send(address, "reply")
        with pytest.raises(LinkError, match="amqp:resource-locked"):
            other.receiver(address)
    assert inbox.consume() == ["reply"]
    second = client.receiver(address)
    client.close(inbox.link)
    with pytest.raises(LinkError, match="amqp:resource-deleted"):
        second.take()


def test_request_and_response_with_a_stomp_service(broker, name):
    service = Client(broker.stomp)
    service.subscribe(f"/queue/{name}")
    connection = BlockingConnection(broker.amqp_url)
    caller = SyncRequestResponse(connection, name)
    caller.sender.send(Message(body="ping", reply_to=caller.reply_to, correlation_id="7"))
    [request] = service.take(1)
    service.send(request.headers["reply-to"], "pong", **{"correlation-id": request.headers["correlation-id"]})
    connection.wait(lambda: caller.response)
    assert (caller.response.body, caller.response.correlation_id) == (b"pong", "7")
    connection.close()
    service.close()


def test_selector_and_browser(client, name):
    for colour in ("red", "blue", "red"):
        client.send(name, colour, properties={"colour": colour})
    assert client.receiver(name, Copy()).consume() == ["red", "blue", "red"]
    assert client.receiver(name, Selector("colour = 'blue'")).consume() == ["blue"]
    with pytest.raises(LinkError, match="amqp:invalid-field"):
        client.receiver(name, Selector("colour = "))
    assert client.receiver(name).consume() == ["red", "red"]


def test_exclusive_consumer_by_destination_option(client, name):
    exclusive, other = client.receiver(f"{name}?consumer.exclusive=true"), client.receiver(name)
    client.send(name, "a")
    assert (other.drain(), exclusive.consume()) == ([], ["a"])


def test_scheduled_delivery(client, name):
    now_ms = int(time.time() * 1000)
    client.send(name, "tomorrow", annotations={symbol("x-opt-delivery-time"): timestamp(now_ms + 86_400_000)})
    client.send(name, "soon", annotations={symbol("x-opt-delivery-delay"): 50})
    inbox = client.receiver(name)
    assert ([one.body for one in inbox.take()], inbox.drain()) == (["soon"], [])


@pytest.mark.parametrize("capacity", [None, 200_000])
def test_large_messages_within_frame_size_and_window(broker, name, capacity):
    bodies = [os.urandom(3_000_000), [os.urandom(1_500_000)], "é" * 40_000]
    with Amqp(broker.amqp_url, max_frame_size=16_384) as client:
        client.send(name, *bodies)
        session = client.connection.session()
        if capacity:
            session.incoming_capacity = capacity
        session.open()
        assert [one.body for one in client.receiver(name, context=session).take(3)] == bodies


def test_interleaved_and_aborted_large_transfers(client, name):
    bodies = [os.urandom(2_000_000) for _ in range(3)]
    encoded = [Message(body=body, durable=True).encode() for body in bodies]
    links = [client.sender(name) for _ in bodies]
    deliveries = [link.delivery(link.delivery_tag()) for link in links]
    for start in range(0, len(encoded[0]), 300_000):
        for link, data in zip(links, encoded, strict=True):
            link.stream(data[start : start + 300_000])
        client.wait(lambda: not any(one.pending for one in deliveries))
    deliveries[0].abort()
    for link, delivery in zip(links[1:], deliveries[1:], strict=True):
        link.advance()
        assert client.outcome(delivery).remote_state == Delivery.ACCEPTED
    client.outcome(links[0].send(Message(body=bodies[0][::-1])))
    assert client.receiver(name).consume() == [*bodies[1:], bodies[0][::-1]]


def test_size_limits_end_only_their_link(start_broker, name):
    with Amqp(start_broker('frame_bytes_max = "100KiB"').amqp_url) as client:
        with pytest.raises(LinkError, match="amqp:link:message-size-exceeded"):
            client.send(name, bytes(200_000))
        client.send(name, bytes(2000))
        with pytest.raises(LinkError, match="amqp:link:message-size-exceeded"):
            client.receiver(name, Configure(lambda link: setattr(link, "max_message_size", 1000))).take()
        assert [(one.body, one.message.delivery_count) for one in client.receiver(name).drain()] == [(bytes(2000), 0)]


def test_full_queue_blocks_only_its_link(start_broker):
    policies = """
        [[policy]]
        queue = "blocks"
        queue_messages_max = 2
        [[policy]]
        queue = "fails"
        queue_messages_max = 1
        send_fail_if_no_space = true
    """
    with Amqp(start_broker(policies).amqp_url) as client:
        blocked, failing = client.sender("blocks"), client.sender("fails")
        sent = [blocked.send(Message(body=number, durable=True)) for number in range(4)]
        client.send("other", "passes")
        assert [bool(one.remote_state) for one in sent] == [True, True, False, False]
        inbox = client.receiver("blocks")
        for number in range(4):
            [one] = inbox.take()
            assert one.body == number
            one.settle()
        assert client.outcome(sent[-1]).remote_state == Delivery.ACCEPTED
        refused = client.outcome([failing.send(Message(body="x")) for _ in range(2)][1])
        assert refused.remote.condition.name == "amqp:resource-limit-exceeded"


@pytest.mark.long
def test_message_larger_than_the_memory_limit_of_a_frame(client, name):
    body = os.urandom(40_000_000)
    client.send(name, body)
    assert client.receiver(name).consume() == [body]
