"""One ZooKeeper server for the clusters of a process."""

import atexit
import functools
import os
import shutil
import tempfile
from pathlib import Path

from cluster_handle import LocalCluster


def shared_zookeeper() -> LocalCluster:
    """A local cluster of which only ZooKeeper runs, from the first call until the process exits."""
    return _start(os.readlink("/proc/thread-self/ns/net"))


@functools.cache
def _start(_namespace: str) -> LocalCluster:
    """Each network namespace has its own loopback interface, and so needs its own server."""
    cluster = LocalCluster(Path(tempfile.mkdtemp(prefix="replicamq-zookeeper-")))
    atexit.register(shutil.rmtree, cluster.folder)
    cluster.run("configure", os.devnull)
    atexit.register(cluster.run, "stop", quiet=True)
    cluster.run("start-zookeeper", quiet=True)
    return cluster
