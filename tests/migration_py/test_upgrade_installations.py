"""Upgrades each kind of installation from the last release while it serves, with its ports beyond loopback.

An open one must be refused at its first node, and a secured one must need no change.
`make test-upgrade` sets REPLICAMQ_EARLIER.
"""

import os
import shutil
import subprocess
import uuid
from contextlib import ExitStack
from pathlib import Path

import pytest
import yaml

from cluster_handle import binary, clean_environment
from support import ROOT
from support.brokers.nodes import WAIT_SECONDS, Cluster, replicamq, until
from support.brokers.standbys import toml
from support.faulty_proxy import FaultyProxy
from support.namespace import ADDRESS, network_namespace
from support.services.databases import Server

pytestmark = pytest.mark.long

TOKEN = "a-token-for-tests"
USER = '[[user]]\nname = "shop"\npassword = "secret"\n'
NO_LOGIN = ("client_login", {"REPLICAMQ_CLIENT_LOGIN": "false"})
NO_TOKEN = ("accept_peers_without_token", {"REPLICAMQ_ACCEPT_PEERS_WITHOUT_TOKEN": "true"})
XML = """<beans><broker brokerName="orders" dataDirectory="{folder}">
  <persistenceAdapter><replicatedLevelDB directory="{folder}/data" replicas="3" zkAddress="{zookeeper}" zkPath="/orders"
    hostname="{address}" container="{name}" bind="tcp://0.0.0.0:{bind}" {token}/></persistenceAdapter>
  <plugins>{plugin}</plugins>
  <transportConnectors><transportConnector uri="stomp://0.0.0.0:{stomp}"/></transportConnectors>
</broker></beans>"""
PLUGIN = """<simpleAuthenticationPlugin><users>
  <authenticationUser username="shop" password="secret" groups="shop"/></users></simpleAuthenticationPlugin>"""


class Node:
    """A broker whose ports are those of `cluster init`, and which `variables` configure."""

    def __init__(self, folder, slot):
        self.name, self.folder = f"broker-{slot + 1}", folder / f"broker-{slot + 1}"
        self.stomp, self.bind, self.admin = 61613 + 10 * slot, 61619 + 10 * slot, 8161 + slot
        self.variables, self.login = {}, ["--security-token", TOKEN]
        self.process = None
        self.launcher = "replicamq"
        self.folder.mkdir()

    def keys(self):
        listeners = {key: f"tcp://0.0.0.0:{getattr(self, key)}" for key in ("stomp", "admin")}
        return {"node": self.name, "hostname": ADDRESS, "openwire": "none", **listeners}

    def cluster_keys(self, zookeeper):
        keys = {"zk_address": zookeeper, "bind": f"tcp://0.0.0.0:{self.bind}", "directory": str(self.folder / "data")}
        return self.keys() | keys

    def write(self, text, name="node.toml"):
        (self.folder / name).write_text(text)
        self.variables["REPLICAMQ_CONFIG"] = str(self.folder / name)

    def environment(self, program):
        path = f"{Path(program).parent}:{os.environ['PATH']}"
        return clean_environment() | self.variables | {"PATH": path, "REPLICAMQ_LOG_SEGMENT_BYTES": "1MiB"}

    def spawn(self, program):
        with (self.folder / "log").open("w") as log:
            command = [self.launcher, "serve"]
            self.process = subprocess.Popen(command, env=self.environment(program), stdout=log, stderr=log)

    def log(self):
        return (self.folder / "log").read_text()

    def passes(self, check):
        file = self.folder / "node.toml"
        address = ["--config", file] if file.exists() else ["--node", f"127.0.0.1:{self.admin}", *self.login]
        return replicamq("check", check, *address).returncode == 0

    def has_exited(self):
        """Waits until the node is ready or has exited."""
        until(f"{self.name} has started", lambda: self.process.poll() is not None or self.passes("ready"))
        return self.process.poll() is not None

    def stop(self):
        if self.process:
            self.process.terminate()
            self.process.wait(WAIT_SECONDS)


def cluster_init(nodes, is_secured, services):
    """The secured variant follows the last release's guide."""
    out = services.folder / "generated"
    places = ["--output", out, "--config-directory", "/generated", "--data-directory", services.folder / "data"]
    command = [services.earlier, "cluster", "init", *[ADDRESS] * 3, "--zk-address", services.zookeeper(), *places]
    subprocess.run(command, env=clean_environment(), check=True)
    for node in nodes:
        shutil.copytree(out / node.name, node.folder, dirs_exist_ok=True)
        text = (node.folder / f"{node.name}.toml").read_text().replace("/generated", str(node.folder))
        node.write(text + 'zk_password = "for znodes"\n' * is_secured)
        if is_secured:
            definitions = node.folder / "definitions.toml"
            definitions.write_text(f"require_login = true\n{definitions.read_text()}\n{USER}")
    return [NO_LOGIN]


def own_files(nodes, is_secured, services):
    zookeeper = services.zookeeper()
    for node in nodes:
        node.write(toml(node.cluster_keys(zookeeper)) + f'security_token = "{TOKEN}"\n{USER}' * is_secured)
    return [NO_TOKEN, NO_LOGIN]


