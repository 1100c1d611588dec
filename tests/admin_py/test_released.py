"""The shared directory, backup and export that tests/released/record_history.py wrote open with the current binary."""

import tarfile
from contextlib import closing
from pathlib import Path

import pytest

from support.brokers.nodes import Standalone
from support.clients.stomp import Client
from support.history import entries, find, replay

FIXTURES = sorted(Path(__file__).resolve().parents[1].glob("released/*/history.tar.gz"))


@pytest.fixture(params=FIXTURES, ids=lambda path: path.parent.name)
def recorded(request, tmp_path):
    with tarfile.open(request.param) as archive:
        archive.extractall(tmp_path / "recorded", filter="data")
    return tmp_path / "recorded"


def orders(node, count):
    with closing(Client(node.address("stomp"))) as client:
        client.subscribe("/queue/orders")
        return client.bodies(count)


def shared_directory(folder, recorded):
    return Standalone(folder, f'store = "shared"\nshared_directory = "{recorded / "shared"}"')


def restored_backup(folder, recorded):
    node = Standalone(folder)
    done = node.command("restore", recorded / "backup")
    assert done.returncode == 0, done.stderr
    return node


@pytest.mark.parametrize("broker", [shared_directory, restored_backup])
def test_history_keeps_its_origins_and_operations(broker, recorded, tmp_path):
    with broker(tmp_path / "node", recorded) as node:
        (waiting,) = (copy for copy in find(node, "waiting") if copy["state"] == "waiting")
        assert "Moved from /queue/inbox by anonymous" in [event["text"] for event in waiting["timeline"]]
        operations = {entry["message"]["correlation_id"]: entry["operation"] for entry in entries(node, "orders")}
        assert operations.keys() == {"first", "second"}
        assert replay(node, "orders", "--operation", operations["first"]) == 1
        assert orders(node, 2) == [b"waiting", b"first"]


def test_the_export_is_imported(recorded, tmp_path):
    with Standalone(tmp_path / "node") as node:
        done = node.command("import", recorded / "export.rmq")
        assert done.returncode == 0, done.stderr
        assert orders(node, 1) == [b"waiting"]
