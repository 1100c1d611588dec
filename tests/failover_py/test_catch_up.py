"""A replica gets back in sync while clients write faster than `snapshot_rate`."""

import random
import shutil
from contextlib import closing
from pathlib import Path

import pytest

from support.brokers.nodes import until
from support.brokers.resizable import Resizable
from support.clients.stomp import Client

KEYS = 'snapshot_rate = "64KiB"\nlog_retention_bytes = "1MiB"\n'
BODY = random.Random(1).randbytes(100_000)


@pytest.mark.long
def test_a_snapshot_is_not_outrun_by_the_log(tmp_path: Path) -> None:
    with Resizable(tmp_path) as cluster:
        nodes = [cluster.nodes[name].configure(cluster.zookeeper, keys=KEYS).join() for name in ("n1", "n2", "n3")]
        master = cluster.master(3)
        replica = next(node for node in nodes if node is not master)
        with closing(Client(master.address("stomp"))) as client:
            # At the configured rate, this would take five minutes.
            for _ in range(200):
                client.send("/queue/backlog", BODY)
            replica.stop()
            shutil.rmtree(replica.key("directory"))
            replica.join()

            def is_in_sync() -> bool:
                for _ in range(10):
                    client.send("/queue/backlog", BODY)
                members = master.command_json("status")["members"]
                return "snapshot installed" in replica.log() and all(it["is_in_sync"] for it in members)

            until("the replica is in sync", is_in_sync)
        assert "exceeding snapshot_rate" in master.log()
