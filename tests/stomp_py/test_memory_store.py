"""Flow control at the memory store's limit."""

import threading

import pytest

from support.brokers.memory_broker import MemoryBroker

LIMIT = 256 << 10
BODY_BYTES = 4 << 10
# By default a queue blocks at three quarters of the store, before the store's own limit applies.
POLICY = f'[[policy]]\nqueue = ">"\nqueue_bytes_max = {16 * LIMIT}\n'


@pytest.fixture
def cluster(tmp_path):
    """A separate broker with a small store, whatever `--store` selects."""
    broker = MemoryBroker(tmp_path, "--store-bytes-max", str(LIMIT))
    broker.configure(POLICY)
    broker.start()
    yield broker
    broker.stop()


def test_a_producer_blocks_at_the_store_limit_and_continues_without_loss(cluster, client, queue):
    name = queue.removeprefix("/queue/")
    bodies = [str(number).encode().ljust(BODY_BYTES, b".") for number in range(3 * LIMIT // BODY_BYTES)]
    producer = client()

    def send_all():
        for number, body in enumerate(bodies):
            producer.connection.send(queue, body, headers={"persistent": "true", "receipt": f"m-{number}"})

    # The broker stops reading from a blocked producer, so the socket write can block too.
    sender = threading.Thread(target=send_all, daemon=True)
    sender.start()
    (waiting,) = cluster.until("a blocked producer", lambda status: status["waiting"])["waiting"]
    assert "store_bytes_max" in waiting["reason"]
    cluster.until(
        "a receipt for each stored message", lambda _: cluster.depth(name)[0] == len(producer.inbox.receipts) > 0
    )
    assert LIMIT * 3 // 4 < len(producer.inbox.receipts) * BODY_BYTES <= LIMIT + BODY_BYTES

    consumer = client()
    consumer.subscribe(queue, ack="client-individual", prefetch_count="1")
    for body in bodies:
        (frame,) = consumer.take(1)
        assert frame.body == body
        consumer.ack(frame)
    producer.until(lambda: len(producer.inbox.receipts) == len(bodies), "receipt for every message")
    sender.join()
    cluster.until("an empty queue", lambda status: not status["waiting"] and cluster.depth(name) == (0, 0))
