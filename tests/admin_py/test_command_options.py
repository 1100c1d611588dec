"""Confirmation prompts, saved contexts, and `--config` for the client commands."""

import json
import os
import pty
import subprocess

import pytest

from cluster_handle import binary, clean_environment
from support.brokers.nodes import WAIT_SECONDS, Cluster, Standalone
from support.brokers.servers import Broker, make_certificates
from support.clients.mqtt import Raw


@pytest.fixture(scope="module")
def plain(tmp_path_factory):
    with Broker(tmp_path_factory.mktemp("plain")) as broker:
        yield broker


@pytest.fixture(scope="module")
def secured(tmp_path_factory):
    with Broker(tmp_path_factory.mktemp("secured"), 'admin_groups = "admins"', {"ada:admins": "secret"}) as broker:
        yield broker


@pytest.fixture
def cli(tmp_path):
    """Runs a command with contexts of its own, and returns its output."""

    def run(*arguments, status=0, cwd=None, **variables):
        environment = clean_environment() | {"XDG_CONFIG_HOME": str(tmp_path)} | variables
        command = [binary(), *arguments]
        done = subprocess.run(command, env=environment, cwd=cwd, capture_output=True, text=True, timeout=WAIT_SECONDS)
        assert done.returncode == status, done.stderr
        return done.stderr if status else done.stdout

    return run


def on_terminal(node, arguments, typed, process_group=0):
    keyboard, terminal = pty.openpty()
    with open(keyboard, "wb", buffering=0) as keys, open(terminal, "wb") as screen:
        keys.write(typed)
        command = [binary(), *arguments, "--config", node.configuration]
        streams = dict.fromkeys(("stdin", "stdout", "stderr"), screen)
        done = subprocess.run(
            command, env=clean_environment(), timeout=WAIT_SECONDS, process_group=process_group, **streams
        )
        os.write(terminal, b"\0")
        shown = b""
        while not shown.endswith(b"\0"):
            shown += os.read(keyboard, 4096)
    return done.returncode, shown.decode()


@pytest.mark.long
@pytest.mark.parametrize(
    ("setup", "deletion", "result"),
    [
        ("queue send a body", "queue purge a", "Deleted 1 message"),
        ("queue send b body", "queue delete b", "with 1 message"),
        ("queue send c body --delay 1h", "scheduled delete --all", "Deleted 1 scheduled"),
        ("durable create d news --client-id e", "durable delete d --client-id e", "Deleted d"),
        ("", "mqtt delete-session f", "Deleted the session"),
    ],
)
def test_a_deletion_asks_only_on_a_terminal(plain, setup, deletion, result):
    def create():
        if setup:
            assert plain.command(*setup.split()).returncode == 0
        else:
            Raw(plain.mqtt, "f", clean=False).disconnect()

    create()
    for typed in (b"\n", b"no\n", b"\x04"):
        status, shown = on_terminal(plain, deletion.split(), typed)
        assert status == 1
        assert "on {}:{}? [y/N]".format(*plain.address("admin")) in shown
    assert result in on_terminal(plain, deletion.split(), b"y\n")[1]
    create()
    assert result in on_terminal(plain, [*deletion.split(), "--yes"], b"n\n")[1]
    create()
    assert result in plain.command(*deletion.split()).stdout


def test_a_script_on_a_terminal_is_not_asked(plain):
    plain.command("queue", "send", "scripted", "body")
    assert "Deleted 1 message" in on_terminal(plain, ["queue", "purge", "scripted"], b"n\n", process_group=None)[1]


def test_a_dry_run_does_not_ask(plain):
    plain.command("queue", "create", "dry")
    assert "Would delete" in on_terminal(plain, ["queue", "delete", "dry", "--dry-run"], b"n\n")[1]


def test_browsing_a_topic_names_the_mistake(plain):
    plain.command("topic", "create", "prices.eu")
    assert "topics cannot be browsed" in plain.command("queue", "browse", "/topic/prices.eu").stderr


