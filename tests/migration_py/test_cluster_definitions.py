"""Definitions in a replicated cluster: failovers, new nodes and absent nodes."""

import signal

import pytest

from cluster_handle import ask
from support.brokers.nodes import until
from support.brokers.resizable import Resizable
from support.clients.defining import ROLES, admitted, define, first_definitions, operators, users
from support.clients.logins import rules

UNLIMITED = "login_failures_max = 0\n"


def join(cluster, name, text, replicas=3):
    node = cluster.nodes[name].configure(cluster.zookeeper, replicas)
    node.configuration.write_text(node.configuration.read_text() + UNLIMITED + text)
    return node.join()


def serving(*nodes):
    return until(
        "a master", lambda: next((it for it in nodes if it.get("/health/master", login=False).status == 200), None)
    )


def test_first_definitions_are_stored_without_the_third_node_and_bring_no_user_back(tmp_path):
    first = first_definitions(tmp_path, ROLES + users("stays", "leaves")) + users("local")
    names = "stays", "leaves", "local"
    with Resizable(tmp_path) as cluster:
        one = join(cluster, "n1", first)
        assert (operators(one, *names), one.get("/metrics").status) == ([], 200)
        two = join(cluster, "n2", first)
        master = serving(one, two)
        assert admitted(master, *names) == ["stays", "leaves"]
        until("the replica has them too", lambda: operators(one, "stays") and operators(two, "stays"))
        until("they are stored", lambda: "enforcing version 1" in master.log())
        define(master, ROLES + users("stays", "leaves", "new"))
        assert admitted(master, "new") == ["new"]

        join(cluster, "n3", first)
        master = cluster.master(3)
        others = [node for node in cluster.running() if node is not master]
        others[0].process.send_signal(signal.SIGSTOP)
        define(master, ROLES + users("stays"))
        master.kill()
        others[0].process.send_signal(signal.SIGCONT)
        assert admitted(serving(*others), *names) == ["stays"]

        copy = others[0].folder / "data/definitions-copy.toml"
        until("the copy is current", lambda: copy.exists() and "leaves" not in copy.read_text())
        for node in others:
            node.kill()
        alone = others[0].join()
        assert operators(alone, *names) == ["stays"]
        alone.kill()
        copy.write_text(copy.read_text()[:-1])
        assert (operators(alone.join(), *names), alone.get("/metrics").status) == ([], 200)


@pytest.mark.long
def test_a_new_node_needs_no_files(tmp_path):
    with Resizable(tmp_path) as cluster:
        first = join(cluster, "n1", users("leaves") + rules("old"), replicas=1)
        define(serving(first), ROLES + users("stays") + rules("ops"))
        cluster.add("n2")
        cluster.master(2)
        new = cluster.nodes["n2"]
        until("the new node has the definitions", lambda: "enforcing version 1" in new.log())
        assert [it for it in ask(first.configuration)["problems"] if it["code"].endswith("_differ")] == []
        transferred = first.command("cluster", "transfer", "n2")
        assert transferred.returncode == 0, transferred.stderr
        assert admitted(serving(new), "stays", "leaves") == ["stays"]


def test_a_new_replica_accepts_logins_as_soon_as_it_is_ready(tmp_path):
    first = first_definitions(tmp_path, ROLES + users("stays"))
    with Resizable(tmp_path) as cluster:
        serving(join(cluster, "n1", first), join(cluster, "n2", first))
        late = join(cluster, "n3", first)
        # The definitions arrive within about 100 ms, so a single start could miss the gap.
        for _ in range(8):
            until("the late node is ready", lambda: late.get("/health/ready", login=False).status == 200)
            assert operators(late, "stays") == ["stays"]
            late.kill()
            (late.folder / "data/definitions-copy.toml").unlink(missing_ok=True)
            late.join()
