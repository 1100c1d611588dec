"""A handle that a client gives back acts on its own message or transaction, or on none."""

from contextlib import closing

import pytest
from proton import Delivery, Message

from support.clients.amqp import Amqp
from support.clients.mqtt import PUBACK, PUBCOMP, PUBREC, PUBREL, publish_packet
from support.clients.stomp import Client
from support.clients.workers import remaining


@pytest.mark.parametrize("finished", [1, 3])
@pytest.mark.parametrize(("version", "failure"), [("1.0", "abort"), ("1.1", "abort"), ("1.1", "nack")])
def test_a_repeated_stomp_acknowledgement_leaves_the_prefetch(broker, name, version, failure, finished):
    queue, jobs = f"/queue/{name}", [str(number).encode() for number in range(10)]
    with closing(Client(broker.stomp, version)) as worker:
        for job in jobs:
            worker.send(queue, job)
        worker.subscribe(queue, "client")
        last = worker.take(10)[finished - 1]
        if failure == "nack":
            worker.nack(last)
        else:
            transaction = worker.connection.begin()
            worker.ack(last, transaction=transaction)
            worker.connection.abort(transaction)
        assert worker.bodies(finished) == jobs[:finished]
        worker.ack(last)
    assert remaining(broker, name) == jobs[finished:]


@pytest.mark.parametrize(("version", "queues"), [("1.0", "aaa"), ("1.1", "aaa"), ("1.2", "aaa"), ("1.0", "aba")])
def test_the_parts_of_a_split_message_are_acknowledged_separately(broker, name, version, queues):
    with closing(Client(broker.stomp, version)) as worker:
        worker.send(f"/queue/{name}", "012")
        worker.subscribe(f"/queue/{name}")
        [whole] = worker.take(1)
        headers = {key: value for key, value in whole.headers.items() if key not in ("destination", "content-length")}
        for queue in "ab":
            worker.subscribe(f"/queue/{name}.{queue}", "client-individual", id=queue)
        for part, queue in enumerate(queues):
            worker.send(f"/queue/{name}.{queue}", str(part), **headers)
        parts = worker.take(3)
        shown = [it.headers.get("original-message-id", it.headers["message-id"]) for it in parts]
        assert shown == [headers["message-id"]] * 3
        worker.ack(next(it for it in parts if it.body == b"1"))
    assert (remaining(broker, f"{name}.a"), remaining(broker, f"{name}.b")) == ([b"0", b"2"], [])


@pytest.mark.parametrize("version", ["1.1", "1.2"])
def test_a_stomp_acknowledgement_means_nothing_at_another_broker(start_broker, version):
    frames = []
    for body in (b"first", b"second"):
        broker = start_broker()
        with closing(Client(broker.stomp, version)) as worker:
            worker.send("/queue/jobs", body)
            worker.subscribe("/queue/jobs", "client-individual")
            frames += worker.take(1)
            worker.ack(frames[0])
    assert remaining(broker, "jobs") == [b"second"]


def test_an_amqp_transaction_id_means_nothing_on_another_connection(broker, name):
    with Amqp(broker.amqp_url) as earlier:
        stale = earlier.begin().id
    with Amqp(broker.amqp_url) as client:
        transaction = client.begin()
        client.outcome(transaction.send(client.sender(name), Message(body="unfinished", durable=True)))
        transaction.id = stale
        assert client.discharge(transaction).remote_state == Delivery.REJECTED
    assert remaining(broker, name) == []


@pytest.mark.parametrize("unstored", [1, 30])
def test_a_late_puback_of_an_unstored_message_leaves_a_stored_one(start_broker, raw_mqtt, unstored):
    broker = start_broker()
    device = raw_mqtt(broker.mqtt, "device", clean=False).subscribe("jobs", 1)
    with closing(Client(broker.stomp)) as producer:
        for _ in range(unstored):
            producer.send("/topic/jobs", "old", persistent="false")
    late = [device.receive().packet_id for _ in range(unstored)]
    broker.kill()
    with closing(Client(broker.start().stomp)) as producer:
        producer.send("/topic/jobs", "new")
        device = raw_mqtt(broker.mqtt, "device", clean=False)
        assert device.receive().payload == b"new"
        for packet_id in late:
            device.ack(PUBACK, packet_id)
        device.disconnect()
        producer.send("/topic/jobs", "last")
    assert raw_mqtt(broker.mqtt, "device", clean=False).receive().payload == b"new"


@pytest.mark.parametrize(("restarts", "size"), [(False, 1), (True, 1), (True, 400_000)])
def test_only_the_same_publication_repeats_a_qos_2_packet_id(start_broker, raw_mqtt, restarts, size):
    broker = start_broker()
    raw_mqtt(broker.mqtt, "reader", clean=False).subscribe("#", 1).disconnect()
    distinct = [("a", b"old"), ("a", b"new"), ("b", b"new")]
    for topic, payload in (distinct[0], *distinct, distinct[-1]):
        if restarts:
            broker.kill()
            broker.start()
        meter = raw_mqtt(broker.mqtt, "meter", clean=False)
        meter.send(publish_packet(topic, payload * size, 2))
        assert meter.expect_ack(PUBREC, 1) == 0
    meter.ack(PUBREL, 1)
    assert meter.expect_ack(PUBCOMP, 1) == 0
    meter.send(publish_packet("end", b"", 1))
    received = raw_mqtt(broker.mqtt, "reader", clean=False).consume(4)
    assert [(it.topic, it.payload[:3]) for it in received] == [*distinct, ("end", b"")]
