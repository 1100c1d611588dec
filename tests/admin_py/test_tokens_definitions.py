"""Tokens together with stored definitions, saved contexts and REST consumers."""

import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from support.brokers.nodes import Cluster, replicamq, until
from support.clients.defining import PASSWORD, ROLES, admitted, define, first_definitions, users
from support.clients.logins import connect, is_member, log_in, rules
from support.services.issuers import Issuer, bearer
from test_definitions_enforced import TOKEN
from test_tokens import INVALID, LOADED, QUEUES, command

SOURCES = 'identity_sources = ["token"]\n'
CONSOLE_USER = users("root").replace("[[user]]", "[[console_user]]")
MEMBER = '[[user]]\nname = "corp:ann"\ngroups = ["ops"]\n'


@pytest.fixture
def issuer():
    with Issuer() as started:
        yield started


def test_tokens_work_only_while_the_definitions_allow_them(start_broker, issuer):
    node = start_broker(TOKEN + "login_failures_max = 1\n")
    others = 'anonymous_access = true\nanonymous_fallback = "always"\n' + ROLES + MEMBER + rules("ops")
    define(node, others)
    node.configuration.write_text(node.configuration.read_text() + issuer.table())
    assert 'add "token" to identity_sources' in node.command("reload").stdout
    assert {node.get(QUEUES, **bearer(issuer.token(jti=it))).status for it in "abc"} == {401}
    assert 'no definitions with "token" in identity_sources' in node.log()

    define(node, SOURCES + others)
    assert node.get(QUEUES, **bearer(issuer.token())).status == 200
    assert is_member(node, "ops", None, issuer.token())
    with connect(node, None, issuer.token()) as client:
        define(node, others)
        until("the connection is closed", lambda: client.inbox.gone)
    assert INVALID in log_in(node, "ann", issuer.token())


@pytest.mark.long
def test_token_admins_work_through_a_replica_and_after_a_failover_without_the_provider(tmp_path, issuer):
    first = first_definitions(tmp_path, ROLES + users("ann", group="shop"))
    with Cluster(tmp_path, first + issuer.table(user_prefix="")) as cluster:
        replica, nodes = cluster.replica_node(), cluster.nodes.values()
        until("every node has the keys", lambda: all(LOADED in it.log() for it in nodes))
        issuer.stop()
        until("the first definitions are stored", lambda: "enforcing version 1" in replica.log())
        define(replica, SOURCES + ROLES + users("ann", group="shop") + MEMBER + rules("ops"))
        until("the replica has the change", lambda: "enforcing version 2" in replica.log())
        # A user of the provider alone, one with a local account, and one whose group is in the definitions.
        tokens = [issuer.token(sub="bo", groups="ops"), issuer.token(groups="ops"), issuer.token(sub="corp:ann")]
        for number, token in enumerate(tokens):
            added = replica.request("POST", "/api/v1/definitions", {"toml": users(f"u{number}")}, **bearer(token))
            assert added.status == 200, added.text
        assert "no role" in command(replica, "definitions", "history", "--access-token", issuer.token()).stderr

        old = cluster.master()["master"]
        cluster.kill(old)
        master = cluster.nodes[cluster.master(besides=old)["master"]]
        until("the master serves", lambda: master.get("/health/master", login=False).status == 200)
        assert all(is_member(master, "ops", None, token) for token in tokens)
        assert "corp:ann" in command(master, "definitions", "history", "--access-token", tokens[0]).stdout


@pytest.mark.parametrize(
    ("settings", "text", "outcome"),
    [
        ({}, SOURCES + ROLES, "depends on LDAP or a token issuer"),
        ({}, "require_login = true\n" + ROLES, "would lock out"),
        ({}, SOURCES + 'admin_groups = "opps"', "add the new group"),
        ({"group_prefix": "ns-"}, SOURCES + ROLES, "would lock out"),
        ({"group_prefix": "ns-"}, SOURCES + ROLES + MEMBER, "depends on"),
        ({}, f"user_roles = false\n{SOURCES}{ROLES}[[console_user]]\nname = 'root'", "would lock out"),
        ({"client_id": "c"}, f"user_roles = false\n{SOURCES}{ROLES}[[console_user]]\nname = 'root'", "depends on"),
        ({"client_id": "c"}, f"user_roles = false\n{SOURCES}{ROLES}", "set user_roles = true"),
    ],
    ids=range(8),
)
def test_the_last_local_admin_can_go_only_if_the_issuer_can_supply_one(start_broker, issuer, settings, text, outcome):
    node = start_broker(TOKEN + "admin_token_login = false\n" + issuer.table(**settings))
    define(node, SOURCES + ROLES + CONSOLE_USER)
    done = node.command("definitions", "apply", "-", "--prune", stdin=text)
    assert outcome in done.stderr
    assert (done.returncode == 0) == ("depends" in outcome)
    login = {"login": ("root", PASSWORD)} if done.returncode else bearer(issuer.token(groups="ops"))
    assert node.get("/api/v1/definitions", **login).status == 200


