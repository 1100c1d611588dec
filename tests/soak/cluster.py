"""The cluster under test, configured so that every bounded structure reaches its bound early in the run."""

import http.client
import os
import tomllib
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from support.brokers import doors
from support.brokers.servers import ProtocolCluster, ProtocolNode

NODES = ("broker-1", "broker-2", "broker-3")
ROLE_SECONDS = 2
CONFIGURATION = """
log_segment_bytes = "4MiB"
log_retention_bytes = "32MiB"
duplicate_window = 4096
connect_timeout = "10s"

# Abandoned deliveries must return to their queue however often they are abandoned.
[[policy]]
queue = "soak.>"
topic = "soak.>"
redeliveries_max = -1

[[policy]]
queue = "soak.once.>"
topic = "soak.once.>"
forget_after = "20s"
dead_letter_queue = "none"

[[policy]]
queue = "soak.expiring"
dead_letter_queue = "soak.expired"
"""


class SoakNode(ProtocolNode):
    """Reads its configuration file once, because clients ask for addresses many times a second."""

    def __init__(self, folder: Path, name: str) -> None:
        super().__init__(folder / f"node-{name.rsplit('-', 1)[1]}.toml")
        self.name = name
        self.keys = tomllib.loads(self.configuration.read_text())

    def key(self, name: str) -> Any:
        return self.keys.get(name)

    def role(self) -> str:
        """`master`, `replica` if it is in sync, or `other`, also if it does not respond in time."""
        connection = http.client.HTTPConnection(*self.address("admin"), timeout=ROLE_SECONDS)
        try:
            for role, path in (("master", "/health/master"), ("replica", "/health/ready")):
                connection.request("GET", path)
                response = connection.getresponse()
                response.read()
                if response.status == 200:
                    return role
        except (OSError, http.client.HTTPException):
            pass
        finally:
            connection.close()
        return "other"

    def pid(self) -> int:
        return int(self.configuration.with_suffix(".pid").read_text())


def nodes_in(folder: Path) -> dict[str, SoakNode]:
    return {name: SoakNode(folder, name) for name in NODES}


def configure(folder: Path, io_threads: Sequence[int]) -> ProtocolCluster:
    """`io_threads` has one value for each node, or none for the broker's default."""
    cluster = ProtocolCluster(folder, CONFIGURATION)
    doors.add(folder)
    if io_threads:
        # The variable would override the files.
        os.environ.pop("REPLICAMQ_IO_THREADS", None)
    for node, threads in zip(cluster.members.values(), io_threads, strict=False):
        node.configuration.write_text(f"io_threads = {threads}\n{node.configuration.read_text()}")
    return cluster
