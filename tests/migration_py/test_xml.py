"""Brokers that run from activemq.xml or from its conversion, tried with stomp.py and compared with ActiveMQ."""

import re
import signal
import socket
import subprocess
import tomllib
from contextlib import ExitStack, closing, contextmanager

import pytest

from cluster_handle import binary, clean_environment, free_ports
from database_server import is_installed
from support import ROOT
from support.activemq.broker import ActiveMQ
from support.activemq.xml_file import activemq_xml, policies
from support.brokers.nodes import WAIT_SECONDS, Node, replicamq, until
from support.clients.stomp import Client
from support.lacking import not_tested
from support.services.databases import Server

CONNECTOR = '<transportConnector uri="stomp://127.0.0.1:STOMP"/>'
KAHADB = '<persistenceAdapter><kahaDB directory="${activemq.data}/kahadb"/></persistenceAdapter>'


def dead_letters(pattern, prefix):
    strategy = f'<deadLetterStrategy><individualDeadLetterStrategy queuePrefix="{prefix}."/></deadLetterStrategy>'
    return f'<policyEntry queue="{pattern}">{strategy}</policyEntry>'


class Broker(Node):
    """An installation whose `jetty.xml` gives the admin port."""

    def __init__(self, folder, content="", beans=""):
        super().__init__(folder / "conf/activemq.xml")
        self.ports = dict(zip(("stomp", "admin"), free_ports(2), strict=True))
        self.configuration.parent.mkdir(parents=True)
        console = (
            f'<bean class="org.apache.activemq.web.WebConsolePort" p:host="127.0.0.1" p:port="{self.ports["admin"]}"/>'
        )
        self.configuration.with_name("jetty.xml").write_text(f"<beans>{console}</beans>")
        self.write(content, beans)

    def write(self, content, beans=""):
        connector = CONNECTOR.replace("STOMP", str(self.ports["stomp"]))
        self.configuration.write_text(activemq_xml(content, connector, beans + '<import resource="jetty.xml"/>'))

    def address(self, key):
        return "127.0.0.1", self.ports[key]

    def command(self, *arguments):
        password = self.configuration.with_name("password")
        password.write_text("admin")
        return super().command(*arguments, "--user", "admin", "--password-file", password)

    @contextmanager
    def serving(self, *arguments, config=None):
        command = [binary(), "serve", "--config", config or f"xbean:file:{self.configuration}", *arguments]
        with (
            self.configuration.with_suffix(".log").open("wb") as log,
            subprocess.Popen(command, env=clean_environment(), stdout=log, stderr=log) as self.process,
        ):
            try:
                until("the broker serves", lambda: self.process.poll() is not None or self.is_listening())
                assert self.process.poll() is None, self.log()
                with closing(Client(self.address("stomp"))) as client:
                    yield client
            finally:
                self.process.terminate()

    def is_listening(self):
        with socket.socket() as probe:
            return probe.connect_ex(self.address("stomp")) == 0

    def effective(self, *arguments, **variables):
        command = [binary(), "serve", "--config", self.configuration, "--check-config", *arguments]
        environment = clean_environment() | variables
        done = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=WAIT_SECONDS)
        assert done.returncode == 0, done.stderr
        return tomllib.loads(done.stdout)


@contextmanager
def apache(folder, content):
    xml = activemq_xml(content, CONNECTOR).replace("{", "{{").replace("}", "}}")
    server = ActiveMQ(folder, xml.replace("STOMP", "{stomp}"), "256m", "stomp")
    server.start()
    try:
        with closing(Client(("127.0.0.1", server.ports["stomp"]))) as client:
            yield client
    finally:
        server.kill()


@pytest.fixture(params=["replicamq", pytest.param("activemq", marks=pytest.mark.long)])
def connect(request, tmp_path):
    """Starts either broker with the same XML, and returns a client."""

    def start(content):
        is_apache = request.param == "activemq"
        return stack.enter_context(apache(tmp_path, content) if is_apache else Broker(tmp_path, content).serving())

    with ExitStack() as stack:
        yield start


def dead_letter_queue(client, queue):
    """Rejects a message of `queue`, and returns the queue in which it reappears."""
    client.send(f"/queue/{queue}", queue)
    client.subscribe(f"/queue/{queue}", ack="client-individual", id=queue)
    client.nack(client.take(1)[0])
    return client.take(1)[0].headers["destination"].removeprefix("/queue/")


def test_one_policy_entry_applies_whatever_the_order(tmp_path, connect):
    entries = [
        '<policyEntry queue="a.plain" prioritizedMessages="true"/>',
        dead_letters("a.deep.>", "DLQ.deep"),
        dead_letters("*.both", "DLQ.star"),
        dead_letters("a.>", "DLQ.a"),
        dead_letters(">", "DLQ.all"),
    ]
    client = connect(policies(*entries))
    client.subscribe("/queue/DLQ.>", id="individual")
    client.subscribe("/queue/ActiveMQ.DLQ", id="shared")
    assert [dead_letter_queue(client, queue) for queue in ("x", "a.x", "a.deep.x", "a.both", "a.plain")] == [
        "DLQ.all.x",
        "DLQ.a.a.x",
        "DLQ.deep.a.deep.x",
        "DLQ.star.a.both",
        "ActiveMQ.DLQ",
    ]


def test_a_memory_limit_bounds_only_a_queue_with_a_vm_cursor(connect):
    cursor = "<pendingQueuePolicy><vmQueueCursor/></pendingQueuePolicy>"
    entries = '<policyEntry queue="stored" memoryLimit="1mb"/>'
    entries += f'<policyEntry queue="vm" memoryLimit="1mb">{cursor}</policyEntry>'
    client = connect(policies(entries) + '<systemUsage><systemUsage sendFailIfNoSpace="true"/></systemUsage>')

    def send_2_mib(queue):
        for _ in range(32):
            client.send(queue, b"x" * 65536)

    send_2_mib("/queue/stored")
    with pytest.raises(AssertionError, match="no receipt"):
        send_2_mib("/queue/vm")
    assert client.inbox.errors


