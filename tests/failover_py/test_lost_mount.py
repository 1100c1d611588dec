"""A cluster node that loses its mount changes no file, and rejoins with its data when the mount is back."""

from contextlib import ExitStack

import pytest

from support.brokers.nodes import until
from support.mounts import mounted

QUEUE = "/queue/orders"


def files(folder):
    """A spare log segment is made in the background, and holds no data."""
    return {path: path.read_bytes() for path in folder.rglob("*") if path.is_file() and "spare" not in path.name}


@pytest.mark.parametrize(("role", "loss"), [("master", "unmounted"), ("replica", "covered")])
def test_a_node_without_its_mount_changes_no_file(new_cluster, tmp_path, role, loss):
    cluster = new_cluster()
    empty = tmp_path / "empty"
    empty.mkdir()
    with ExitStack() as stack:
        mounts = {node: stack.enter_context(ExitStack()) for node in cluster.nodes}
        for node, mount in mounts.items():
            for folder in (tmp_path / f"{node.name}-disk", node.directory):
                folder.mkdir(exist_ok=True)
            mount.enter_context(mounted(tmp_path / f"{node.name}-disk", node.directory))
        sent = cluster.start().fill(QUEUE, 50, size=20_000)
        node = getattr(cluster, role)()
        disk = tmp_path / f"{node.name}-disk"

        def is_idle():
            members = cluster.master().command_json("status")["members"]
            return len(members) == 3 and len({str(it["applied"]) for it in members}) == 1

        until("every node has applied the messages", is_idle)
        with ExitStack() as cover:
            with node.suspended():
                before = files(disk)
                mounts[node].close() if loss == "unmounted" else cover.enter_context(mounted(empty, node.directory))
            until("the node waits for its storage", lambda: "the storage is missing" in node.log())
            sent += cluster.fill(QUEUE, 50, first=50)
            assert node.is_running() and node.command("check").returncode != 0
            assert list(node.directory.iterdir()) == []
            after = files(disk)
            assert [path for path in before | after if before.get(path) != after.get(path)] == []
        if loss == "unmounted":
            mounts[node].enter_context(mounted(disk, node.directory))
        cluster.start()
        assert "snapshot installed" not in node.log()
        # The remaining quorum includes the returned node.
        next(other for other in cluster.nodes if other is not node).kill()
        assert cluster.drain(QUEUE) == sent
