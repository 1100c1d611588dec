"""The pure-Python AMQP client inside azure-servicebus, which shares no code with Proton."""

import json
import os

import pytest

from azure.servicebus._pyamqp import ReceiveClient, SendClient
from azure.servicebus._pyamqp.authentication import SASLPlainAuth
from azure.servicebus._pyamqp.error import AMQPException
from azure.servicebus._pyamqp.message import Header, Message
from support.brokers.nodes import WAIT_SECONDS, until
from support.clients.amqp import Amqp


def connect(kind, broker, address, **options):
    auth = SASLPlainAuth("user", "secret")
    return kind("{}:{}".format(*broker.amqp), address, auth=auth, use_tls=False, **options)


def depth(broker, queue):
    (listed,) = json.loads(broker.command("queue", "list", "--search", queue, "--json").stdout)
    return listed["depth"]


def test_sends_to_proton(broker, name):
    bodies = [b"small", os.urandom(1_200_000), b"after"]
    with connect(SendClient, broker, name) as sender:
        for body in bodies:
            sender.send_message(
                Message(header=Header(durable=True), data=[body], application_properties={"n": 1}), timeout=WAIT_SECONDS
            )
    with Amqp(broker.amqp_url) as client:
        taken = client.receiver(name).drain()
    assert [(one.body, one.message.properties) for one in taken] == [(body, {"n": 1}) for body in bodies]


def test_receives_from_proton_and_settles(broker, name):
    bodies = [os.urandom(1_200_000), *(b"%d" % number for number in range(50))]
    with Amqp(broker.amqp_url) as client:
        client.send(name, *bodies, inferred=True)
        taken = []

        def received(frame, message):
            taken.append((frame[1], frame[2], b"".join(message.data)))

        receiver = connect(ReceiveClient, broker, name, link_credit=20, max_message_size=2_000_000)
        receiver._message_received = received
        with receiver:
            until("all messages arrive", lambda: receiver.do_work(batch=20) and len(taken) == len(bodies))
            for delivery, tag, _ in taken:
                receiver.settle_messages(delivery, tag, "released" if delivery == 7 else "accepted")
            # The client closes its socket without awaiting the broker's `close`, and the reset can overtake these.
            until("the outcomes arrive", lambda: depth(broker, name) == 1)
        assert [body for *_, body in taken] == bodies
        assert client.receiver(name).consume() == [bodies[7]]


def test_reports_a_refused_link(broker):
    with pytest.raises(AMQPException, match="wildcard"), connect(SendClient, broker, "a.>.b") as sender:
        sender.send_message(Message(data=[b"x"]), timeout=WAIT_SECONDS)
