"""Sends to a temporary destination that has been deleted."""

from contextlib import closing

import pytest
from proton import Delivery, Message

from support.clients.amqp import Amqp, LinkError, capabilities
from support.clients.mqtt import PUBACK, publish_packet
from support.clients.stomp import Client


def deleted_queue(broker):
    with Amqp(broker.amqp_url) as owner:
        inbox = owner.receiver(None, dynamic=True)
        address = inbox.link.remote_source.address
        owner.close(inbox.link)
        return address


def assert_not_found(client, link, address=None):
    delivery = client.outcome(link.send(Message(body="late", address=address)))
    assert delivery.remote_state == Delivery.REJECTED
    assert delivery.remote.condition.name == "amqp:not-found"


@pytest.mark.parametrize("kind", ["temporary-queue", "temporary-topic"])
def test_amqp_rejects_the_send_on_every_kind_of_link(broker, name, kind):
    with Amqp(broker.amqp_url) as owner, Amqp(broker.amqp_url) as client:
        inbox = owner.receiver(None, capabilities(kind), dynamic=True)
        address = inbox.link.remote_source.address
        early = client.sender(address)
        owner.close(inbox.link)
        assert_not_found(client, early)
        assert_not_found(client, client.sender(address))
        assert_not_found(client, client.sender(None), address)
        early.send(Message(body="pre-settled")).settle()
        with pytest.raises(LinkError, match="amqp:not-found"):
            client.wait(lambda: False, early)
        client.send(name, "the connection stays open")


@pytest.mark.parametrize("kind", ["temporary-queue", "temporary-topic"])
def test_an_amqp_transaction_commits_without_the_send_on_every_kind_of_link(broker, name, kind):
    with Amqp(broker.amqp_url) as owner, Amqp(broker.amqp_url) as client:
        inbox = owner.receiver(None, capabilities(kind), dynamic=True)
        address = inbox.link.remote_source.address
        early = client.sender(address)
        owner.close(inbox.link)
        transaction = client.begin()
        for link in (early, client.sender(address), client.sender(None)):
            client.outcome(transaction.send(link, Message(body="late", address=address)))
            transaction.send(link, Message(body="pre-settled", address=address)).settle()
        client.outcome(transaction.send(client.sender(name), Message(body="booked")))
        assert client.discharge(transaction).remote_state == Delivery.ACCEPTED
        assert client.receiver(name).consume() == ["booked"]


def test_a_restarted_broker_does_not_wait_for_an_amqp_owner(start_broker):
    broker = start_broker()
    address = deleted_queue(broker)
    broker.kill()
    with Amqp(broker.start().amqp_url) as client:
        assert_not_found(client, client.sender(address))


def test_stomp_gets_an_error_in_activemq_mode(start_broker):
    broker = start_broker('compatibility = "activemq"')
    with closing(Client(broker.stomp)) as client:
        client.connection.send(deleted_queue(broker), "late", receipt="late")
        client.until(lambda: client.inbox.errors, "an ERROR arrives")
        assert "amqp-" in str(client.inbox.errors[0])


def test_senders_that_a_refusal_would_disconnect_are_confirmed(broker, raw_mqtt):
    address = deleted_queue(broker)
    with closing(Client(broker.stomp)) as client:
        client.send(address, "late")
    publisher = raw_mqtt(broker.mqtt, "")
    publisher.send(publish_packet(address.replace("temp-queue://", "$temp-queue/"), b"late", 1))
    assert publisher.expect_ack(PUBACK, 1) == 0
