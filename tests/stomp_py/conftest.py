"""One real cluster for all tests here: ZooKeeper and three brokers on free loopback ports.

With `--store memory`, one standalone broker with the memory store replaces the cluster. With `--store shared`, `postgres`,
`mariadb` or `mysql`, a master and a standby on that store replace it.
"""

import itertools
import os
import time
from functools import partial
from pathlib import Path

import pytest

from cluster_handle import LocalCluster

from support.brokers import doors
from support.clients.stomp import Client
from support.brokers.memory_broker import MemoryBroker

STORES = ("replicated", "memory", "shared", "postgres", "mariadb", "mysql")


def pytest_addoption(parser):
    parser.addoption("--store", choices=STORES, default="replicated", help="the store of the brokers under test")


def pytest_configure(config):
    config.addinivalue_line("markers", "restarts_broker: restarts, kills or fails over a broker; deselected by --store memory")
    config.addinivalue_line("markers", "replaces_frozen_master: deselected by --store shared, where a frozen master keeps its lock")


def pytest_collection_modifyitems(config, items):
    if marker := {"memory": "restarts_broker", "shared": "replaces_frozen_master"}.get(config.getoption("store")):
        deselected = [item for item in items if item.get_closest_marker(marker)]
        config.hook.pytest_deselected(items=deselected)
        items[:] = [item for item in items if item not in deselected]


@pytest.fixture(scope="session")
def store(pytestconfig):
    """The value of `--store` for a standalone broker that a test starts itself."""
    return "memory" if pytestconfig.getoption("store") == "memory" else "replicated"


@pytest.fixture(scope="session")
def new_cluster(pytestconfig):
    """Creates an unconfigured cluster in a folder, or the memory broker that replaces it."""
    store = pytestconfig.getoption("store")
    return MemoryBroker if store == "memory" else partial(LocalCluster, store=store)


@pytest.fixture(scope="session")
def cluster(tmp_path_factory, new_cluster):
    """A cluster whose nodes all run; a test that hurts one heals it before it ends."""
    folder = tmp_path_factory.mktemp("cluster")
    cluster = new_cluster(folder)
    cluster.run("configure", str(Path(__file__).with_name("policies.toml")))
    doors.add(folder)
    doors.add_user(folder)
    cluster.run("start")
    yield cluster
    cluster.run("stop")


@pytest.fixture(scope="session")
def names():
    run = f"{os.getpid()}-{int(time.time())}"
    return (f"{run}-{number}" for number in itertools.count(1))


@pytest.fixture
def queue(request, names):
    """A queue of its own for each test."""
    return f"/queue/{request.node.originalname}-{next(names)}"


@pytest.fixture
def queue_with(names):
    """Makes the address of a queue that has a policy of `policies.toml`."""
    return lambda policy: f"/queue/{policy}.{next(names)}"


@pytest.fixture
def topic_with(names):
    """The same of a topic."""
    return lambda policy: f"/topic/{policy}.{next(names)}"


@pytest.fixture
def topic(request, names):
    return f"/topic/{request.node.originalname}-{next(names)}"


@pytest.fixture
def client(cluster):
    """Makes clients that are connected to the master, and closes them after the test."""
    made = []

    def make(version="1.2", **options):
        status = cluster.master()
        made.append(Client(cluster.clients()[status["master"]], version, **options))
        return made[-1]

    yield make
    for one in made:
        one.close()
