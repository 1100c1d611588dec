"""Under the stock pending limit, each persistent topic message reaches its subscriber or the dead-letter queue."""

import itertools
import time

import pytest

from installation import ReplicaMQ
from observations import texts
from support.activemq.xml_file import policies
from support.brokers.nodes import until
from support.clients.amqp import Amqp
from support.matrix import long_except
from test_connector_options import connector
from test_wire_details import only_replicamq

LIMIT = '<pendingMessageLimitStrategy><constantPendingMessageLimitStrategy limit="1000"/></pendingMessageLimitStrategy>'
STOCK = policies(f'<policyEntry topic=">">{LIMIT}</policyEntry>')
TOPIC, COUNT = "/topic/t", 2_400


@pytest.fixture
def subscribe(broker, connect_jms):
    """Subscribes, and returns a function that takes the next message's text."""
    has_amqp = isinstance(broker, ReplicaMQ)
    broker.serve(STOCK, connector("openwire") + connector("stomp") + connector("amqp") * has_amqp)

    def subscribe(protocol, prefetch):
        if protocol == "jms":
            jms = connect_jms()
            jms("subscribe", f"{TOPIC}?consumer.prefetchSize={prefetch}")
            return lambda: jms("receive")
        if protocol == "amqp":
            amqp = broker.running.enter_context(Amqp("amqp://{}:{}".format(*broker.address("amqp"))))
            inbox = amqp.receiver("topic://t")
            inbox.link.flow(prefetch)
            amqp.sync()
            return lambda: accepted(inbox.take()[0])
        stomp = broker.stomp()
        stomp.subscribe(TOPIC, ack="client-individual", **{"activemq.prefetchSize": str(prefetch)})
        return lambda: acknowledged(stomp, stomp.take_next())

    return subscribe


def accepted(received):
    received.settle()
    return received.body


def acknowledged(client, frame):
    client.connection.ack(frame.headers["ack"])
    return frame.body.decode()


CASES = ["-".join(it) for it in itertools.product(("jms", "stomp"), ("10", "1000"), ("1", "100", "2400"))]


@pytest.mark.parametrize("case", long_except(CASES, "stomp-10-100"))
def test_evicted_messages_are_dead_letters(broker, connect_jms, subscribe, case):
    protocol, prefetch, transaction = case.split("-")
    take, producer = subscribe(protocol, int(prefetch)), connect_jms()
    for first in range(0, COUNT, int(transaction)):
        producer("send-numbers", TOPIC, str(first), str(first + int(transaction)))
    found = [*iter(take, str(COUNT - 1)), *texts(broker, "/queue/ActiveMQ.DLQ")]
    assert sorted(map(int, found)) == list(range(COUNT - 1))


@only_replicamq
@pytest.mark.parametrize("case", long_except(["amqp-10-1", "amqp-10-100", "amqp-1000-2400"], "amqp-10-100"))
def test_the_same_holds_for_amqp(broker, connect_jms, subscribe, case):
    """Debian's ActiveMQ has no AMQP connector."""
    test_evicted_messages_are_dead_letters(broker, connect_jms, subscribe, case)


def test_messages_that_expire_while_they_wait_are_dead_letters(broker, subscribe):
    take, producer = subscribe("stomp", 1), broker.stomp()
    producer.send(TOPIC, "first")
    expires = time.time() + 1
    producer.send(TOPIC, "expiring", expires=int(expires * 1000))
    producer.send(TOPIC, "last")
    until("it has expired", lambda: time.time() > expires)
    assert [take(), take()] == ["first", "last"]
    assert texts(broker, "/queue/ActiveMQ.DLQ") == ["expiring"]


@only_replicamq
def test_a_reading_subscriber_gets_a_whole_transaction(connect_jms, subscribe):
    take = subscribe("jms", 100)
    connect_jms()("send-numbers", TOPIC, "0", "5000")
    assert list(map(int, iter(take, "4999"))) == list(range(4999))
