"""After a salvage, a queue has its true depth, delivers every intact message, and reports what it has lost."""

import random
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from support.brokers.nodes import Standalone, until
from support.clients.stomp import Client

KEYS = 'log_segment_bytes = "1MiB"\nlog_retention_bytes = "1MiB"'


def text(size: int) -> str:
    return random.Random(size).randbytes(size // 2).hex()


def send(broker: Standalone, queue: str, *bodies: str) -> None:
    with closing(Client(broker.address("stomp"))) as client:
        for body in bodies:
            client.send(f"/queue/{queue}", body)


def depth(broker: Standalone) -> int:
    (queue,) = (it for it in broker.command_json("queue", "list") if it["name"] == "orders")
    return int(queue["depth"])


@pytest.fixture
def broker(tmp_path: Path) -> Iterator[Standalone]:
    with Standalone(tmp_path, KEYS) as started:
        yield started


def test_a_queue_works_after_it_has_lost_messages_and_a_body(broker: Standalone) -> None:
    send(broker, "orders", "lost", "lost")
    send(broker, "source", text(700_000))
    broker.stop()
    table = max(broker.folder.rglob("*.sst"), key=lambda path: path.stat().st_size)
    segments = {path.name for path in broker.folder.rglob("*.segment")}

    # The move writes the message into the next table, and leaves its body in the first one.
    broker.start()
    send(broker, "orders", "first")
    assert broker.command("queue", "move", "source", "orders").returncode == 0
    send(broker, "orders", "second")
    send(broker, "later", *[text(100_000)] * 40)
    broker.stop()
    broker.start()

    def is_log_trimmed() -> bool:
        send(broker, "later", text(100_000))
        return segments.isdisjoint(path.name for path in broker.folder.rglob("*.segment"))

    until("the log has none of the first messages", is_log_trimmed)
    broker.stop()
    table.write_bytes(bytes(table.stat().st_size))
    assert broker.command("cluster", "accept-loss", "--salvage").returncode == 0

    broker.start()
    assert "/queue/orders has lost 3 message(s), 1 of them because the body is missing, and has 2 left" in broker.log()
    discarded = broker.command_json("status")["discarded"]
    assert {reason: count for reason, count in discarded.items() if count} == {"lost": 2, "body_lost": 1}
    assert depth(broker) == 2
    exported = broker.command("export", "orders", "--output", broker.folder / "export")
    assert exported.returncode == 0, exported.stderr
    send(broker, "orders", "new")
    with closing(Client(broker.address("stomp"))) as client:
        client.subscribe("/queue/orders", ack="client-individual")
        frames = client.take(3)
        assert [frame.body for frame in frames] == [b"first", b"second", b"new"]
        for frame in frames:
            client.ack(frame)

    broker.stop()
    broker.start()
    assert depth(broker) == 0
    assert broker.log().count("recount: finished") == 1
