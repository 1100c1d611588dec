"""A standalone directory founds a cluster, which grows and shrinks while stomp.py clients use it."""

import contextlib
import random
import shutil
import tarfile
from pathlib import Path

import pytest

from cluster_handle import ask
from support.brokers.nodes import until
from support.brokers.resizable import Resizable
from support.networks.ledger import Receiver, Sender, duplicates

FIXTURES = sorted(Path(__file__).resolve().parents[1].glob("released/*/resized.tar.gz"))


@pytest.fixture
def cluster(tmp_path):
    with Resizable(tmp_path) as started:
        yield started


@contextlib.contextmanager
def load(cluster):
    """Yields a wait for more traffic. At the end, every confirmed message has arrived once and in order."""
    receiver = Receiver(cluster, "/queue/flowing")
    sender = Sender(cluster, "/queue/flowing", receiver)
    try:
        yield lambda: receiver.progress(20)
        sent = sender.finish()
        until("the last message arrives", lambda: sent[-1] in receiver.deliveries)
        assert list(dict.fromkeys(receiver.deliveries)) == sent
        assert duplicates(receiver) == []
    finally:
        sender.worker.stopping.set()
        receiver.close()


def kept(node):
    destinations = until("the master serves", lambda: ask(node.configuration)["destinations"])
    return next(one["depth"] for one in destinations if one["name"].endswith("kept"))


def three(cluster):
    cluster.join("n1", "n2", "n3")
    cluster.master(3).send(50)


def test_a_standalone_broker_grows_to_three_and_five_nodes_and_shrinks_to_three(cluster):
    with cluster.nodes["n1"] as alone:
        alone.send(50)
    cluster.join("n1")
    assert cluster.master(1) is alone
    assert "replicamq cluster add n2" in cluster.nodes["n2"].configure(cluster.zookeeper).refusal()
    with load(cluster) as progress:
        for size, name in enumerate(["n2", "n3", "n4", "n5"], start=2):
            progress()
            assert f"{size} node(s), a quorum of {size // 2 + 1}" in cluster.add(name)
        # Every file still says replicas = 3.
        for _ in range(2):
            cluster.master(5).kill()
            progress()
        cluster.join(*(name for name in ["n1", "n2", "n3", "n4", "n5"] if not cluster.nodes[name].process))
        cluster.remove(cluster.master(5).name)
        progress()
        cluster.remove("n1" if alone.process else cluster.master(4).name)
        cluster.master(3).kill()
        progress()
    assert len(cluster.view()) == 3
    assert kept(cluster.master(3)) == 50


@pytest.mark.parametrize("fixture", FIXTURES, ids=lambda path: path.parent.name)
def test_the_released_formats_keep_the_members(cluster, fixture):
    with tarfile.open(fixture) as archive:
        archive.extractall(cluster.folder, filter="data")
    cluster.join("n2")
    until("n2 reads its table", lambda: ask(cluster.nodes["n2"].configuration)["replicas"] == 2)
    cluster.join("n1")
    assert cluster.nodes["n2"].ended() == 1
    assert kept(cluster.master(1)) == 50


@pytest.mark.long
def test_two_nodes_with_the_old_replicas_value_are_no_quorum_of_five_even_without_zookeepers_data(cluster):
    three(cluster)
    cluster.add("n4")
    cluster.add("n5")
    cluster.master(5)
    for node in cluster.running():
        node.kill()
    cluster.erase_zookeeper()
    cluster.join("n1", "n2")
    until("n1 reports that there is no quorum", lambda: "no master for" in cluster.nodes["n1"].log())
    status = ask(cluster.nodes["n1"].configuration)
    assert (status["master"], status["replicas"]) == ("", 5)
    assert "2 of 5" in status["no_master"]
    cluster.join("n5")
    assert kept(cluster.master(5)) == 50
    cluster.join("n3")
    assert sorted(name for name, node in cluster.view().items() if node["votes"]) == ["n1", "n2", "n3", "n4", "n5"]
    assert "is not a member" in cluster.nodes["n6"].configure(cluster.zookeeper).refusal()
    # ZooKeeper has never seen n4.
    cluster.master(5)
    cluster.command("replace", "n4", "n6")
    cluster.join("n6")
    until("n6 votes", lambda: cluster.view()["n6"]["votes"])