def test_a_refusal_names_user_roles_if_that_withholds_the_role(start_broker, issuer):
    node = start_broker(TOKEN + issuer.table())
    define(node, "user_roles = false\n" + SOURCES + ROLES + CONSOLE_USER)
    assert "user_roles" in node.get(QUEUES, **bearer(issuer.token(groups="ops"))).text
    assert "admin_groups" in node.get(QUEUES, **bearer(issuer.token())).text


@pytest.mark.long
@pytest.mark.parametrize("way", ["flags", "named context", "default context"])
def test_commands_take_a_token_file_and_a_context(private_network, start_broker, issuer, tmp_path, monkeypatch, way):
    """In its own network, a command that ignores the context cannot reach another broker's default port."""

    def run(*arguments, stdin=""):
        done = replicamq(*arguments, stdin=stdin)
        assert done.returncode == 0, done.stderr
        return done.stdout

    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    node = start_broker(TOKEN + ROLES + issuer.table() + rules("shop"))
    (tmp_path / "jwt").write_text(issuer.token(groups="ops"))
    options = ["--node", "{}:{}".format(*node.address("admin")), "--access-token-file", tmp_path / "jwt"]
    assert "either --user or" in replicamq("context", "save", "both", *options, "--user", "ann").stderr
    if way != "flags":
        run("context", "save", "prod", *options)
        options = ["--context", "prod"]
    if way == "default context":
        run("context", "use", "prod")
        options = []
    run("definitions", "adopt", *options)
    run("user", "add", "sam", "--groups", "shop", *options, stdin=PASSWORD)
    assert "sam" in run("user", *options, "list")
    assert "only.shop" in run("explain", "sam", "write", "/queue/only.shop", *options)
    run("user", "add", "filed", "--users-file", tmp_path / "users", stdin=PASSWORD)
    assert admitted(node, "sam", "filed") == ["sam"]
    (tmp_path / "jwt").write_text(issuer.token(exp=1))
    assert "--access-token-file: the token has expired" in replicamq("user", "list", *options).stderr


def test_a_rest_consumer_lasts_as_long_as_its_latest_token(start_broker, issuer):
    def poll(kind, name, token, timeout=0):
        return node.get(f"/api/message/{name}?type={kind}&clientId={name}&readTimeout={timeout}", **bearer(token))

    def consumers(kind, name):
        return node.get(f"/api/v1/{kind}s/{name}").json().get("status", {}).get("consumers")

    node = start_broker(TOKEN + issuer.table(close_at_expiry=True))
    define(node, SOURCES)
    with connect(node, None, issuer.token()) as producer, ThreadPoolExecutor() as pool:
        brief, lasting = issuer.token(exp=time.time() + 5), issuer.token()
        waiting = pool.submit(poll, "queue", "waiting", brief, 20_000)
        for name, token in [("idle", brief), ("renewed", brief), ("renewed", lasting)]:
            assert poll("topic", name, token).status == 204
        assert consumers("topic", "idle") == 1
        until("the subscription ends", lambda: not consumers("topic", "idle"))
        producer.send("/queue/waiting", "kept")
        producer.send("/topic/renewed", "kept")
        assert waiting.result().status == 204
    assert poll("queue", "waiting", brief).status == 401
    assert poll("queue", "waiting", lasting, 20_000).text == poll("topic", "renewed", lasting, 20_000).text == "kept"
    define(node, "require_login = true")
    until("disabling tokens ends the other subscription", lambda: not consumers("topic", "renewed"))