def activemq_xml(nodes, is_secured, services):
    shared = {"zookeeper": services.zookeeper(), "address": ADDRESS}
    shared |= {"token": f'securityToken="{TOKEN}"' * is_secured, "plugin": PLUGIN * is_secured}
    for node in nodes:
        node.write(XML.format(**vars(node), **shared), "activemq.xml")
        node.variables |= {"REPLICAMQ_NODE": node.name, "REPLICAMQ_ADMIN": node.keys()["admin"]}
        node.login *= is_secured
    return [NO_TOKEN]


def compose(nodes, is_secured, services):
    """The variables of the Compose file, and the image's entry point."""
    variables = yaml.safe_load((ROOT / "deploy/docker/docker-compose.yml").read_text())["x-environment"]
    zookeeper = services.zookeeper()
    for node in nodes:
        keys = node.cluster_keys(zookeeper) | {"amqp": "none", "mqtt": "none", "security_token": TOKEN}
        node.launcher = ROOT / "deploy/docker/entrypoint"
        node.variables = {name: value for name, value in variables.items() if value}
        node.variables |= {f"REPLICAMQ_{key.upper()}": value for key, value in keys.items()}
        node.variables["HOSTNAME"] = host = f"test-{uuid.uuid4()}"
        services.stack.callback(shutil.rmtree, f"/dev/shm/replicamq-logins-{host}", ignore_errors=True)
        if is_secured:
            node.variables |= {"ACTIVEMQ_CONNECTION_USER": "shop", "ACTIVEMQ_CONNECTION_PASSWORD": "secret"}
    return [NO_LOGIN]


def shared_directory(nodes, is_secured, services):
    del nodes[2]
    store = {"store": "shared", "shared_directory": str(services.folder / "shared")}
    for node in nodes:
        node.write(toml(node.keys() | store) + f'security_token = "{TOKEN}"\n{USER}' * is_secured)
    return [NO_LOGIN]


def database(nodes, is_secured, services):
    """The open variant's server has no TLS."""
    del nodes[2]
    server = services.stack.enter_context(Server("postgres", tls=is_secured))
    services.stack.enter_context(FaultyProxy(server.port, address=(ADDRESS, 5432)))
    created = server.create_database()
    url = f"postgres://{ADDRESS}/{created.name}"
    for node in nodes:
        keys = node.keys() | created.settings() | {"sql_url": url}
        node.write(toml(keys) + f'security_token = "{TOKEN}"\n{USER}' * is_secured)
    return [("sslmode=prefer", {"REPLICAMQ_SQL_URL": f"{url}?sslmode=prefer"}), NO_LOGIN]


class Services:
    def __init__(self, stack, folder):
        self.stack, self.folder, self.earlier = stack, folder, os.environ["REPLICAMQ_EARLIER"]

    def zookeeper(self):
        keeper = Cluster(self.folder / "keeper", owns_zookeeper=True)
        self.stack.callback(keeper.run, "stop", quiet=True)
        keeper.run("start-zookeeper", quiet=True)
        return keeper.settings()["ZOOKEEPER"]


@pytest.fixture
def services(tmp_path):
    with network_namespace(f"address add {ADDRESS}/32 dev lo"), ExitStack() as stack:
        yield Services(stack, tmp_path)


@pytest.mark.parametrize("is_secured", [False, True], ids=["open", "secured"])
@pytest.mark.parametrize("install", [cluster_init, own_files, activemq_xml, compose, shared_directory, database])
def test_no_changed_default_causes_an_outage(services, tmp_path, install, is_secured):
    nodes = [Node(tmp_path, slot) for slot in range(3)]
    refusals = install(nodes, is_secured, services)
    for node in nodes:
        services.stack.callback(node.stop)
        node.spawn(services.earlier)
    assert not [node.log() for node in nodes if node.has_exited()]
    uri = "failover:({})?timeout=20000".format(",".join(f"tcp://{ADDRESS}:{node.stomp}" for node in nodes))
    client = ["--broker", uri, *["--user", "shop", "--passcode", "secret"] * is_secured]
    sent = []

    def assert_serves():
        sent.append(f"order-{len(sent)}")
        done = replicamq("send", "orders", sent[-1], *client)
        assert done.returncode == 0, done.stderr

    assert_serves()
    remedies = {}
    [master] = [node for node in nodes if node.passes("master")]
    nodes.sort(key=lambda node: node is master)
    for node in nodes:
        until(f"{node.name} can stop", lambda node=node: node.passes("can-stop"))
        node.stop()
        for remedy, variables in refusals if node is nodes[0] and not is_secured else ():
            node.variables |= remedies
            node.spawn(binary())
            assert node.has_exited() and remedy in node.log(), node.log()
            assert_serves()
            remedies |= variables
        node.variables |= remedies
        node.spawn(binary())
        assert not node.has_exited(), node.log()
        assert_serves()
    assert replicamq("receive", "orders", "--count", len(sent), *client).stdout.split() == sent
