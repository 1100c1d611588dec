"""Fixtures for networks of brokers."""

import itertools
from contextlib import ExitStack, closing

import pytest

from support.clients.jms import Jms, java_shell
from support.namespace import multicast_namespace
from support.networks.network import Network

pytest.register_assert_rewrite("scenarios")

NUMBERS = itertools.count(1)


@pytest.fixture
def network(tmp_path):
    with Network(tmp_path) as members:
        yield members


@pytest.fixture(scope="session")
def new_network(tmp_path_factory):
    return lambda: Network(tmp_path_factory.mktemp("network"))


@pytest.fixture(scope="module")
def shared_network(new_network):
    """For members that the tests of one module share."""
    with new_network() as members:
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


@pytest.fixture(scope="session")
def shell():
    with java_shell() as process:
        yield process


@pytest.fixture
def jms(shell):
    """Connects a Java client to a member, and closes it after the test. List it after the network."""
    with ExitStack() as stack:
        yield lambda broker: stack.enter_context(closing(Jms(shell, broker)))


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item, call):
    """Adds the end of each member's log to the report of a failed test."""
    report = yield
    if report.failed and call.when == "call":
        for name in ("network", "shared_network", "multicast_network"):
            for member in item.funcargs[name].members if name in item.funcargs else ():
                report.sections.append((f"log of {member.name}", member.log()[-3000:]))
    return report
