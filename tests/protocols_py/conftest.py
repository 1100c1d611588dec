"""Brokers for the AMQP and MQTT tests."""

import itertools
import shutil
from contextlib import ExitStack

import pytest

from support.brokers.servers import Broker, ProtocolCluster, make_certificates
from support.clients.http_transport import DEBIAN_CLIENT, LIBRARIES, Java, activemq_jars
from support.clients.mqtt import Client, Raw
from support.lacking import not_tested

NUMBERS = itertools.count(1)


@pytest.fixture(scope="session")
def certificates(tmp_path_factory):
    return make_certificates(tmp_path_factory.mktemp("certificates"))


@pytest.fixture(scope="session")
def broker(tmp_path_factory, certificates):
    """A shared standalone broker without users, with tcp://, ssl://, ws:// and wss:// connectors."""
    with Broker(tmp_path_factory.mktemp("broker"), certificates=certificates) as shared:
        yield shared


@pytest.fixture
def start_broker(tmp_path, certificates):
    """Starts a `Broker` of the test's own, and stops it after the test."""
    started = []

    def start(configuration="", users=None, tls=False):
        started.append(Broker(tmp_path / f"broker-{len(started)}", configuration, users, certificates if tls else None))
        return started[-1].start()

    yield start
    for one in started:
        one.stop()


@pytest.fixture(scope="session")
def shared_cluster(tmp_path_factory):
    with ProtocolCluster(tmp_path_factory.mktemp("cluster")) as shared:
        yield shared


@pytest.fixture
def cluster(shared_cluster):
    """A shared cluster of three. Nodes that an earlier test killed are running again."""
    shared_cluster.heal()
    return shared_cluster


@pytest.fixture
def name(request):
    """A name that no other test uses. It is one level of a topic in every protocol."""
    return f"{request.node.originalname}-{next(NUMBERS)}"


@pytest.fixture
def paho():
    """Creates `mqtt.Client`s, and closes them after the test."""
    with ExitStack() as stack:
        yield lambda *arguments, **options: stack.enter_context(Client(*arguments, **options))


@pytest.fixture
def raw_mqtt():
    """Creates `mqtt.Raw` connections, and closes them after the test."""
    with ExitStack() as stack:
        yield lambda *arguments, **options: stack.enter_context(Raw(*arguments, **options))


@pytest.fixture(scope="session")
def http_client(tmp_path_factory):
    """The compiled Java client of the HTTP transport."""
    if not shutil.which("javac") or not all(jar.exists() for jar in DEBIAN_CLIENT + LIBRARIES):
        not_tested("no JDK, ActiveMQ client, XStream or HttpClient: run `make deps DEPS=tests`")
    return Java(tmp_path_factory.mktemp("java"), activemq_jars())


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item, call):
    """Adds the end of each broker's log to the report of a failed test."""
    report = yield
    if report.failed and call.when == "call":
        folders = [getattr(item.funcargs.get(name), "folder", None) for name in ("broker", "cluster")]
        for folder in filter(None, [*folders, item.funcargs.get("tmp_path")]):
            for log in sorted(folder.rglob("node*.log")):
                report.sections.append((str(log), log.read_text(errors="replace")[-3000:]))
    return report
