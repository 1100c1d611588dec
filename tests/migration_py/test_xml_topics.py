"""Slow topic subscribers under an activemq.xml. With --long, the same tests run against ActiveMQ."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing

import pytest

from support.activemq.xml_file import policies
from support.clients.stomp import Client
from test_xml import Broker, apache

LIMIT = '<pendingMessageLimitStrategy><constantPendingMessageLimitStrategy limit="20"/></pendingMessageLimitStrategy>'


@pytest.fixture(params=["replicamq", pytest.param("activemq", marks=pytest.mark.long)])
def start(request, tmp_path):
    """Starts either broker with these entries. Returns a producer and a subscriber of /topic/t."""

    def start(entries):
        content = policies(entries) if entries else ""
        is_apache = request.param == "activemq"
        producer = stack.enter_context(apache(tmp_path, content) if is_apache else Broker(tmp_path, content).serving())
        address = producer.connection.transport.current_host_and_port
        subscriber = stack.enter_context(closing(Client(address)))
        subscriber.subscribe("/topic/t", ack="client", **{"activemq.prefetchSize": "10"})
        return producer, subscriber

    with ExitStack() as stack:
        yield start


def send(producer, count, size):
    for number in range(count):
        producer.send("/topic/t", b"x" * size, number=number, persistent="false")


def numbers_until(subscriber, last):
    numbers = []
    while last not in numbers[-1:]:
        frame = subscriber.take_next()
        numbers.append(int(frame.headers["number"]))
        subscriber.connection.ack(frame.headers["ack"])
    return numbers


def test_flow_control_makes_the_producer_wait_and_all_messages_arrive(start):
    producer, subscriber = start('<policyEntry topic="&gt;" producerFlowControl="true" memoryLimit="1mb"/>')
    receipts = producer.inbox.receipts
    with ThreadPoolExecutor() as pool:
        sending = pool.submit(send, producer, 1_000, 100_000)
        producer.until(lambda: len(receipts) >= 20, "receipts for the prefetch and 1 MB")
        with producer.inbox.arrived:
            assert not producer.inbox.arrived.wait_for(lambda: len(receipts) > 25, 1)
        assert numbers_until(subscriber, 999) == list(range(1_000))
        sending.result()


@pytest.mark.parametrize(
    "entries",
    [
        pytest.param("", marks=pytest.mark.long, id="no policy"),
        pytest.param(
            f'<policyEntry topic=">">{LIMIT}</policyEntry><policyEntry topic="t" producerFlowControl="false"/>',
            id="no flow control",
        ),
    ],
)
def test_nothing_is_dropped_without_a_pending_limit(start, entries):
    producer, subscriber = start(entries)
    send(producer, 700, 100_000)
    assert numbers_until(subscriber, 699) == list(range(700))


def test_a_pending_limit_drops_the_oldest_messages(start):
    producer, subscriber = start(f'<policyEntry topic=">">{LIMIT}</policyEntry>')
    send(producer, 100, 10)
    assert numbers_until(subscriber, 99) == [*range(10), *range(80, 100)]
