"""The current binary continues the bridge that tests/released/record_network.py left unfinished."""

import shutil
from pathlib import Path

import pytest

from support.networks.traffic import remaining

FIXTURES = sorted(Path(__file__).resolve().parents[1].glob("released/*/network.tar.gz"))


@pytest.mark.parametrize("fixture", FIXTURES, ids=lambda path: path.parent.name)
def test_transfers_and_collected_messages_arrive_once(network, fixture, tmp_path):
    shutil.unpack_archive(fixture, tmp_path / "stores")
    source, target = network.brokers("ab")
    for broker in (source, target):
        shutil.move(tmp_path / "stores" / broker.name, broker.node.folder / "data")
    source.dial(target).start()
    source.counts(target, unconfirmed=3, durables=1)
    source.send("/topic/prices.coffee", [b"new"])
    target.start()
    target.counts(source, received=3, duplicates=2)

    orders = remaining(target.consumer("/queue/orders"), target, "/queue/orders")
    assert orders == [b"accepted 1", b"accepted 2", b"assigned"]
    subscriber = target.client("audit-of-/topic/prices.>")
    subscriber.subscribe("/topic/prices.>", **{"activemq.subscriptionName": "audit"})
    assert sorted(subscriber.bodies(2)) == [b"collected", b"new"]
