"""Fixtures for networks of brokers."""

import itertools
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
# tests/jms comes last, because tests/admin_py has a module named `brokers` too.
FOLDERS = ("deploy", "tests/admin_py", "tests/support", "tests/stomp_py", "tests/benchmarks", "tests/jms")
sys.path += [str(ROOT / folder) for folder in FOLDERS]

from namespace import multicast_namespace  # noqa: E402
from network import Network  # noqa: E402

NUMBERS = itertools.count(1)


def pytest_addoption(parser):
    parser.addoption("--long", action="store_true", help="run the failover tests with many more faults")


@pytest.fixture
def network(tmp_path):
    with Network(tmp_path) as members:
        yield members


@pytest.fixture(scope="module")
def shared_network(tmp_path_factory):
    """For members that the tests of one module share."""
    with Network(tmp_path_factory.mktemp("network")) as members:
        yield members


@pytest.fixture
def multicast_network(tmp_path):
    """Like `network`, inside a new network namespace whose multicast traffic cannot leave it."""
    with multicast_namespace(), Network(tmp_path) as members:
        yield members


@pytest.fixture
def queue():
    """A queue that no other test uses."""
    return f"/queue/orders.{next(NUMBERS)}"


@pytest.fixture
def topic():
    """A topic that no other test uses."""
    return f"/topic/prices.{next(NUMBERS)}"
