"""Fixtures for brokers on a shared directory or a SQL database.

A test that takes `database` runs on PostgreSQL, and one that takes `store` on a shared directory as well. The mark
`mariadb` adds MariaDB. `--long` runs all of them on PostgreSQL, MariaDB and MySQL.
"""

import functools
from contextlib import ExitStack, closing

import pytest

pytest.register_assert_rewrite("load", "support.brokers.standbys")

from database_server import KINDS, is_installed  # noqa: E402
from support.brokers.standbys import Directory, Groups  # noqa: E402
from support.lacking import not_tested  # noqa: E402
from support.services.databases import Server  # noqa: E402
from tripwire import Tripwire  # noqa: E402


def pytest_configure(config):
    config.addinivalue_line("markers", "mariadb: also runs on MariaDB without --long")
    config.addinivalue_line("markers", "only(*kinds): applies to these database servers only")


def pytest_generate_tests(metafunc):
    marks = {mark.name: mark for mark in metafunc.definition.iter_markers()}
    kinds = [kind for kind in KINDS if "only" not in marks or kind in marks["only"].args]
    if not metafunc.config.getoption("--long"):
        kinds = [kind for kind in kinds if kind == "postgres" or (kind == "mariadb" and "mariadb" in marks)]
    if "store" in metafunc.fixturenames:
        metafunc.parametrize("kind", ["shared", *kinds])
    elif "kind" in metafunc.fixturenames:
        metafunc.parametrize("kind", kinds)


@pytest.fixture(scope="session")
def is_long(request):
    return request.config.getoption("--long")


@pytest.fixture(scope="session")
def servers():
    """Returns the one server of a kind, which starts on first use and offers TLS."""
    with ExitStack() as stack:

        @functools.cache
        def server(kind):
            if not is_installed(kind):
                not_tested(f"{kind} is missing: run make deps")
            return stack.enter_context(Server(kind, tls=True))

        yield server


@pytest.fixture
def new_database(servers, kind, groups):
    """Creates empty databases, each with its own user and password."""

    def create(**options):
        database = servers(kind).create_database(**options)
        groups.beneath.callback(database.drop)
        return database

    return create


@pytest.fixture
def database(new_database):
    return new_database()


@pytest.fixture
def link(groups, database):
    """A proxy in front of the database's server."""
    return groups.beneath.enter_context(closing(Tripwire(database.server)))


@pytest.fixture
def directory(tmp_path):
    return Directory(tmp_path / "shared" / "orders")


@pytest.fixture
def store(new_database, kind, directory):
    return directory if kind == "shared" else new_database()


@pytest.fixture
def groups(tmp_path):
    with Groups(tmp_path) as created:
        yield created


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item, call):
    """Adds the end of each broker's log to the report of a failed test."""
    report = yield
    if report.failed and call.when == "call" and "groups" in item.funcargs:
        for group in item.funcargs["groups"].members:
            for broker in group.brokers:
                report.sections.append((f"log of {group.name}/{broker.name}", broker.log()[-3000:]))
    return report
