"""Large maps, which the broker converts as a whole: their storage, and their turns for the memory budget."""

import json
import tarfile
from contextlib import suppress
from pathlib import Path

import proton
import pytest

from support.brokers.nodes import WAIT_SECONDS
from support.brokers.servers import Broker
from support.clients.amqp import Amqp
from support.clients.matrix_peers import Note, peers

# Two of these exceed the 4 MiB that this budget has for converted bodies.
MAP = {f"key{number}": "x" * 1000 for number in range(2_500)}
SMALL_BUDGET = 'connection_bytes_max = "32MiB"'


@pytest.fixture
def connect():
    with peers() as connect:
        yield connect


def narrow_receiver(client, queue):
    """A receiver with credit, whose session window is a small part of the message."""
    session = client.connection.session()
    session.incoming_capacity = 128 << 10
    session.open()
    inbox = client.receiver(queue, context=session)
    inbox.link.flow(1)
    return inbox


def test_a_large_amqp_map_reaches_every_reader_after_a_crash(start_broker, connect):
    broker = start_broker(SMALL_BUDGET)
    with Amqp(broker.amqp_url) as client:
        for queue in ("amqp", "openwire", "stomp"):
            client.send(queue, MAP, MAP)
    broker.kill()
    broker.start()
    body = broker.get("/api/v1/queues/amqp/messages").json()["messages"][0]["body"]
    assert body["kind"] == "map" and "key0" in json.dumps(body)
    for protocol in ("amqp", "openwire", "stomp"):
        consumer = connect(protocol, broker)
        consumer.subscribe(f"/queue/{protocol}")
        bodies = [consumer.receive().body for _ in range(2)]
        assert [(json.loads(body) if protocol == "stomp" else body) == MAP for body in bodies] == [True, True]


def test_a_map_in_the_chunks_of_keyspace_7_is_read(tmp_path):
    """The fixture is the data directory of a standalone broker, after an AMQP client sent MAP to the queue `maps`."""
    with tarfile.open(Path(__file__).with_name("chunked-map-v7.tar.gz")) as archive:
        archive.extractall(tmp_path / "data", filter="data")
    with Broker(tmp_path) as broker, Amqp(broker.amqp_url) as client:
        assert [one.body == MAP for one in client.receiver("maps").take()] == [True]


@pytest.mark.long
def test_sessions_with_small_windows_take_turns_and_release_their_memory(start_broker, connect):
    broker = start_broker(SMALL_BUDGET)
    producer = connect("openwire", broker)
    for queue in "abc":
        producer.send(f"/queue/{queue}", Note(MAP))
    with Amqp(broker.amqp_url) as first, Amqp(broker.amqp_url) as second:
        inboxes = [narrow_receiver(first, queue) for queue in "ab"]
        first.wait(lambda: all(inbox.received for inbox in inboxes))
        inboxes.append(narrow_receiver(second, "c"))
        assert [inbox.take()[0].body == MAP for inbox in inboxes] == [True] * 3


@pytest.mark.long
def test_a_window_that_stays_closed_does_not_block_other_conversions(start_broker, connect):
    broker = start_broker(SMALL_BUDGET)
    producer = connect("openwire", broker)
    for queue in "ab":
        producer.send(f"/queue/{queue}", Note(MAP))
    stalled = Amqp(broker.amqp_url)
    inbox = narrow_receiver(stalled, "a")
    # The client keeps the connection alive, but leaves the first frames unread.
    inbox.on_delivery = lambda event: event.container.yield_()
    stalled.wait(lambda: inbox.link.current)
    with Amqp(broker.amqp_url) as other:
        waiting = narrow_receiver(other, "b")
        for _ in range(2 * WAIT_SECONDS):
            for client in (stalled, other):
                with suppress(proton.ProtonException):
                    client.blocking.wait(lambda: waiting.received, timeout=1)
        assert "client stopped reading" in broker.log()
        assert [one.take()[0].body == MAP for one in (waiting, other.receiver("a"))] == [True, True]
