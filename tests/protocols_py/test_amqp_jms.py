"""Transactions and subscriptions, with the frames that the AMQP JMS mapping and Qpid JMS use."""

import pytest
from proton import Delivery, Described, Message, Terminus, symbol, ulong
from proton.reactor import DurableSubscription, Filter, Selector
from proton.utils import ConnectionClosed

from support.clients.amqp import Amqp, Configure, LinkError, capabilities

SOLE = {"desired_capabilities": ["sole-connection-for-container"]}
NO_LOCAL = Filter({symbol("no-local"): Described(ulong(0x0000468C00000003), "NoLocalFilter{}")})
NULL_SOURCE = Configure(lambda link: setattr(link.source, "type", Terminus.UNSPECIFIED))


@pytest.fixture
def client(broker):
    with Amqp(broker.amqp_url) as connected:
        yield connected


def test_transacted_sends(client, name):
    sender, inbox = client.sender(name), client.receiver(name)
    kept, dropped = client.begin(), client.begin()
    for transaction, body in ((kept, "a"), (dropped, "b"), (kept, "c")):
        client.outcome(transaction.send(sender, Message(body=body, durable=True)))
    assert inbox.drain() == []
    assert client.discharge(dropped, fail=True).remote_state == Delivery.ACCEPTED
    assert client.discharge(kept).remote_state == Delivery.ACCEPTED
    assert inbox.consume() == ["a", "c"]
    assert client.discharge(kept).remote.condition.name == "amqp:transaction:unknown-id"


def test_rollback_redelivers_settled_deliveries(client, name):
    client.send(name, "a", "b")
    inbox = client.receiver(name)
    for count, fail in enumerate((True, False)):
        transaction, taken = client.begin(settle_before_discharge=True), inbox.take(2)
        assert [(one.body, one.message.delivery_count) for one in taken] == [("a", count), ("b", count)]
        for one in taken:
            transaction.accept(one.delivery)
        client.discharge(transaction, fail)
    client.close(inbox.link)
    assert client.receiver(name).drain() == []


@pytest.mark.parametrize("fail", [False, True])
def test_unsettled_deliveries_are_settled_by_commit_and_kept_by_rollback(client, name, fail):
    client.send(name, "a")
    inbox, transaction = client.receiver(name), client.begin()
    [one] = inbox.take()
    transaction.accept(one.delivery)
    client.discharge(transaction, fail)
    assert (inbox.drain(), one.delivery.settled) == ([], not fail)
    client.close(inbox.link)
    assert client.receiver(name).consume() == ["a"] * fail


@pytest.mark.parametrize("address", [None, "no.wildcard.>.here"])
def test_a_rejected_send_fails_the_commit(client, name, address):
    relay, transaction = client.sender(None), client.begin()
    for to in (name, address):
        client.outcome(transaction.send(relay, Message(body="x", address=to)))
    assert client.discharge(transaction).remote.condition.name == "amqp:transaction:rollback"
    assert client.receiver(name).drain() == []


def test_closing_the_coordinator_rolls_back(client, name):
    client.send(name, "a")
    inbox, transaction = client.receiver(name), client.begin(settle_before_discharge=True)
    transaction.accept(inbox.take()[0].delivery)
    client.close(client.coordinator)
    assert inbox.consume() == ["a"]


def test_no_local(broker, client, name):
    inbox = client.receiver(f"topic://{name}", NO_LOCAL)
    client.send(f"topic://{name}", "own")
    with Amqp(broker.amqp_url) as other:
        other.send(f"topic://{name}", "other")
    assert inbox.consume() == ["other"]


def test_durable_subscription_is_resumed_and_deleted(broker, client, name):
    topic = f"topic://{name}"
    with Amqp(broker.amqp_url, name) as first:
        inbox = first.receiver(topic, DurableSubscription(), Selector("n > 1"), name="sub")
        with Amqp(broker.amqp_url, name) as second, pytest.raises(LinkError, match="amqp:resource-locked"):
            second.receiver(None, NULL_SOURCE, name="sub")
        first.detach(inbox.link)
    for number in (1, 2):
        client.send(topic, number, properties={"n": number})
    with Amqp(broker.amqp_url, name) as again:
        inbox = again.receiver(None, NULL_SOURCE, name="sub")
        assert (inbox.link.remote_source.address, inbox.consume()) == (topic, [2])
        again.close(inbox.link)
    with Amqp(broker.amqp_url, name) as last, pytest.raises(LinkError, match="amqp:not-found"):
        last.receiver(None, NULL_SOURCE, name="sub")


@pytest.mark.parametrize("is_global", [False, True])
def test_shared_subscription_is_scoped_by_container_unless_global(broker, client, name, is_global):
    shared = capabilities("topic", "shared", *["global"] * is_global)
    with Amqp(broker.amqp_url) as other:
        links = [(client, f"{name}|volatile1"), (client, f"{name}|volatile2"), (other, f"{name}|volatile1")]
        inboxes = [owner.receiver(name, shared, name=link) for owner, link in links]
        client.send(f"topic://{name}", "a", "b")
        assert [one.body for one in inboxes[0].take()] == ["a"]
        assert [inbox.consume() for inbox in inboxes[1:]] == [["b"], [] if is_global else ["a", "b"]]


def test_global_durable_subscription_outlives_its_container(broker, client, name):
    options = (capabilities("topic", "shared", "global"), DurableSubscription())
    with Amqp(broker.amqp_url) as first:
        first.receiver(name, *options, name=f"{name}|global")
    client.send(f"topic://{name}", "kept")
    inbox = client.receiver(name, *options, name=f"{name}|global2")
    assert inbox.consume() == ["kept"]
    with Amqp(broker.amqp_url) as other:
        other.close(other.receiver(name, *options, name=f"{name}|global").link)
    client.send(f"topic://{name}", "still there")
    assert inbox.consume() == ["still there"]
    client.close(inbox.link)
    client.send(f"topic://{name}", "lost")
    assert client.receiver(name, *options, name=f"{name}|global3").consume() == []


def test_sole_connection_for_container(broker, name):
    refused = pytest.raises(ConnectionClosed, match="amqp:invalid-field")
    with Amqp(broker.amqp_url, name, **SOLE), refused, Amqp(broker.amqp_url, name, **SOLE) as second:
        second.sync()
    with Amqp(broker.amqp_url, name, **SOLE) as successor:
        successor.sync()
