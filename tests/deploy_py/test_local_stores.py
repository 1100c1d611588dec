"""The demo and the drill on two local brokers that share a directory or a database."""

import json
import subprocess
import sys

import pytest

from cluster_handle import LocalCluster
from database_server import is_installed
from support.lacking import not_tested

long = pytest.mark.long


def require(store):
    if store != "shared" and not is_installed(store):
        not_tested(f"no {store} server: run `make deps DEPS=tests`")


@pytest.fixture
def cluster(request, tmp_path):
    require(request.param)
    cluster = LocalCluster(tmp_path, request.param)
    cluster.run("start")
    yield cluster
    cluster.run("stop")


def drill(replicamq, cluster, signal, rounds):
    arguments = ["--rounds", rounds, "--signal", signal, "--load", "300ms", "--stop-for", "1s", "--json"]
    return replicamq("drill", "kill-master", "--local-dir", cluster.folder, *arguments)


@pytest.mark.parametrize("store", ["mariadb", pytest.param("shared", marks=long), pytest.param("postgres", marks=long)])
def test_the_demo_loses_nothing_and_cleans_up(root, environment, tmp_path, store):
    require(store)
    command = [sys.executable, root / "deploy/demo", "--store", store, "--count", "1000", tmp_path / "demo"]
    done = subprocess.run(command, env=environment, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
    assert "standby" in done.stdout
    assert "ZooKeeper" not in done.stdout
    assert not (tmp_path / "demo").exists()


@long
@pytest.mark.parametrize(
    ("cluster", "signal"),
    [
        *((store, signal) for store in ("shared", "postgres", "mariadb") for signal in ("kill", "terminate")),
        *((store, "stop") for store in ("postgres", "mariadb")),
    ],
    indirect=["cluster"],
)
def test_the_standby_takes_over_in_every_round(replicamq, cluster, signal):
    done = drill(replicamq, cluster, signal, rounds=3)
    assert done.returncode == 0, done.stdout + done.stderr
    *rounds, summary = map(json.loads, done.stdout.splitlines())
    assert [one["new_master"] != one["old_master"] for one in rounds] == [True] * 3
    assert summary["acknowledged"] > 0


@pytest.mark.parametrize("cluster", ["shared"], indirect=True)
def test_the_drill_kills_but_does_not_suspend_the_holder_of_a_directory(replicamq, cluster):
    before = cluster.complete()
    refused = drill(replicamq, cluster, "stop", rounds=1)
    assert refused.returncode == 1
    assert "keeps the lock of its shared directory" in refused.stderr
    assert cluster.complete()["epoch"] == before["epoch"]
    done = drill(replicamq, cluster, "kill", rounds=1)
    assert done.returncode == 0, done.stdout + done.stderr
    assert cluster.complete()["master"] != before["master"]


@long
@pytest.mark.parametrize("cluster", ["shared"], indirect=True)
def test_the_drill_holds_a_message_through_a_kill_but_lets_a_handover_drain(replicamq, cluster):
    def redelivered(signal):
        done = drill(replicamq, cluster, signal, rounds=1)
        assert done.returncode == 0, done.stdout + done.stderr
        return json.loads(done.stdout.splitlines()[-1])["redelivered"]

    assert redelivered("terminate") == 0
    assert redelivered("kill") > 0


def test_a_cluster_keeps_its_store(root, environment, tmp_path):
    def local_cluster(*arguments):
        command = [root / "deploy/local-cluster", *arguments]
        return subprocess.run(command, env=environment, capture_output=True, text=True)

    assert local_cluster("--store", "shared", "configure", tmp_path, "/dev/null").returncode == 0
    refused = local_cluster("--store", "postgres", "start", tmp_path)
    assert "has the store shared, not postgres" in refused.stderr
