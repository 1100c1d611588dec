"""Different sends with equal ids or keys all arrive, and a retry arrives once."""

import pytest

from cluster_handle import free_ports
from support.clients.amqp import Amqp
from support.networks.network import settle
from support.networks.traffic import Durable, leave, numbered, remaining

KEY = "_AMQ_DUPL_ID"
PARTS = numbered(3)


def with_amqp(network, name):
    return network.broker(name, f'amqp = "tcp://127.0.0.1:{free_ports(1)[0]}"')


def amqp(broker):
    return Amqp("amqp://{}:{}".format(*broker.node.address("amqp")))


def failover(broker):
    return "failover:(tcp://{}:{})".format(*broker.addresses[0])


def send_with(client, destination, body, headers):
    """Unlike `Client.send`, this keeps underscores in header names."""
    kept = {name: value for name, value in headers.items() if name not in ("destination", "content-length")}
    client.with_receipt(client.connection.send, destination, body, headers=kept)


def split(broker, destination):
    """Sends `PARTS` with all headers of one received message, and returns its id."""
    whole = f"/queue/whole.{destination[1:]}"
    worker = broker.consumer(whole)
    broker.send(whole, [b"whole"], amq_msg_type="text")
    headers = worker.take(1)[0].headers
    for part in PARTS:
        send_with(worker, destination, part, headers)
    return headers["message-id"]


def texts_before_end(consumer, broker, destination):
    broker.send(destination, [b"end"], amq_msg_type="text")
    return list(iter(lambda: consumer("receive"), "end"))


@pytest.fixture(scope="module")
def pair(shared_network):
    near, far = with_amqp(shared_network, "near"), shared_network.broker("far")
    near.dial(far, network_ttl=2)
    shared_network.start()
    return near, far


def test_parts_with_copied_headers_cross_a_bridge_under_their_id(pair, topic):
    near, far = pair
    subscriber = Durable(far, topic).attach()
    settle(near, far)
    whole = split(near, topic)
    assert remaining(subscriber, near, topic) == PARTS
    assert {frame.headers["message-id"] for frame in subscriber.inbox.frames[:3]} == {whole}


@pytest.mark.parametrize("is_remote", [False, True])
def test_parts_with_copied_headers_reach_a_failover_subscriber_under_their_id(pair, jms, topic, is_remote):
    near, far = pair
    subscriber = jms(failover(far if is_remote else near))
    subscriber("subscribe", topic)
    settle(near, far)
    whole = split(near, topic)
    assert subscriber("describe").startswith(f"[{whole}, ")
    assert texts_before_end(subscriber, near, topic) == [part.decode() for part in PARTS[1:]]


@pytest.mark.parametrize("is_remote", [False, True])
@pytest.mark.parametrize("protocol", ["amqp", "stomp"])
def test_one_id_on_two_topics_reaches_a_failover_subscriber_twice(pair, jms, topic, protocol, is_remote):
    near, far = pair
    subscriber = jms(failover(far if is_remote else near))
    subscriber("subscribe", f"{topic}.>")
    settle(near, far)
    for name in "ab":
        if protocol == "amqp":
            with amqp(near) as producer:
                producer.send(f"{topic}.{name}", name, id="order-7")
        else:
            near.send(f"{topic}.{name}", [name.encode()], message_id="order-7", amq_msg_type="text")
        assert texts_before_end(subscriber, near, f"{topic}.{name}") == [name]


def test_one_id_before_and_after_a_restart_reaches_a_failover_consumer_in_order(network, jms, queue):
    broker = with_amqp(network, "alone").start()
    for body in ("before", "after"):
        with amqp(broker) as producer:
            producer.send(queue, body, id="order-7")
        broker.kill()
        broker.start()
    broker.send(queue, [b"last"], amq_msg_type="text")
    consumer = jms(failover(broker))
    consumer("subscribe", queue)
    assert [consumer("receive") for _ in range(3)] == ["before", "after", "last"]


