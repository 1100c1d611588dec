"""Nothing is open beyond loopback unless the configuration says so. Each test has a network namespace of its own."""

import os
import shutil
import subprocess
from contextlib import ExitStack, closing

import pytest

from cluster_handle import binary, clean_environment, free_ports
from stomp_failover import Producer
from support.brokers.nodes import Cluster, replicamq, until
from support.brokers.standbys import Broker
from support.namespace import ADDRESS

pytestmark = pytest.mark.usefixtures("private_network")

USER = '[[user]]\nname = "shop"\npassword = "secret"\n'
POLICY = '[[policy]]\nqueue = "a"\nqueue_messages_max = 10\n'
SHOP = ("--user", "shop", "--passcode", "secret")
REFUSAL = "there are no users, and client_login is not set"
TOKEN = "a-token-for-tests"


class Exposed(Broker):
    """A broker whose STOMP and admin ports listen on every address."""

    def __init__(self, folder, **keys):
        ports = {key: f"tcp://0.0.0.0:{port}" for key, port in zip(("stomp", "admin"), free_ports(2), strict=True)}
        super().__init__(folder, {"hostname": ADDRESS, "log_segment_bytes": "1MiB", **ports, **keys})
        self.binary = binary()

    def spawn(self):
        with self.configuration.with_suffix(".log").open("ab") as log:
            command = [self.binary, "serve", "--config", self.configuration]
            self.process = subprocess.Popen(command, env=clean_environment(), stdout=log, stderr=log)
        return self.process

    def check(self):
        return self.command("serve", "--check-config")

    def admits(self, *login):
        broker = f"tcp://{ADDRESS}:{self.address('stomp')[1]}"
        return replicamq("send", "a", "x", "--broker", broker, *login).returncode == 0

    def remotely(self, *arguments):
        return replicamq(*arguments, "--node", f"{ADDRESS}:{self.address('admin')[1]}")

    def apply(self, text, *flags):
        (self.folder / "applied.toml").write_text(text)
        return self.command("definitions", "apply", self.folder / "applied.toml", *flags)


@pytest.fixture
def exposed(private_network, tmp_path):
    with ExitStack() as stack:

        def create(name="alone", **keys):
            node = Exposed(tmp_path / name, **keys)
            stack.callback(lambda: node.process and node.kill())
            return node

        yield create


def assert_refused(node, problem=REFUSAL):
    checked = node.check()
    assert checked.returncode == 2 and problem in checked.stderr, checked.stderr
    assert problem in node.refusal(2)


def test_client_login_is_needed_and_applies_until_the_definitions_have_users(exposed):
    node = exposed()
    assert_refused(node)
    assert not (node.folder / "data").exists()
    node.configure(client_login=False).start()
    assert node.apply(POLICY).returncode == 0 and node.admits()

    node.configure(client_login=None)
    assert REFUSAL in node.command("reload").stdout and node.admits()
    node.stop()
    assert_refused(node)
    node.configure(client_login=True).start()
    assert not node.admits() and "ignored" not in node.log()

    node.configure(client_login=False).run("reload")
    assert node.admits()
    assert node.apply(USER).returncode == 0
    assert not node.admits() and node.admits(*SHOP)


def test_stored_definitions_decide_even_without_a_copy_and_cannot_stop_deciding(exposed):
    node = exposed(client_login=False).start()
    assert node.apply("require_login = false").returncode == 0
    copy = node.folder / "data/definitions-copy.toml"
    until("there is a copy", copy.exists)
    node.stop()
    copy.unlink()
    assert node.configure(client_login=None).check().returncode == 0
    assert node.start().admits()
    assert "set require_login" in node.apply(POLICY, "--prune").stderr
    assert node.admits()


def test_users_in_files_do_not_count_once_definitions_replace_them(exposed):
    node = exposed(client_login=False).start()
    assert node.apply(POLICY).returncode == 0
    until("there is a copy", (node.folder / "data/definitions-copy.toml").exists)
    node.stop()
    node.configuration.write_text(node.configure(client_login=None).configuration.read_text() + USER)
    assert_refused(node)


