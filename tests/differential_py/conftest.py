"""Every test with a broker runs on ReplicaMQ, and with --long also on ActiveMQ."""

from contextlib import ExitStack, closing

import pytest

from installation import ActiveMQ, ReplicaMQ
from support.activemq.host import Host
from support.clients.jms import Jms, java_shell


@pytest.fixture(scope="session")
def host(tmp_path_factory):
    with closing(Host(tmp_path_factory.mktemp("host"), {})) as started:
        yield started


@pytest.fixture(scope="session")
def shell():
    with java_shell() as started:
        yield started


@pytest.fixture(params=["on_replicamq", pytest.param("on_activemq", marks=pytest.mark.long)])
def install(request, tmp_path):
    """Makes an installation for a broker of the given name."""
    host = request.getfixturevalue("host") if request.param == "on_activemq" else None

    def install(name):
        installation = ActiveMQ(tmp_path / name, host) if host else ReplicaMQ(tmp_path / name)
        stack.callback(installation.stop)
        return installation

    with ExitStack() as stack:
        yield install


@pytest.fixture
def broker(install):
    return install("b")


@pytest.fixture
def connect_jms(shell, broker):
    """Opens JMS connections with the given URL options, which end when the broker stops."""
    return lambda options="": broker.running.enter_context(closing(Jms(shell, broker.url + options)))