def test_an_amqp_worker_requeues_a_message_with_a_key_in_a_transaction(pair, queue):
    with amqp(pair[0]) as worker:
        worker.send(queue, "job", "retry", properties={KEY: "k"})
        inbox, sender = worker.receiver(queue), worker.sender(queue)
        for _ in range(2):
            [job] = inbox.drain()
            assert job.message.properties[KEY] == "k"
            transaction = worker.begin()
            worker.outcome(transaction.send(sender, job.message))
            transaction.accept(job.delivery)
            worker.sync()
            worker.discharge(transaction)
        assert inbox.consume() == ["job"]


@pytest.mark.parametrize("protocol", ["amqp", "stomp"])
def test_a_copied_key_suppresses_nothing_and_a_workers_own_key_suppresses_its_retry(pair, queue, protocol):
    broker = pair[0]
    sends = [("a", {}), ("b", {}), ("c", {KEY: "own"}), ("retry", {KEY: "own"})]
    with amqp(broker) as client:
        client.send(queue, "whole", properties={KEY: "k"})
        if protocol == "amqp":
            [whole] = client.receiver(queue).take()
            whole.settle()
            for body, own in sends:
                client.send(queue, body, properties=whole.message.properties | own)
        else:
            worker = broker.consumer(queue, ack="client")
            [whole] = worker.take(1)
            worker.ack(whole)
            leave(worker)
            for body, own in sends:
                send_with(broker.client(), queue, body, whole.headers | own | {"amq-msg-type": "text"})
        assert client.receiver(queue).consume() == ["a", "b", "c"]


@pytest.fixture(scope="module")
def through_activemq(new_network):
    with new_network() as network:
        near, far, apache = with_amqp(network, "near"), network.broker("far"), network.activemq("apache")
        near.dial(apache, network_ttl=2)
        apache.dial(far, networkTTL=2)
        network.start()
        yield near, apache, far


def send_twice_with_one_id(near, apache, queue, send):
    """Restarts the broker between the sends, and returns the headers that a consumer on ActiveMQ gets."""
    worker = apache.consumer(queue)
    settle(near, apache)
    send("first")
    worker.take(1)
    near.counts(apache, unconfirmed=0)
    near.stop()
    near.start()
    send("second")
    assert remaining(worker, near, queue) == [b"second"]
    return [frame.headers for frame in worker.inbox.frames[:2]]


def test_only_the_first_use_of_a_stomp_id_keeps_it_on_activemq(through_activemq, queue):
    near, apache, _ = through_activemq

    def send(body):
        near.send(queue, [body.encode()], message_id="ID:order-7")

    first, second = send_twice_with_one_id(near, apache, queue, send)
    assert first["message-id"] == "ID:order-:-2:-2:7"
    assert second["original-message-id"] == "ID:order-7"


def test_every_use_of_an_amqp_id_keeps_it_on_activemq(through_activemq, queue):
    near, apache, _ = through_activemq

    def send(body):
        with amqp(near) as producer:
            producer.send(queue, body, id="ID:order-8")

    assert [it["message-id"] for it in send_twice_with_one_id(near, apache, queue, send)] == 2 * ["ID:order-8"]


def test_parts_cross_activemq_and_return_under_their_id(through_activemq, queue, topic):
    near, apache, far = through_activemq
    worker, subscriber = apache.consumer(queue, ack="client-individual"), far.consumer(topic)
    settle(near, far)

    whole = split(near, queue)
    assert remaining(worker, near, queue) == PARTS
    for frame in worker.inbox.frames[:3]:
        assert frame.headers["original-message-id"] == whole
        worker.ack(frame)

    whole = split(near, topic)
    assert remaining(subscriber, near, topic) == PARTS
    assert {frame.headers["message-id"] for frame in subscriber.inbox.frames[:3]} == {whole}
