"""Brokers for the tests of the admin port and of access control."""

import itertools

import pytest

from support.brokers.nodes import Cluster, Standalone
from support.clients import chromium
from support.namespace import ADDRESS, network_namespace

NUMBERS = itertools.count(1)


@pytest.fixture(scope="session")
def broker(tmp_path_factory):
    """A shared standalone broker without users or a token, so the login is admin/admin."""
    with Standalone(tmp_path_factory.mktemp("broker")) as shared:
        yield shared


@pytest.fixture
def start_broker(tmp_path):
    """Starts a standalone broker with further lines of configuration, and stops it after the test."""
    started = []

    def start(configuration=""):
        started.append(Standalone(tmp_path / f"broker-{len(started)}", configuration))
        return started[-1].start()

    yield start
    for one in started:
        one.stop()


@pytest.fixture(scope="session")
def cluster(tmp_path_factory):
    """A shared cluster of three with a token. A test that stops a node starts it again and calls `complete`."""
    with Cluster(tmp_path_factory.mktemp("cluster")) as shared:
        yield shared


@pytest.fixture(scope="module")
def browser():
    with chromium.launch() as launched:
        yield launched


@pytest.fixture
def name(request):
    """A destination name that no other test uses."""
    return f"{request.node.originalname}.{next(NUMBERS)}"


@pytest.fixture
def private_network():
    """Moves the test and its children into a new network namespace. Returns an address there that is not loopback."""
    with network_namespace(f"address add {ADDRESS}/32 dev lo"):
        yield ADDRESS
