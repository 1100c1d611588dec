"""Logins across failovers, crowds and changes of password."""

import json
import tarfile
from pathlib import Path

import pytest

from support.brokers.nodes import Standalone, until
from support.clients import mqtt
from support.clients.defining import PASSWORD, ROLES, define, definitions, users
from support.clients.logins import add_user, connect
from support.clients.stomp import Bare
from support.failover.fleet import Fleet, documented_urls
from support.failover.observe import await_problem, metric, problems
from support.services.issuers import Issuer

# No password matches it. Each failed login pays for it as the decoy, which takes minutes.
ENDLESS = "$argon2id$v=19$m=1024,t=1000000,p=1$c29tZXNhbHQ$" + "A" * 43


def attempt(node, user, password):
    client = Bare(node.address("stomp"))
    client.send(f"CONNECT\nlogin:{user}\npasscode:{password}\n\n\0".encode())
    return client


def admits(node, user, password):
    with attempt(node, user, password) as client:
        return client.frame().startswith(b"CONNECTED")


def with_endless_decoy(*names):
    return users(*names) + f'[[user]]\nname = "zzz"\npassword_hash = "{ENDLESS}"\n'


def block_hashing(stack, node, count=8):
    crowd = [stack.enter_context(attempt(node, f"stranger-{number}", "wrong")) for number in range(count)]
    until("the logins wait", lambda: metric(node, "logins_waiting") == count)
    return crowd


@pytest.mark.long
def test_a_known_user_needs_no_hash_after_a_rolling_restart(new_cluster, stack):
    cluster = new_cluster(with_endless_decoy("shop"), has_tls=True).start()
    master = cluster.serving()
    assert admits(master, "shop", PASSWORD)
    for node in sorted(cluster.nodes, key=lambda node: node is master):
        node.stop()
        cluster.start()
        until("the node has copied the login", lambda node=node: metric(node, "logins_remembered") == 1)
    block_hashing(stack, cluster.serving())
    assert admits(cluster.serving(), "shop", PASSWORD)


def test_abandoned_logins_leave_and_a_generated_password_does_not_wait(new_cluster, stack):
    node = new_cluster(size=1).start().serving()
    define(node, ROLES + with_endless_decoy("admin2"))
    password = node.command("user", "add", "device", "--generate").stdout.strip()
    crowd = block_hashing(stack, node, 80)
    assert "logins wait" in await_problem(node, "logins_waiting")
    assert admits(node, "device", password)
    for client in crowd:
        client.socket.close()
    until("only the running hashes remain", lambda: metric(node, "logins_waiting") <= 8)


def test_a_waiting_login_does_not_replace_a_later_connection(new_cluster, stack):
    node = new_cluster("login_failures_max = 0", size=1).start().serving()
    define(node, ROLES + users("device"))
    quick = node.command("user", "rotate", "device", "--generate").stdout.strip()
    for number in range(100):
        stack.enter_context(attempt(node, f"stranger-{number}", "wrong"))
    until("the logins wait", lambda: metric(node, "logins_waiting") > 20)
    older, newer = (stack.enter_context(mqtt.Raw(node.mqtt)) for _ in range(2))
    for client, password in ((older, PASSWORD), (newer, quick)):
        login = map(mqtt.string, ("sensor", "device", password))
        client.send(mqtt.packet(0x10, mqtt.string("MQTT"), b"\5\xc2\0\0\0", *login))
        assert admits(node, "device", quick)
    assert newer.expect(mqtt.CONNACK)[1] == 0
    assert older.read() is None
    newer.ping()


@pytest.mark.long
def test_removed_users_do_not_lock_out_their_address_after_a_failover(new_cluster):
    cluster = new_cluster("login_failures_max = 1\n" + users("shop")).start()
    assert admits(cluster.serving(), "shop", PASSWORD)
    cluster.fail_over()
    master = cluster.serving()
    assert metric(master, "logins_remembered") == 0, "without TLS, nothing is shared"
    assert not any(admits(master, f"removed-{number}", PASSWORD) for number in range(15))
    assert admits(master, "shop", PASSWORD)


@pytest.mark.parametrize("source", ["file", "definitions"])
def test_a_rotation_closes_only_the_connections_of_the_retired_password(new_cluster, tmp_path, source):
    add_user(tmp_path / "users", "shop", "old", "--groups", "ops")
    node = new_cluster(ROLES, size=1).configure(users_file=tmp_path / "users").start().serving()
    if source == "definitions":
        definitions(node, "adopt")

    outputs = []

    def change(action, stdin=""):
        done = node.command("user", action, "shop", stdin=stdin)
        outputs.append(done.stdout)
        node.reload()
        return done.returncode

    with connect(node, "shop", "old") as before:
        assert (change("retire"), change("rotate", "new"), change("rotate", "third")) == (1, 0, 1)
        assert [admits(node, "shop", it) for it in ("old", "new", "third")] == [True, True, False]
        with connect(node, "shop", "new") as after:
            before.send("/queue/orders", "still open")
            assert "shop has two passwords" in node.command("user", "list").stdout
            listed = json.loads(node.command("connection", "list", "--json").stdout)
            (old,) = (one for one in listed if one["uses_previous_password"])
            assert old["id"] == min(one["id"] for one in listed)
            assert node.command("connection", "list").stdout.count("previous password") == 1
            planned = node.command("user", "retire", "shop", "--dry-run").stdout
            assert "Would close 1 " in planned and old["address"] in planned
            assert admits(node, "shop", "old")
            assert change("retire") == 0
            assert source == "file" or ("Closed " in outputs[-1] and old["address"] in outputs[-1])
            assert "two passwords" not in node.command("user", "list").stdout
            until("the old connection is closed", lambda: before.inbox.gone)
            assert not admits(node, "shop", "old")
            after.send("/queue/orders", "still open")


