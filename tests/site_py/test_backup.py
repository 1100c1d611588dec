"""Backups of a standby site, and offline tools on the store of a site."""

import json

import pytest

from support.brokers.nodes import replicamq, until
from support.brokers.resizable import Resizable
from support.networks.traffic import take_and_leave


@pytest.fixture
def backup(tmp_path):
    return tmp_path / "backup"


def restore(network, backup):
    """Starts a broker without site settings from the backup."""
    broker = network.broker("restored")
    result = replicamq("restore", backup, "--config", broker.node.configuration)
    assert result.returncode == 0, result.stderr
    return broker.start()


def freeze_in_snapshot(pair):
    pair.wan.freeze_after(3_000_000, "west")
    pair.west.start()
    until("a part of the snapshot is stored", lambda: pair.west.status()["snapshot_bytes"])


def test_a_backup_of_a_standby_site_restores_as_an_ordinary_broker(pair, network, backup, tmp_path):
    sent = pair.east.fill("/queue/orders", 20)
    take_and_leave(pair.east, "/queue/orders", 5)
    pair.sync()
    pair.east.kill()
    assert json.loads(pair.west.run("backup", backup, "--json"))["messages"] == 15
    exported = pair.west.run("export", "--from-backup", backup, "--output", tmp_path / "all.rmq", "--json")
    assert json.loads(exported)["messages"] == 15
    assert take_and_leave(restore(network, backup), "/queue/orders", 15) == sent[5:]


def test_a_restored_broker_continues_above_the_epochs_in_its_messages(pair, network, backup):
    pair.east.kill()
    pair.promote()
    pair.west.send("/queue/orders", [b"before"])
    pair.west.run("backup", backup)
    restored = restore(network, backup)
    restored.send("/queue/orders", [b"after"])
    frames = restored.consumer("/queue/orders").take(2)
    before, after = (int(frame.headers["message-id"].split(":")[1].split("-")[-2]) for frame in frames)
    assert after > before > 65_536


@pytest.mark.long
def test_a_site_without_a_complete_snapshot_refuses_a_backup(new_pair, backup):
    pair = new_pair()
    pair.east.start().fill("/queue/orders", 60, size=100_000)
    freeze_in_snapshot(pair)
    result = pair.west.command("backup", backup)
    assert result.returncode == 1
    assert "no complete snapshot" in result.stderr
    assert not backup.exists()


@pytest.mark.long
def test_a_backup_during_a_later_snapshot_has_the_last_consistent_state(new_pair, network, backup):
    pair = new_pair('log_retention_bytes = "1MiB"\n').start()
    sent = pair.east.fill("/queue/orders", 5)
    pair.sync()
    pair.west.stop()
    for _ in range(2):
        pair.east.fill("/queue/orders", 30, size=100_000)
        pair.east.stop()
        pair.east.start().resume()
    freeze_in_snapshot(pair)
    assert json.loads(pair.west.run("backup", backup, "--json"))["messages"] == 5
    assert take_and_leave(restore(network, backup), "/queue/orders", 5) == sent


def test_a_standby_site_does_not_follow_a_salvaged_primary(pair):
    sent = pair.east.fill("/queue/orders", 5)
    pair.sync()
    pair.east.stop()
    assert pair.east.nodes[0].command("cluster", "accept-loss", "--salvage").returncode == 0
    pair.east.start().resume().drain("/queue/orders")
    pair.west.wait(state="blocked")
    pair.east.kill()
    pair.promote()
    assert pair.west.drain("/queue/orders") == sent


@pytest.mark.long
def test_a_standby_site_that_lost_its_oldest_table_rejoins_after_a_salvage(new_pair):
    pair = new_pair('log_retention_bytes = "1MiB"\n').start()
    sent, node = [], pair.west.nodes[0]
    for first in (0, 30):
        pair.west.start()
        sent += pair.east.fill("/queue/orders", 30, size=100_000, first=first)
        pair.sync()
        pair.west.stop()
    table = min(path for path in node.directory.rglob("*.sst") if path.stat().st_size > 5_000)
    table.write_bytes(bytes(table.stat().st_size))
    assert node.command("cluster", "accept-loss", "--salvage").returncode == 0
    # The table held the site's role, unless a later one has it too.
    status = pair.west.start().status()
    assert not pair.west.is_serving()
    if status["role"] == "superseded":
        pair.west.wait(peer_role="primary")
        pair.west.run("site", "rejoin", "--discard")
    pair.sync()
    pair.switchover()
    assert pair.west.depth("orders") == len(sent)
    assert pair.west.drain("/queue/orders") == sent


@pytest.mark.long
def test_a_standby_cluster_is_backed_up_through_a_replica(new_pair, network, backup):
    pair = new_pair(nodes=(1, 3)).start()
    sent = pair.east.fill("/queue/orders", 20)
    pair.sync()
    assert pair.west.replica().command_json("backup", backup)["messages"] == 20
    assert take_and_leave(restore(network, backup), "/queue/orders", 20) == sent


@pytest.mark.long
def test_the_backup_of_a_promoted_site_founds_a_cluster(pair, backup, tmp_path):
    pair.east.kill()
    pair.promote()
    pair.west.fill("/queue/orders", 20)
    pair.west.run("backup", backup)
    (tmp_path / "cluster").mkdir()
    with Resizable(tmp_path / "cluster") as cluster:
        founder = cluster.nodes["n1"]
        assert founder.command("restore", backup).returncode == 0
        cluster.join("n1")
        cluster.add("n2")
        assert founder.command_json("status")["epoch"] > 65_536
        assert [queue["depth"] for queue in founder.command_json("queue", "list")] == [20]


@pytest.mark.long
def test_a_salvaged_broker_without_a_site_serves_and_can_become_a_primary(new_pair):
    pair = new_pair()
    east, node = pair.east.paired(False), pair.east.nodes[0]
    sent = east.start().fill("/queue/orders", 5, size=10_000)
    east.stop()
    max(node.directory.rglob("*.sst"), key=lambda path: path.stat().st_size).unlink()
    assert node.command("cluster", "accept-loss", "--salvage").returncode == 0
    sent += east.start().fill("/queue/orders", 1, first=5)
    east.stop()
    east.paired(True)
    pair.start().switchover()
    assert pair.west.drain("/queue/orders") == sent