def test_a_context_supplies_addresses_and_logins(cli, secured, tmp_path):
    (tmp_path / "password").write_text("secret\n")
    admin = ["--node", secured.url, "--user", "ada", "--password-file", "password"]
    client = ["--broker", secured.key("stomp"), "--login", "ada", "--passcode-file", "password"]
    cli("context", "save", "prod", *admin, *client, cwd=tmp_path)
    cli("send", "orders", "pizza", "--context", "prod")
    assert "pizza" in cli("queue", "browse", "orders", REPLICAMQ_CONTEXT="prod")
    cli("context", "use", "prod")
    assert cli("receive", "orders", "--count", "1") == "pizza\n"
    # The saved login goes only to an address that the context lists.
    cli("status", "--node", secured.url)
    assert "refused the login" in cli("status", "--node", secured.url.replace("127.0.0.1", "localhost"), status=1)
    assert "refused the login" in cli("status", "--password", "wrong", status=1)
    assert "--user needs" in cli("status", "--user", "other", status=1)
    (listed,) = json.loads(cli("context", "list", "--json"))
    assert listed["is_default"]
    assert listed["options"]["password-file"] == str(tmp_path / "password")


def test_a_named_context_beats_a_variable_and_the_default_does_not(cli, plain, secured):
    cli("context", "save", "test", "--node", plain.url)
    cli("context", "use", "test")
    cli("status", "--context", "test", REPLICAMQ_NODE_ADMIN=secured.url)
    assert "refused the login" in cli("status", REPLICAMQ_NODE_ADMIN=secured.url, status=1)
    cli("context", "save", "test", "--config", plain.configuration)
    cli("status")
    assert "refused the login" in cli("status", "--context", "test", "--node", secured.url, status=1)


@pytest.mark.parametrize("command", [("use", "--none"), ("delete", "test")])
def test_the_default_context_can_be_unset(cli, plain, command):
    cli("context", "save", "test", "--node", plain.url)
    cli("context", "use", "test")
    cli("context", *command)
    cli("context", "save", "test", "--node", plain.url)
    assert not json.loads(cli("context", "list", "--json"))[0]["is_default"]


def test_bad_contexts_are_refused(cli, plain, tmp_path):
    cli("context", "save", "admin", "--node", plain.url)
    (tmp_path / "replicamq/contexts/edited.toml").write_text('nod = "a:1"')
    for command, reason in [
        ("context save empty", "needs either --config"),
        ("context save a --node ftp://a:1", "unsupported scheme"),
        ("context save a --config missing.toml", "is not a file"),
        (f"context save a/b --node {plain.url}", "not a context name"),
        ("context use missing", "does not exist"),
        ("status --context missing", "does not exist"),
        ("status --context edited", "cannot hold the option nod"),
        ("send a b --context admin", "no address for this command"),
    ]:
        assert reason in cli(*command.split(), status=1)


def assert_round_trip(node):
    sent = node.command("send", "trip", "body")
    assert sent.returncode == 0, sent.stderr
    assert "body" in node.command("browse", "trip").stdout
    assert node.command("receive", "trip", "--count", "1").stdout == "body\n"


def test_client_commands_take_address_and_ca_from_the_configuration(tmp_path):
    folder = make_certificates(tmp_path)
    files = {"tls_certificate": "broker.pem", "tls_key": "broker.key", "admin_tls_ca": "ca.pem"}
    node = Standalone(tmp_path / "node", "".join(f'{key} = "{folder / name}"\n' for key, name in files.items()))
    node.configuration.write_text(node.configuration.read_text().replace("tcp://", "ssl://"))
    with node:
        assert_round_trip(node)
        assert node.command("bench", "--count", "10", "--warmup", "1ms").returncode == 0


@pytest.mark.long
def test_the_configuration_of_a_replica_leads_to_the_master(tmp_path):
    with Cluster(tmp_path) as cluster:
        assert_round_trip(cluster.replica_node())
