"""Fixtures for a primary site and its standby site."""

from contextlib import ExitStack, closing

import pytest

from support.clients.jms import Jms, java_shell
from support.networks.network import Network
from support.sites.pair import Pair

PAIRS = pytest.StashKey[list[Pair]]()
LOG_CHARACTERS_SHOWN = 3000


@pytest.fixture
def new_pair(request, tmp_path):
    """Configures a pair without starting it. Takes the arguments of `Pair` after the folder."""
    pairs = request.node.stash.setdefault(PAIRS, [])
    with ExitStack() as stack:

        def create(*arguments, **options):
            pairs.append(stack.enter_context(Pair(tmp_path / f"pair-{len(pairs)}", *arguments, **options)))
            return pairs[-1]

        yield create


@pytest.fixture
def pair(new_pair):
    """Two single nodes, started and in sync."""
    return new_pair().start()


@pytest.fixture
def network(tmp_path):
    with Network(tmp_path) as members:
        yield members


@pytest.fixture(scope="session")
def shell():
    with java_shell() as process:
        yield process


@pytest.fixture
def jms(shell):
    """Connects a Java client to a URL, and closes it after the test. List it after the pair."""
    with ExitStack() as stack:
        yield lambda broker: stack.enter_context(closing(Jms(shell, broker)))


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item):
    """Adds the end of each node's log to the report of a failed test."""
    report = yield
    if report.failed:
        shared = [value for value in (item.funcargs or {}).values() if isinstance(value, Pair)]
        for pair in {*item.stash.get(PAIRS, []), *shared}:
            for log in sorted(pair.folder.glob("*/*/node.log")):
                report.sections.append((f"log of {log.parent.name}", log.read_text()[-LOG_CHARACTERS_SHOWN:]))
    return report
