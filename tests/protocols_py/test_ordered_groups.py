"""Ordered groups as STOMP, AMQP and REST clients see them."""

from contextlib import closing
from functools import partial

import pytest

from support.brokers.nodes import until
from support.brokers.servers import Broker
from support.clients.amqp import Amqp
from support.clients.stomp import Client
from support.clients.workers import queue_status
from support.ordered.ledger import POLICY, Ledger
from support.ordered.workers import (
    KEYS,
    ThreadWorker,
    consume_amqp,
    consume_rest,
    consume_stomp,
    retry_across,
    send,
    share_work,
)


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    with Broker(tmp_path_factory.mktemp("ordered"), POLICY) as shared:
        yield shared


def share_among(broker, destination, consume):
    share_work(broker.stomp, destination, partial(ThreadWorker, consume=consume))


@pytest.mark.parametrize("mode", ["client", "client-individual"])
def test_stomp_workers_share_the_groups_in_order(broker, name, mode):
    share_among(broker, f"/queue/{name}", partial(consume_stomp, [broker.stomp], name, mode))


def test_amqp_workers_share_the_groups_in_order(broker, name):
    share_among(broker, f"/queue/{name}", partial(consume_amqp, broker.amqp_url, name))


def test_rest_workers_share_the_groups_in_order(broker, name):
    share_among(broker, f"/queue/{name}", partial(consume_rest, broker, name))


def test_the_queue_of_a_virtual_topic_keeps_the_order(broker, name):
    queue = f"Consumer.billing.VirtualTopic.{name}"
    assert broker.request("PUT", f"/api/v1/queues/{queue}").status < 300
    consume = partial(consume_stomp, [broker.stomp], queue, "client-individual")
    share_among(broker, f"/topic/VirtualTopic.{name}", consume)


def test_stomp_workers_without_acknowledgements_keep_their_groups(broker, name):
    ledger, consume = Ledger(), partial(consume_stomp, [broker.stomp], name, "auto")
    with closing(ThreadWorker(ledger, "first", consume)), closing(ThreadWorker(ledger, "second", consume)):
        until("the queue exists", lambda: broker.get(f"/api/v1/queues/{name}").status == 200)
        until("both have subscribed", lambda: queue_status(broker, name)["consumers"] == 2)
        send([broker.stomp], f"/queue/{name}", ledger.create(KEYS))
        until("every event is finished", lambda: not ledger.unfinished)
    ledger.check()
    for events in ledger.events.values():
        assert len({ledger.attempts[event][0].worker for event in events}) == 1


def test_the_memory_store_keeps_the_order(start_broker, name):
    broker = start_broker('store = "memory"\n' + POLICY)
    retry_across(lambda: broker.stomp, name, lambda: None)


def test_a_restart_keeps_the_order(start_broker, name):
    broker = start_broker(POLICY)
    retry_across(lambda: broker.stomp, name, lambda: (broker.kill(), broker.start()))


def test_a_rest_client_that_stays_away_holds_its_group_only_by_a_failed_message(start_broker, name):
    broker = start_broker('[[policy]]\nqueue = ">"\ngroup_dispatch = "ordered"\nredelivery_delay = "1h"')
    send([broker.stomp], f"/queue/{name}", [f"order:{number}" for number in range(4)])
    path = f"/api/message/{name}?type=queue"

    def answer(action):
        response = broker.get(f"{path}&clientId=away&ack=client")
        assert broker.request("POST", f"/api/message?action={action}&ackId={response.headers['ack-id']}").status == 200
        return response.text

    assert answer("ack") == "order:0"
    assert broker.get(path).text == "order:1"
    assert answer("nack") == "order:2"
    send([broker.stomp], f"/queue/{name}", ["other:0"])
    assert broker.get(path).text == "other:0"
    assert broker.get(f"{path}&readTimeout=0").status == 204


def test_a_consumer_without_credit_holds_only_its_last_group_until_it_leaves(broker, name):
    send([broker.stomp], f"/queue/{name}", ["earlier:0", "earlier:1", "last:0", "last:1"])
    with closing(Client(broker.stomp)) as other:
        with Amqp(broker.amqp_url) as idle:
            for job in idle.receiver(name).take(2):
                job.settle()
                idle.sync()
            other.subscribe(f"/queue/{name}", "client-individual")
            assert other.bodies(1) == [b"earlier:1"]
        assert other.bodies(1) == [b"last:1"]


def test_a_retried_dead_letter_joins_the_end_of_its_group(start_broker, name):
    broker = start_broker(POLICY)
    send([broker.stomp], f"/queue/{name}", ["order:0", "order:1", "order:2"])
    with closing(Client(broker.stomp)) as worker:
        worker.subscribe(f"/queue/{name}", "client-individual")
        worker.nack(worker.take(1)[0], requeue=False)
        (frame,) = worker.take(1)
        assert broker.command("queue", "retry").returncode == 0
        for expected in (b"order:2", b"order:0"):
            worker.ack(frame)
            (frame,) = worker.take(1)
            assert frame.body == expected


def test_every_way_of_setting_the_group_names_the_same_group(broker, name):
    def amqp(body, **fields):
        with Amqp(broker.amqp_url) as client:
            client.send(name, body, **fields)

    senders = {
        "stomp": lambda body: send([broker.stomp], f"/queue/{name}", [body]),
        "amqp-field": lambda body: amqp(body, group_id="order"),
        "amqp-property": lambda body: amqp(body, properties={"JMSXGroupID": "order"}),
        "rest": lambda body: broker.request("POST", f"/api/message/{name}?type=queue&JMSXGroupID=order", body),
        "json-field": lambda body: broker.request(
            "POST", f"/api/v1/queues/{name}/messages", {"body": {"text": body}, "group_id": "order"}
        ),
        "command": lambda body: broker.command("queue", "send", name, body, "--group", "order"),
    }
    for sender, action in senders.items():
        action(f"order:{sender}")
    send([broker.stomp], f"/queue/{name}", ["other:0"])
    with closing(Client(broker.stomp)) as worker:
        worker.subscribe(f"/queue/{name}", "client-individual")
        frame, other = worker.take(2)
        assert (frame.body, other.body) == (b"order:stomp", b"other:0")
        for sender in list(senders)[1:]:
            worker.ack(frame)
            (frame,) = worker.take(1)
            assert (frame.body.decode(), frame.headers["JMSXGroupID"]) == (f"order:{sender}", "order")
