"""A restored cluster takes no clients until it has enough nodes, and root's restore suits the broker's account."""

import os
import socket
from collections.abc import Iterator
from pathlib import Path

import pytest

from support.brokers.nodes import replicamq, until
from support.brokers.resizable import Member, Resizable

NOBODY = 65534


@pytest.fixture(scope="module")
def backup(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("source")
    (folder / "token").write_text("the-token-of-the-old-broker")
    source = Member(folder / "old", "old", folder / "token").start()
    try:
        source.send(5)
        assert source.command("backup", folder / "backup").returncode == 0
    finally:
        source.kill()
    return folder / "backup"


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Resizable]:
    with Resizable(tmp_path) as cluster:
        yield cluster


def restore(cluster: Resizable, backup: Path, replicas: int, *options: str) -> Member:
    founder = cluster.nodes["n1"].configure(cluster.zookeeper, replicas)
    done = founder.command("restore", backup, *options)
    assert done.returncode == 0, done.stderr
    return founder.join()


def takes_clients(node: Member) -> bool:
    with socket.socket() as client:
        return client.connect_ex(node.address("stomp")) == 0


def is_reported(node: Member) -> bool:
    return "restore_incomplete" in [problem["code"] for problem in node.command_json("status")["problems"]]


def assert_waits(master: Member) -> None:
    assert master.command("check", "ready", "--wait", "30s").returncode == 0
    until("the wait is reported", lambda: is_reported(master))
    assert not takes_clients(master)
    assert master.command("check", "master").returncode == 1
    assert [queue["depth"] for queue in master.command_json("queue", "list")] == [5]


def assert_serves(master: Member) -> None:
    until("clients are taken", lambda: takes_clients(master))
    assert master.command("send", "/queue/new", "order").returncode == 0
    until("the wait is not reported", lambda: not is_reported(master))


def test_a_restored_node_waits_for_a_second_copy_and_only_once(cluster: Resizable, backup: Path) -> None:
    founder = restore(cluster, backup, 3)
    assert_waits(founder)
    founder.kill()
    assert_waits(founder.join())
    cluster.add("n2")
    assert_serves(cluster.master(2))

    cluster.remove("n2")
    founder.kill()
    assert_serves(founder.join())


@pytest.mark.long
def test_the_wait_of_five_nodes_survives_a_failover(cluster: Resizable, backup: Path) -> None:
    def add(name: str) -> None:
        """As the manual does it: the node starts first, and waits because it is listed."""
        cluster.nodes[name].configure(cluster.zookeeper, None, keys='members = "n1,n2,n3,n4,n5"\n').start(
            ready=b"cluster add"
        )
        cluster.command("add", name)

    founder = restore(cluster, backup, 5)
    assert_waits(founder)
    add("n2")
    add("n3")
    assert_waits(cluster.master(3))
    founder.kill()
    assert_waits(cluster.master(3))
    founder.join()
    cluster.master(3)
    add("n4")
    assert_serves(cluster.master(4))


@pytest.mark.long
@pytest.mark.parametrize("arguments", [(3, "--serve-alone"), (1,)])
def test_one_node_serves_if_the_operator_says_so(cluster: Resizable, backup: Path, arguments: tuple[int, str]) -> None:
    assert_serves(restore(cluster, backup, *arguments))


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give files away")
@pytest.mark.parametrize("directory", [".", "data", "missing/data"])
def test_root_restores_for_the_owner_of_the_directory(backup: Path, tmp_path: Path, directory: str) -> None:
    home = tmp_path / "home"
    home.mkdir()
    os.chown(home, NOBODY, NOBODY)
    done = replicamq("restore", backup, "--directory", home / directory)
    assert done.returncode == 0, done.stderr
    assert {(path.stat().st_uid, path.stat().st_gid) for path in home.rglob("*")} == {(NOBODY, NOBODY)}