@pytest.mark.parametrize("kind", [(), ("--console",)], ids=["messaging", "console"])
def test_a_dry_run_lists_the_previous_passwords_logins_on_every_admin_port(new_cluster, kind):
    cluster = new_cluster(ROLES + users("root")).start()
    master = cluster.serving()
    first, second = (node for node in cluster.nodes if node is not master)
    definitions(master, "adopt")

    def user(*words, stdin=""):
        done = master.command("user", *words, "scraper", *kind, stdin=stdin)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def scrape(node, password):
        until("the login works", lambda: node.get("/metrics", login=("scraper", password)).status == 200)

    def listed():
        rows = map(str.split, user("retire", "--dry-run").splitlines())
        return {row[1] for row in rows if row[:1] == ["127.0.0.1"]}

    user("add", "--groups", "ops", stdin="old")
    scrape(master, "old")
    user("rotate", stdin="new")
    scrape(second, "new")
    assert "No login on an admin port" in user("retire", "--dry-run")
    scrape(first, "old")
    assert listed() == {first.key("node")}
    scrape(master, "old")
    assert listed() == {first.key("node"), master.key("node")}
    second.stop()
    assert f"The logins at {second.key('node')} are unknown" in user("retire", "--dry-run")
    user("retire")
    user("rotate", stdin="newer")
    assert listed() == set()


def test_the_two_passwords_in_a_store_of_keyspace_8_are_valid(tmp_path):
    with tarfile.open(Path(__file__).with_name("two-passwords-v8.tar.gz")) as archive:
        archive.extractall(tmp_path / "data", filter="data")
    with Standalone(tmp_path) as node:
        assert [admits(node, "shop", it) for it in ("old", "new", "third")] == [True, True, False]


def test_an_adoption_closes_nothing_and_a_new_password_gives_java_an_exception(new_cluster):
    node = new_cluster(ROLES + '[[user]]\nname = "shop"\npassword = "shop-secret"\ngroups = ["ops"]', size=1)
    node = node.start().serving()
    with Fleet() as fleet:
        fleet.add_java(documented_urls("README.md", "tcp", [node])[0], ["shop"])
        fleet.await_work()
        definitions(node, "adopt")
        fleet.await_work()
        assert "revoked a login" not in node.log()
        assert node.command("user", "add", "shop", "--replace", stdin="another").returncode == 0
        until("the client gets a JMSSecurityException", lambda: fleet.events["refused"])


@pytest.mark.long
@pytest.mark.parametrize("has_tls", [True, pytest.param(False, marks=pytest.mark.long)])
def test_a_node_copies_missing_issuer_keys_or_reports_them(new_cluster, has_tls):
    with Issuer() as issuer:
        cluster = new_cluster(issuer.table(), has_tls=has_tls).start()
        token = issuer.token()
        assert admits(cluster.serving(), "any", token)
    node = cluster.replica()
    node.stop()
    cluster.start()
    if has_tls:
        until("the keys are copied", lambda: "copied the issuer's keys" in node.log())
        until("the problem has ended", lambda: "issuer_keys_missing" not in problems(node))
        cluster.run("cluster", "transfer", node.name, "--force")
        assert admits(cluster.serving(), "any", token)
    else:
        assert node.name in await_problem(cluster.master(), "issuer_keys_missing")
        assert "keys could not be loaded" in cluster.command("cluster", "transfer", node.name).stderr


def test_a_node_without_logins_serves_only_when_forced(new_cluster, tmp_path):
    add_user(tmp_path / "users", "shop", PASSWORD)
    cluster = new_cluster().configure(users_file=tmp_path / "users").start()
    master = cluster.serving()
    unprotected, behind = (node for node in cluster.nodes if node is not master)
    unprotected.stop()
    unprotected.configure(users_file=None)
    cluster.start()
    behind.stop()
    with connect(master, "shop", PASSWORD) as client:
        client.send("/queue/orders", "only two nodes have this")
    listeners = unprotected.listeners_logged()
    master.kill()
    behind.start()
    assert cluster.serving() is behind
    assert unprotected.listeners_logged() == listeners
    cluster.start().run("cluster", "transfer", unprotected.name, "--force")
    assert cluster.drain("/queue/orders") == [b"only two nodes have this"]