def test_the_conversion_opens_the_same_store_and_activemqs_files_stay(tmp_path):
    broker = Broker(tmp_path, KAHADB)
    old = tmp_path / "data/kahadb"
    old.mkdir(parents=True)
    files = {old / name: name.encode() for name in ("db.data", "db-1.log", "lock")}
    for path, content in files.items():
        path.write_bytes(content)
    with broker.serving() as client:
        client.send("/queue/orders", "kept")
        assert "orders" in broker.command("queue", "list").stdout
    assert f"{old} contains ActiveMQ's data files" in broker.log()

    converted = replicamq("config", "convert", broker.configuration)
    assert "activemq.xml:6: <kahaDB directory>: shared_directory" in converted.stderr
    (tmp_path / "converted.toml").write_text(converted.stdout)
    with broker.serving(config=tmp_path / "converted.toml") as client:
        client.subscribe("/queue/orders")
        assert client.bodies(1) == [b"kept"]
    assert {path: path.read_bytes() for path in old.iterdir() if path.name != "replicamq"} == files


def test_a_reload_applies_the_edited_xml_and_survives_a_damaged_one(tmp_path):
    broker = Broker(tmp_path, policies(dead_letters(">", "DLQ.${stage}")))
    with broker.serving("-D", "stage=test") as client:
        client.subscribe("/queue/DLQ.>", id="dead")
        broker.write(policies(dead_letters(">", "DLQ.new.${stage}")))
        assert broker.command("reload").returncode == 0, broker.log()
        assert dead_letter_queue(client, "a") == "DLQ.new.test.a"
        for damaged, cause in (("", "is empty"), ("<beans>\n<broker>", "activemq.xml:2: malformed XML")):
            broker.configuration.write_text(damaged)
            broker.process.send_signal(signal.SIGHUP)
            until("the reload is refused", lambda cause=cause: cause in broker.log())
        assert dead_letter_queue(client, "b") == "DLQ.new.test.b"


def test_java_code_stops_the_broker_until_each_element_is_waived(tmp_path):
    broker = Broker(tmp_path, '<plugins><bean class="com.example.Audit"/></plugins>', "<camelContext/>")
    refused = replicamq("serve", "--config", broker.configuration, "--waive", "camelContext")
    assert refused.returncode == 2
    assert "activemq.xml:6: <Audit>" in refused.stderr
    assert "--waive Audit" in refused.stderr
    assert not (tmp_path / "data").exists()

    converted = tmp_path / "converted.toml"
    converted.write_text(replicamq("config", "convert", broker.configuration).stdout)
    assert len(tomllib.loads(converted.read_text())["unconverted"]) == 2
    assert "were not converted" in replicamq("serve", "--config", converted, "--check-config").stderr

    with broker.serving("--waive", "camelContext,Audit") as client:
        client.send("/queue/a", "served")
        assert broker.command("status").returncode == 0
    assert broker.log().count("(waived)") == 2


def test_the_variables_of_the_image_do_not_replace_the_connectors(tmp_path):
    dockerfile = (ROOT / "deploy/docker/Dockerfile").read_text()
    image = dict(re.findall(r"(REPLICAMQ_\w+)=(\S+)", dockerfile)) | {"REPLICAMQ_DIRECTORY": str(tmp_path / "volume")}
    assert {"REPLICAMQ_OPENWIRE", "REPLICAMQ_STOMP", "REPLICAMQ_ADMIN"} < image.keys()
    broker = Broker(tmp_path, KAHADB)
    keys = broker.effective(**image)
    assert keys["openwire"] == "none"
    assert [keys[key] for key in ("stomp", "admin")] == [f"tcp://127.0.0.1:{port}" for port in broker.ports.values()]
    assert keys["shared_directory"] == str(tmp_path / "volume/kahadb/replicamq")

    chosen = broker.effective("--openwire", image["REPLICAMQ_OPENWIRE"], **image | {"REPLICAMQ_STOMP": "none"})
    assert (chosen["openwire"], chosen["stomp"]) == (image["REPLICAMQ_OPENWIRE"], "none")


@pytest.mark.long
def test_jdbc_uses_its_own_tables_beside_activemqs(tmp_path):
    if not is_installed("postgres"):
        not_tested("PostgreSQL is missing: run make deps")
    with Server("postgres") as server:
        database = server.create_database()
        database.run("CREATE TABLE ACTIVEMQ_MSGS (ID BIGINT); INSERT INTO ACTIVEMQ_MSGS VALUES (7)")
        properties = {"url": f"jdbc:postgresql://127.0.0.1:{server.port}/{database.name}", "username": database.user}
        listed = "".join(f'<property name="{name}" value="{value}"/>' for name, value in properties.items())
        source = f'<bean id="db" class="org.apache.commons.dbcp2.BasicDataSource" p:password="${{db}}">{listed}</bean>'
        adapter = '<persistenceAdapter><jdbcPersistenceAdapter dataSource="#db"/></persistenceAdapter>'
        broker = Broker(tmp_path, adapter, source)
        with broker.serving("-D", f"db={database.password}") as client:
            client.send("/queue/orders", "stored")
        assert database.depths("RMQ_") == {"queue://orders": 1}
        assert database.run("SELECT * FROM ACTIVEMQ_MSGS") == [["7"]]
        assert database.password not in broker.log()
