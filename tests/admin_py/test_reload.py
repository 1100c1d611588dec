"""SIGHUP and `replicamq reload`, on a standalone broker and on a cluster."""

import json
import shutil
import signal

import pytest

from support.brokers.nodes import Cluster, Node, until
from support.clients.logins import add_user, connect, is_member, log_in, may_send, rules

WRONG = "the password is wrong"
TOKEN = 'security_token = "a-token-for-tests"\npopulate_jmsx_user_id = true\n'


def edit(path, old, new):
    assert old in path.read_text()
    path.write_text(path.read_text().replace(old, new))


@pytest.fixture
def node(start_broker, tmp_path):
    (tmp_path / "passwords").write_text("stays=a\nmoves=b\nleaves=c\nchanges=d\n")
    (tmp_path / "groups").write_text("old=stays,moves\n")
    files = f'users_properties = "{tmp_path}/passwords"\ngroups_properties = "{tmp_path}/groups"\n'
    return start_broker(f'log = "info"\nanonymous_access = true\n{TOKEN}{files}{rules("old", "new")}')


def test_open_connections_are_rechecked(node, tmp_path):
    with (
        connect(node, "stays", "a") as stays,
        connect(node, "moves", "b") as moves,
        connect(node, "moves", "b") as consumer,
        connect(node, "leaves", "c") as leaves,
        connect(node, "changes", "d") as changes,
        connect(node) as anonymous,
    ):
        consumer.subscribe("/queue/only.old")
        (tmp_path / "passwords").write_text("stays=a\nmoves=b\nchanges=other\n")
        (tmp_path / "groups").write_text("old=stays\nnew=moves\n")
        edit(node.configuration, "anonymous_access = true", "")
        assert node.command("reload").stdout == "alone: reloaded users, anonymous_access\n"
        until("three are disconnected", lambda: leaves.inbox.gone and changes.inbox.gone and anonymous.inbox.gone)
        assert "not authorized" in consumer.expect_error()
        assert may_send(stays, "old")
        assert may_send(moves, "new")
    assert WRONG in log_in(node, "changes", "d")
    assert node.log().count('action="disconnect"') == 3


def test_sighup_applies_rules_policies_roles_and_the_log_level(node):
    with connect(node, "stays", "a") as client:
        client.send("/queue/open.full", "x")
        assert node.get("/metrics", login=("stays", "a")).status == 403
        edit(
            node.configuration,
            'log = "info"',
            'log = "info,replicamq=debug"\nmonitor_groups = "old"\nconnections_max = 99',
        )
        policy = '[[policy]]\nqueue = "open.full"\nqueue_messages_max = 1\nsend_fail_if_no_space = true\n'
        node.configuration.write_text(node.configuration.read_text().replace('"new"', '"old"') + policy)
        assert "client disconnected" not in node.log()
        node.reload()
        assert 'applied="log, monitor_groups, policy, permission"' in node.log()
        assert "after a restart: connections_max" in node.log()
        assert node.get("/metrics", login=("stays", "a")).status == 200
        assert may_send(client, "new")
        with pytest.raises(AssertionError, match="full"):
            client.send("/queue/open.full", "y")
    assert is_member(node, "old", "stays", "a")
    until("a debug line", lambda: "client disconnected" in node.log())


def test_an_invalid_file_changes_nothing_and_says_why(node, tmp_path):
    valid = node.configuration.read_text()
    tool = tmp_path / "tool.toml"
    tool.write_text(valid)
    changed = valid.replace('"new"', '"old"')
    (tmp_path / "users").write_text("# users\nshop:secret\n")
    without_users = "".join(
        line for line in changed.splitlines(True) if "_properties" not in line and "anonymous" not in line
    )
    for text, reason in [
        (changed + "[[policy]]\nqueue = 'a'\nqueue_mesages_max = 1", "queue_mesages_max"),
        (f'users_file = "{tmp_path}/users"\n{changed}', "line 2 has no valid password hash"),
        (without_users, "turning authentication on or off needs a restart"),
        ("", "is empty"),
    ]:
        node.configuration.write_text(text)
        done = Node(tool).command("reload")
        assert (done.returncode, reason in done.stdout, reason in node.log()) == (1, True, True), done.stdout
    node.configuration.write_text(changed)
    assert node.command("reload", "--dry-run").stdout == "alone: would reload permission\n"
    assert not is_member(node, "new", "stays", "a")


def test_a_reload_reaches_every_node_and_status_shows_differences(tmp_path):
    cluster = Cluster(tmp_path / "cluster", "populate_jmsx_user_id = true\n" + rules("old"))
    add_user(tmp_path / "users", "stays", "secret", "--groups", "old")
    add_user(tmp_path / "users", "leaves", "secret")
    for name, node in cluster.nodes.items():
        shutil.copy(tmp_path / "users", tmp_path / name)
        node.configuration.write_text(f'users_file = "{tmp_path / name}"\n{node.configuration.read_text()}')

    def problems():
        status = json.loads(replica.command("status", "--json").stdout)
        return {one["code"]: one["summary"] for one in status["problems"] if one["code"].endswith("_differ")}

    with cluster:
        replica, master = cluster.replica_node(), cluster.master_node()
        assert master.command("user", "remove", "leaves").returncode == 0
        edit(master.configuration, "only.old", "only.new")
        valid = replica.configuration.read_text()
        replica.configuration.write_text(valid + "[[permission]]\nqueu = 'a'\n")
        refused = master.command("reload")
        assert (refused.returncode, refused.stdout.count("skipped, because")) == (1, 2), refused.stdout
        assert "reloaded the configuration" not in master.log()
        replica.configuration.write_text(valid)
        assert replica.command("reload").stdout.count(": reloaded users") == 1
        until("both differences show", lambda: set(problems()) == {"users_differ", "rules_differ"})
        assert "a removed user could log in again: it has 2 users instead of 1" in problems()["users_differ"]

        for node in cluster.nodes.values():
            if node is not master:
                assert node.command("user", "remove", "leaves").returncode == 0
                edit(node.configuration, "only.old", "only.new")
        replica.configuration.write_text(f'members = "{",".join(cluster.nodes)}"\n{replica.configuration.read_text()}')
        reloaded = replica.command("reload")
        assert reloaded.returncode == 0 and "members" not in reloaded.stdout + reloaded.stderr
        until("no difference shows", lambda: not problems())

        old = master.key("node")
        cluster.signal(old, signal.SIGKILL)
        successor = cluster.nodes[cluster.master(besides=old)["master"]]
        assert WRONG in log_in(successor, "leaves", "secret")
        assert is_member(successor, "new", "stays", "secret")
        partial = successor.command("reload")
        assert (partial.returncode, partial.stdout.count(": no changes to apply")) == (1, 2), partial.stdout
        assert f"cannot reload {old}" in partial.stderr