def test_an_activemq_xml_without_a_plugin_admits_anyone_unless_users_are_passed(tmp_path):
    xml = '<beans><broker persistent="false"><transportConnectors><transportConnector uri="stomp://0.0.0.0:61613"/>'
    (tmp_path / "activemq.xml").write_text(f"{xml}</transportConnectors></broker></beans>")
    (tmp_path / "users").write_text("shop=secret\n")
    check = ("serve", "--config", tmp_path / "activemq.xml", "--check-config")
    stock, secured = replicamq(*check), replicamq(*check, "--users-properties", tmp_path / "users")
    assert stock.returncode == 0 and "\nclient_login = false" in stock.stdout, stock.stderr
    assert secured.returncode == 0 and "client_login" not in secured.stdout + secured.stderr, secured.stderr


@pytest.mark.parametrize("keys", [{}, {"admin_login": False}], ids=["default", "admin_login off"])
def test_a_remote_admin_call_needs_a_login_except_for_health(exposed, keys):
    node = exposed(**keys)
    node.configuration.write_text(node.configuration.read_text() + USER)
    node.start()
    (node.folder / "own.toml").write_text('admin_groups = ["a"]\n' + USER + 'groups = ["a"]\n')
    for call in [
        ("status",),
        ("queue", "create", "a"),
        ("definitions", "export", "--with-hashes"),
        ("definitions", "apply", node.folder / "own.toml"),
    ]:
        assert "a login is required" in node.remotely(*call).stderr, call
        assert "a login is required" in node.remotely(*call, "--security-token", TOKEN).stderr, call
    assert node.remotely("check", "master").returncode == 0
    assert node.remotely("check", "master", "--security-token", TOKEN).returncode == 0
    node.run("queue", "create", "a")


@pytest.fixture
def nodes(exposed, tmp_path):
    """The nodes of a cluster without a token or users. None is started."""
    keeper = Cluster(tmp_path / "keeper", owns_zookeeper=True)
    keeper.run("start-zookeeper", quiet=True)
    keys = {"zk_address": keeper.settings()["ZOOKEEPER"], "lease": "2s", "suspicion": "3s"}
    yield [exposed(f"n{n}", bind=f"tcp://0.0.0.0:{port}", **keys) for n, port in enumerate(free_ports(3))]
    keeper.run("stop", quiet=True)


def test_an_open_cluster_adds_a_token_in_two_rounds(nodes):
    """With REPLICAMQ_EARLIER, the cluster begins on that release, and the first round is its upgrade."""
    first, last = nodes[0], nodes[-1]
    earlier = os.environ.get("REPLICAMQ_EARLIER")
    for node in nodes:
        if earlier:
            node.binary = earlier
        else:
            node.configure(accept_peers_without_token=True, client_login=False)
        node.spawn()
    until("all are ready", lambda: all(node.passes("ready") for node in nodes))
    uri = "failover:({})".format(",".join(f"tcp://{ADDRESS}:{node.address('stomp')[1]}" for node in nodes))

    def assert_serves():
        until("all are in sync", lambda: all(node.command("check", "can-stop").returncode == 0 for node in nodes))
        producer.send(str(len(producer.acknowledged)), b"kept")
        producer.flush()
        for node in nodes:
            assert node.command_json("queue", "show", "kept")["status"]["depth"] == len(producer.acknowledged)

    with closing(Producer(uri, "/queue/kept")) as producer:
        assert_serves()
        first.stop()
        first.binary = binary()
        assert_refused(first.configure(accept_peers_without_token=None, client_login=None), "without a security_token")
        assert_refused(first.configure(security_token=TOKEN))

        for accepts in (True, None):
            for node in nodes:
                node.stop()
                node.binary = binary()
                node.configure(security_token=TOKEN, accept_peers_without_token=accepts, client_login=False).start()
                assert_serves()
                if node is first and accepts:
                    assert first.passes("master") or first.run("cluster", "transfer", first.name)
                    assert_serves()
                    assert first.remotely("status", "--security-token", "wrong").returncode != 0
    assert not any("refused a node" in node.log() for node in nodes)

    # An empty node cannot know whether the cluster has users until it has reached the master.
    last.stop()
    shutil.rmtree(last.folder / "data")
    assert "will stop with this error" in last.configure(client_login=None).check().stderr
    assert last.refusal().count(REFUSAL) == 2
    assert first.apply(USER).returncode == 0
    shutil.rmtree(last.folder / "data")
    last.start().stop()

    last.configure(security_token=None, accept_peers_without_token=True).spawn()
    until("the node without the token is refused", lambda: "wrong or missing token" in last.log())