@pytest.mark.long
def test_requests_are_checked_shown_cancelled_and_completed_without_the_command(cluster):
    three(cluster)
    assert "4 node(s), a quorum of 3" in cluster.command("add", "n4", "--dry-run")
    assert "n4" not in cluster.view()
    assert "letters, digits" in cluster.command("add", "../n4", status=1)
    assert "already a member" in cluster.command("add", "n2", status=1)
    assert "waiting for n4 to start" in cluster.command("add", "n4", "--timeout", "1s", status=1)
    assert (cluster.view()["n4"]["votes"], cluster.view()["n4"]["change"]) == (False, "adding")
    assert "in progress: adding n4" in cluster.command("nodes")
    assert "n4 is being added" in cluster.command("add", "n5", status=1)
    # The node that has not started does not raise the quorum.
    replica = next(node for node in cluster.running() if node is not cluster.master(3))
    replica.kill()
    cluster.master(3).send(50)
    cluster.remove("n4")
    assert "n4" not in cluster.view()
    until("the dead node's session ends", lambda: not cluster.view()[replica.name]["alive"])
    assert "only 1 of 2 nodes" in cluster.command("remove", cluster.master(3).name, status=1)
    cluster.command("replace", replica.name, "n5")
    cluster.join("n5")
    until("n5 votes", lambda: cluster.view()["n5"]["votes"])
    assert "is not a member" in replica.refusal()
    # A removed node may return with its old directory.
    cluster.add(replica.name)
    assert kept(cluster.master(4)) == 50


@pytest.mark.long
def test_a_standalone_directory_is_unchanged_if_its_path_has_a_cluster(cluster):
    alone = cluster.nodes["n4"]
    with alone:
        alone.send(7)
    three(cluster)
    assert "belongs to a standalone broker" in alone.configure(cluster.zookeeper).refusal()
    alone.configuration.write_text(alone.own_keys)
    with alone:
        assert kept(alone) == 7


@pytest.mark.long
def test_a_copy_of_the_founding_directory_founds_another_cluster(cluster):
    founder = cluster.nodes["n1"]
    with founder:
        founder.send(7)
    shutil.copytree(founder.folder / "data", founder.folder / "copy")
    cluster.join("n1")
    cluster.add("n2")
    for node in cluster.running():
        node.kill()
    shutil.rmtree(founder.folder / "data")
    (founder.folder / "copy").rename(founder.folder / "data")
    assert "already has a cluster" in founder.refusal()
    cluster.erase_zookeeper()
    founder.join()
    assert kept(cluster.master(1)) == 7
    assert "this data directory belongs to cluster" in cluster.nodes["n2"].refusal()


@pytest.mark.long
def test_a_cluster_shrinks_to_one_node_and_an_emptied_node_gets_the_members_from_a_snapshot(cluster):
    three(cluster)
    cluster.add("n4")
    emptied = next(node for node in cluster.running() if node is not cluster.master(4))
    emptied.kill()
    shutil.rmtree(emptied.folder / "data")
    emptied.join()
    cluster.master(4)
    for node in cluster.running():
        if node is not emptied:
            cluster.remove(node.name)
    emptied.kill()
    cluster.erase_zookeeper()
    emptied.join()
    assert kept(cluster.master(1)) == 50
    assert "the only member" in cluster.command("remove", emptied.name, status=1)


@pytest.mark.long
@pytest.mark.parametrize("seed", range(3))
def test_changes_complete_although_nodes_are_killed_meanwhile(cluster, seed):
    chance = random.Random(seed)
    three(cluster)
    with load(cluster) as progress:
        for change, name, size in [("add", "n4", 4), ("add", "n5", 5), ("remove", "n1", 4), ("remove", "n2", 3)]:
            master = cluster.master(size + (1 if change == "remove" else -1))
            cluster.command(change, name, "--no-wait")
            if change == "add":
                cluster.join(name)
            victim = chance.choice([master, master, cluster.nodes[name]])
            victim.kill()
            if change == "add" or victim.name != name:
                victim.join()
            until(f"{change} {name}", lambda: not any(node["change"] for node in cluster.view().values()))
            if change == "remove":
                cluster.nodes[name].kill()
            progress()
    assert sorted(cluster.view()) == ["n3", "n4", "n5"]
    assert kept(cluster.master(3)) == 50
