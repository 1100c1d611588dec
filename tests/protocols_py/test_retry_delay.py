"""A consumer chooses the delay of a retry. The tests check only lower bounds, which a slow machine cannot break."""

import time
from contextlib import closing

import pytest
from proton import Delivery, symbol, timestamp

from support.brokers.servers import Broker
from support.clients.amqp import Amqp
from support.clients.stomp import Client

DELAY_MS = 200
# A message that gets the delay of the policy does not return during a test.
POLICIES = f"""
[[policy]]
queue = "slow.>"
topic = "slow.>"
redelivery_delay = "1h"
[[policy]]
queue = "slow.ordered"
group_dispatch = "ordered"
[[policy]]
queue = "capped"
redelivery_delay_max = "{DELAY_MS}ms"
"""


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with Broker(tmp_path_factory.mktemp("retry"), POLICIES) as running:
        yield running


@pytest.fixture
def stomp(node, name):
    with closing(Client(node.address("stomp"), headers={"client-id": name})) as client:
        yield client


def clock_ms():
    return time.time_ns() // 1_000_000


@pytest.mark.parametrize("kind", ["queue", "topic"])
@pytest.mark.parametrize("in_transaction", [False, True])
def test_a_cumulative_nack_delays_all_its_messages(stomp, name, kind, in_transaction):
    address = f"/{kind}/slow.{name}"
    stomp.subscribe(address, ack="client", **({"activemq.subscriptionName": name} if kind == "topic" else {}))
    for body in "ab":
        stomp.send(address, body)
    _, last = stomp.take(2)
    transaction = stomp.connection.begin() if in_transaction else None
    start_ms = clock_ms()
    stomp.nack(last, transaction=transaction, AMQ_SCHEDULED_DELAY=DELAY_MS)
    if transaction:
        stomp.connection.commit(transaction)
    frames = [stomp.take_next()]
    assert clock_ms() - start_ms >= DELAY_MS
    frames.append(stomp.take_next())
    assert [(it.body, it.headers["JMSXDeliveryCount"]) for it in frames] == [(b"a", "2"), (b"b", "2")]


def test_the_longest_delay_of_the_policy_is_the_limit(stomp):
    stomp.send("/queue/capped", "a")
    stomp.subscribe("/queue/capped", ack="client-individual")
    frame = stomp.take_next()
    start_ms = clock_ms()
    stomp.nack(frame, AMQ_SCHEDULED_DELAY=2**63 - 1)
    assert stomp.take_next().body == b"a"
    assert clock_ms() - start_ms >= DELAY_MS


def test_a_nack_with_an_invalid_delay_is_an_error_and_loses_nothing(node, stomp, name):
    stomp.send(f"/queue/{name}", "a")
    stomp.subscribe(f"/queue/{name}", ack="client-individual")
    stomp.connection.nack(stomp.take_next().headers["ack"], AMQ_SCHEDULED_DELAY="5s")
    assert "AMQ_SCHEDULED_DELAY:5s of NACK is not a number of milliseconds" in str(stomp.expect_error())
    with closing(Client(node.address("stomp"))) as other:
        other.subscribe(f"/queue/{name}")
        assert other.bodies(1) == [b"a"]


def modify(received, time_ms, failed):
    received.delivery.local.annotations = {symbol("x-opt-delivery-time"): time_ms}
    received.settle(Delivery.MODIFIED, failed=failed)


@pytest.mark.parametrize(("kind", "failed"), [(int, True), (timestamp, False)])
def test_adjacent_modified_outcomes_keep_their_own_times(node, name, kind, failed):
    with Amqp(node.amqp_url) as client:
        client.send(f"slow.{name}", "later", "soon")
        inbox = client.receiver(f"slow.{name}")
        later, soon = inbox.take(2)
        due_ms = clock_ms() + DELAY_MS
        modify(later, kind(due_ms + 1_800_000), failed)
        modify(soon, kind(due_ms), failed)
        [again] = inbox.take()
        assert clock_ms() >= due_ms
        assert (again.body, again.message.delivery_count) == ("soon", int(failed))
        assert inbox.drain() == []


def test_an_ordered_group_waits_behind_its_postponed_message(node):
    with Amqp(node.amqp_url) as client:
        client.send("slow.ordered", "created", "paid", group_id="order")
        inbox = client.receiver("slow.ordered")
        [created] = inbox.take()
        due_ms = clock_ms() + DELAY_MS
        modify(created, due_ms, failed=False)
        for expected in ("created", "paid"):
            [received] = inbox.take()
            assert received.body == expected and clock_ms() >= due_ms
            received.settle()


def test_a_rest_client_rejects_with_a_delay(node, name):
    def receive():
        return node.get(f"/api/message/slow.{name}?type=queue&ack=client&ackTimeout=600000")

    def nack(delay):
        form = f"action=nack&ackId={first.headers['ack-id']}&AMQ_SCHEDULED_DELAY={delay}"
        return node.request("POST", "/api/message", form, {"Content-Type": "application/x-www-form-urlencoded"})

    node.request("POST", f"/api/message/slow.{name}?type=queue&body=a")
    first = receive()
    refused = nack("5s")
    assert refused.status == 400 and "AMQ_SCHEDULED_DELAY must be a number of milliseconds" in refused.text
    start_ms = clock_ms()
    assert [nack(DELAY_MS).status for _ in range(2)] == [200, 404]
    again = receive()
    assert clock_ms() - start_ms >= DELAY_MS
    assert (again.text, again.headers["JMSRedelivered"]) == ("a", "true")


@pytest.mark.long
def test_a_new_master_keeps_the_chosen_delay(cluster, name):
    queue, delay_ms = f"/queue/{name}", 5_000
    master = cluster.master()["master"]
    with closing(Client(cluster.clients()[master])) as first:
        first.send(queue, "a")
        first.subscribe(queue, ack="client-individual")
        frame = first.take_next()
        start_ms = clock_ms()
        first.nack(frame, AMQ_SCHEDULED_DELAY=delay_ms)
    cluster.kill(master)
    with closing(Client(cluster.clients()[cluster.master(besides=master)["master"]])) as second:
        second.subscribe(queue)
        assert second.take_next().headers["JMSXDeliveryCount"] == "2"
        assert clock_ms() - start_ms >= delay_ms
