"""`drill kill-master` touches only members, and only while that is safe."""

import json
import subprocess
from pathlib import Path

import pytest

from cluster_handle import binary, clean_environment, free_ports
from support import ROOT
from support.brokers.nodes import WAIT_SECONDS, Standalone, replicamq, until
from support.brokers.standbys import Directory, Group
from support.failover.hosts import script


def recorder(folder: Path) -> Path:
    script(folder / "systemctl", f'#!/bin/sh\necho "$*" >>{folder}/calls\n')
    (folder / "calls").touch()
    return folder / "calls"


def drill(node, folder, *options):
    commands = [f"--{kind}-command={folder}/systemctl {kind} {{node}}" for kind in ("signal", "start")]
    target = ["--target=command", "--node={}:{}".format(*node.address("admin")), *commands]
    target.append(f"--security-token={node.login[1]}")
    return ["drill", "kill-master", "--rounds=1", "--load=200ms", *target, *options]


def test_the_systemd_target_starts_only_the_nodes_of_the_installed_folder(tmp_path):
    calls, etc = recorder(tmp_path), tmp_path / "etc"
    etc.mkdir()
    init = [binary(), "cluster", "init", *["127.0.0.1"] * 3, "--zk-address=127.0.0.1:1"]
    variables = clean_environment() | {"XDG_CONFIG_HOME": str(tmp_path)}
    subprocess.run(init, cwd=tmp_path, env=variables, check=True, capture_output=True)
    admin_ports = iter(free_ports(4))
    for path in [*tmp_path.glob("replicamq-cluster/broker-*/*"), ROOT / "deploy/package/standalone.toml"]:
        text = path.read_text().replace("/etc/replicamq", str(etc))
        if "admin = " in text:
            port = next(admin_ports)
            text = text.replace(":8161", f":{port}").replace(":8162", f":{port}").replace(":8163", f":{port}")
        (etc / path.name).write_text(text)
    command = [binary(), "drill", "kill-master", "--target=systemd", f"--systemd-dir={etc}", "--catch-up-timeout=100ms"]
    variables = clean_environment() | {"PATH": f"{tmp_path}:/usr/bin:/bin"}
    done = subprocess.run(command, env=variables, capture_output=True, text=True)
    assert done.returncode == 1 and "found no master" in done.stderr
    assert calls.read_text().splitlines() == [f"start --no-block replicamq@broker-{number}" for number in (1, 2, 3)]


def test_a_cluster_without_stomp_gets_the_remedy(new_cluster, tmp_path):
    calls, cluster = recorder(tmp_path), new_cluster().start()
    node = cluster.replica()
    node.stop()
    node.configure(stomp="none").start()
    until("it has caught up", lambda: node.command("check", "ready").returncode == 0)
    done = replicamq(*drill(node, tmp_path))
    assert done.returncode == 1 and f"{node.name} has no STOMP port" in done.stderr and "--brokers" in done.stderr
    assert "signal" not in calls.read_text()


def test_neither_foreign_clients_nor_a_missing_spare_node_lead_to_a_signal(new_cluster, tmp_path):
    calls, cluster = recorder(tmp_path), new_cluster().start()
    master = cluster.master()
    with Standalone(tmp_path / "other") as other:
        done = replicamq(*drill(master, tmp_path, "--brokers=tcp://{}:{}".format(*other.address("stomp"))))
        assert done.returncode == 1 and "connected to another broker" in done.stderr

    options = drill(master, tmp_path, "--json", "--catch-up-timeout=2s")
    options[options.index("--load=200ms")] = "--load=3s"
    with subprocess.Popen([binary(), *options], env=clean_environment(), stdout=subprocess.PIPE) as process:
        until("the load runs", lambda: "drill-load" in master.command("queue", "list").stdout)
        cluster.replica().kill()
        report = json.loads(process.communicate(timeout=WAIT_SECONDS)[0])
    assert "cannot be stopped safely" in report["failure"]
    assert "signal" not in calls.read_text()


@pytest.mark.parametrize("successor", ["member", "stranger"])
def test_a_pair_passes_unless_a_stranger_takes_the_place_of_the_master(tmp_path, stack, successor):
    calls = recorder(tmp_path)
    group = Group(tmp_path / "group", Directory(tmp_path / "store"))
    stack.callback(group.stop)
    master = group.start().master()
    until("the standby is listed", lambda: len(master.roles()) == 2)
    command = [binary(), *drill(master, tmp_path, "--json")]
    with subprocess.Popen(command, env=clean_environment(), stdout=subprocess.PIPE) as process:
        until("the drill signals", lambda: "signal" in calls.read_text())
        master.kill()
        if successor == "member":
            master.start()
        else:
            stack.enter_context(Standalone(tmp_path / "stranger", f'admin = "{master.key("admin")}"'))
        report = json.loads(process.communicate(timeout=WAIT_SECONDS)[0].splitlines()[-1])
    if successor == "member":
        assert (report["verdict"], report["rounds"], report["left_queues"]) == ("passed", 1, [])
    else:
        assert "not a member of the cluster under test" in report["failure"]
