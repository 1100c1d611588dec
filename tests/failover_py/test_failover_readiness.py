"""The status and `check can-stop` name what would make the next failover fail."""

import json
import os
import re
import signal
import socket
from collections.abc import Callable
from typing import Any
from unittest import mock

import pytest

from support.brokers.nodes import until
from support.clients.stomp import Client
from support.failover.faults import start_with_disk_control
from support.failover.observe import await_problem, problems
from support.sites.site import Site, SiteNode

NewCluster = Callable[..., Site]


def status(node: SiteNode) -> dict[str, Any]:
    return dict(json.loads(node.command("status", "--json").stdout))


def obstacle(node: SiteNode) -> str:
    """Empty if the node can be stopped."""
    return node.command("check", "can-stop").stderr


def await_green(cluster: Site, *allowed: str) -> None:
    def is_green(node: SiteNode) -> bool:
        return set(problems(node)) <= {"frequent_elections", *allowed} and not obstacle(node)

    until("no node has a problem", lambda: all(map(is_green, cluster.nodes)))


def flip_bit(node: SiteNode, pattern: str, offset: int) -> None:
    """Damages the largest of the store's files that match."""
    path = max(node.directory.glob(f"generation-*/store/{pattern}"), key=lambda one: one.stat().st_size)
    content = bytearray(path.read_bytes())
    content[offset] ^= 1
    path.write_bytes(content)


def test_a_replica_with_a_wrong_address_is_named_and_a_stopped_one_is_not(new_cluster: NewCluster) -> None:
    cluster = new_cluster().start()
    master, hidden = cluster.master(), cluster.replica()
    hidden.kill()
    await_problem(master, "node_absent")
    cluster.start()
    await_green(cluster)
    assert not any("peer_unreachable" in node.log() for node in cluster.nodes)

    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        address = "{}:{}".format(*closed.getsockname())
        hidden.stop()
        hidden.configure(advertise_replication=f"tcp://{address}").start()
        summary = await_problem(master, "peer_unreachable")
        assert f"{hidden.name} is running, but cannot be reached at {address}: Connection refused" in summary
        [other] = set(cluster.nodes) - {master, hidden}
        until("the master must stay", lambda: f"{other.name} cannot reach {hidden.name}" in obstacle(master))
        refusal = master.command("cluster", "transfer", hidden.name).stderr
        assert f"cannot reach {hidden.name}, so it could not follow it" in refusal
        assert f"to {other.name}." in master.command("cluster", "transfer", "--dry-run").stdout
        until("the misconfigured node can be restarted", lambda: not obstacle(hidden))
        hidden.stop()
    hidden.configure(advertise_replication=None).start()
    await_green(cluster)


def test_a_registered_process_with_another_token_is_named_with_its_address(new_cluster: NewCluster) -> None:
    cluster = new_cluster().start()
    master, stranger = cluster.master(), cluster.replica()
    stranger.stop()
    token_file = stranger.key("security_token_file")
    stranger.configure(security_token_file=None, security_token="the-token-of-another-cluster").start()
    registered = f"{stranger.key('bind').removeprefix('tcp://')}, which is registered as {stranger.name}"
    until("its address is named", lambda: registered in await_problem(master, "duplicate_node_name"))
    # The third node may notice the stranger a poll before the master does.
    until(
        "it is the only explanation", lambda: not {"node_resynchronizing", "node_disconnected"} & set(problems(master))
    )
    assert obstacle(master)
    until("it has called", lambda: "duplicate_node_name" in stranger.log())

    stranger.stop()
    called = f"a process at 127.0.0.1 has called as {stranger.name}"
    until("its calls stay listed", lambda: called in await_problem(master, "duplicate_node_name"))
    stranger.configure(security_token_file=token_file, security_token=None).start()
    await_green(cluster)


def test_nodes_without_a_store_report_no_master_and_then_their_repair(new_cluster: NewCluster) -> None:
    cluster = new_cluster().start()
    cluster.fill("/queue/kept", 3)
    cluster.stop()
    *damaged, intact = cluster.nodes
    for node in damaged:
        flip_bit(node, "MANIFEST-*", 10)
        node.start()
    until("one follows the other", lambda: any("to pass on its log" in status(one)["no_master"] for one in damaged))
    for node in damaged:
        report = status(node)
        assert report["master"] == "" and "intact store" in report["no_master"]
        assert report["elections"] == 0
        assert node.command("check").returncode == 1
        assert "the store is damaged" in await_problem(node, "store_damaged")

    cluster.start()
    repairs = [f"On {node.name}, corrupt data was repaired" for node in damaged]
    until("both repairs are listed", lambda: all(one in str(status(intact)["problems"]) for one in repairs))
    assert "repairs since the node started: 1" in await_problem(intact, "store_repaired")
    await_green(cluster, "store_repaired", "damaged_files")


@pytest.mark.long
def test_a_store_in_which_the_scrub_found_corruption_does_not_count(new_cluster: NewCluster) -> None:
    # At this rate the repair takes about a minute.
    cluster = new_cluster().configure(snapshot_rate="64KiB").start()
    client = Client(cluster.serving().stomp)
    for _ in range(400):
        client.send("/queue/kept", os.urandom(8_000).hex())
    client.close()
    master, corrupt = cluster.master(), cluster.replica()
    corrupt.stop()
    flip_bit(corrupt, "*.sst", 100_000)
    corrupt.start()
    assert f"On {corrupt.name}, a scrub found corruption" in await_problem(master, "store_damaged")
    until("the master must stay", lambda: f"damaged: {corrupt.name}" in obstacle(master))


@pytest.mark.long
def test_a_slow_zookeeper_is_named_with_its_write_time_until_it_recovers(new_cluster: NewCluster) -> None:
    cluster = new_cluster().configure(zk_session_timeout="10s")
    for node in cluster.nodes:
        start_with_disk_control(node)
    delay = cluster.folder / "zookeeper-sync-delay"
    # The brokers already run, so only ZooKeeper gets this environment.
    with mock.patch.dict(os.environ, LD_PRELOAD=str(cluster.folder / "slow_sync.so"), SLOW_SYNC_FILE=str(delay)):
        cluster.start()
    master = cluster.master()
    delay.write_bytes(bytes(1_600))
    cluster.fill("/queue/jobs", 1)
    assert re.search(r"a write to ZooKeeper takes \d{4,} ms", await_problem(master, "slow_zookeeper"))
    delay.unlink()
    await_green(cluster)

    os.kill(int((cluster.folder / "keeper/zookeeper.pid").read_text()), signal.SIGKILL)
    master.kill()
    survivor = next(node for node in cluster.nodes if node is not master)
    until("the cause is named", lambda: "the last attempt failed" in status(survivor)["no_master"])
