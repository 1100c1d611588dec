"""The .deb under a real systemd, with an existing ZooKeeper server and node folders that are copied by hand."""

import pytest

from cluster_handle import caught_up
from support.services.systemd_machine import DRILL, INSTALL, booted

pytestmark = pytest.mark.long

SAMPLES = "/usr/share/doc/replicamq/zookeeper"
NODES = ("broker-1", "broker-2", "broker-3")


@pytest.fixture(scope="module")
def machine(tmp_path_factory, deb):
    with booted(tmp_path_factory.mktemp("machine"), {"replicamq.deb": deb}) as machine:
        machine.shell(f"{INSTALL}; grep -v ^server {SAMPLES}/zoo.cfg >/etc/zookeeper/conf/zoo.cfg")
        machine.shell("echo 1 >/var/lib/zookeeper/myid")
        machine.shell(f"cp {SAMPLES}/zookeeper.service /etc/systemd/system/; systemctl enable --now zookeeper")
        machine.shell("umask 077; replicamq cluster init 127.0.0.1 127.0.0.1 127.0.0.1 --zk-address 127.0.0.1")
        for node in NODES:
            machine.shell(f"cp --preserve=mode replicamq-cluster/{node}/* /etc/replicamq/")
            machine.shell(f"replicamq serve --config /etc/replicamq/{node}.toml --check-config")
            machine.shell(f"systemctl enable --now replicamq@{node}")
        yield machine


def test_the_services_form_a_cluster(machine):
    status = machine.until("every replica caught up", caught_up)
    for node in NODES:
        assert machine.show(node, "ActiveState") == "active"
        assert ("master" in machine.show(node, "StatusText")) == (node == status["master"])


def test_a_service_runs_as_a_user_of_its_own(machine):
    machine.until("every replica caught up", caught_up)
    pid = machine.show("broker-1", "MainPID")
    assert machine.run("stat", "-c", "%U", f"/proc/{pid}").strip() == "replicamq"
    assert machine.run("stat", "-c", "%U %a", "/var/lib/replicamq/broker-1").strip() == "replicamq 700"


def test_a_killed_service_comes_back_by_itself(machine):
    master = machine.until("every replica caught up", caught_up)["master"]
    machine.run("systemctl", "kill", "--signal=SIGKILL", f"replicamq@{master}")
    status = machine.until(
        "the killed node is back", lambda status: caught_up(status) and int(machine.show(master, "NRestarts")) == 1
    )
    assert status["master"] != master


def test_the_drill_kills_services(machine):
    machine.until("every replica caught up", caught_up)
    print(machine.run(*DRILL))
    assert machine.show("standalone", "ActiveState") == "inactive"


def test_a_reload_has_the_result_of_the_broker(machine):
    machine.shell("systemctl reload replicamq@broker-1")
    machine.shell("chmod 0600 /etc/replicamq/broker-1.toml")
    try:
        machine.refusal("systemctl reload replicamq@broker-1")
        check = "replicamq serve --config /etc/replicamq/broker-1.toml --check-config"
        assert "cannot read /etc/replicamq/broker-1.toml" in machine.refusal(check)
    finally:
        machine.shell("chmod 0644 /etc/replicamq/broker-1.toml")


def test_a_node_restarts_without_the_first_definitions(machine):
    machine.until("every replica caught up", caught_up)
    machine.shell("rm /etc/replicamq/definitions.toml; systemctl restart replicamq@broker-2")
    machine.shell("replicamq check ready --wait 5m --config /etc/replicamq/broker-2.toml")


def test_a_restart_returns_without_zookeeper(machine):
    machine.shell("systemctl stop zookeeper")
    try:
        machine.shell("timeout 120 systemctl restart replicamq@broker-3")
    finally:
        machine.shell("systemctl start zookeeper")


def test_a_node_that_was_copied_by_hand_takes_an_archive(machine):
    machine.until("every replica caught up", caught_up)
    machine.shell("replicamq cluster init --renew; replicamq cluster install replicamq-cluster/127.0.0.1.tar")
    assert "credentials" not in machine.shell("cat /etc/replicamq/*.env")
    machine.until("every replica caught up", caught_up)


def test_a_stopped_service_ended_well(machine):
    machine.until("every replica caught up", caught_up)
    for node in NODES:
        machine.run("systemctl", "stop", f"replicamq@{node}")
        assert (machine.show(node, "ActiveState"), machine.show(node, "Result")) == ("inactive", "success")


def test_the_standalone_broker_gets_logins_as_documented(machine):
    machine.shell("systemctl stop 'replicamq@broker-*'; systemctl start replicamq@standalone")
    machine.shell("echo secret | replicamq user add shop --users-file /etc/replicamq/users")
    machine.shell("sed -i 's/^# users_file/users_file/' /etc/replicamq/standalone.toml")
    machine.shell("replicamq serve --config /etc/replicamq/standalone.toml --check-config")
    machine.shell("systemctl restart replicamq@standalone")
    machine.shell("replicamq check ready --wait 5m --config /etc/replicamq/standalone.toml")
    assert "password" in machine.refusal("replicamq send /queue/q anonymous --connect-timeout 30s")
    machine.shell("replicamq send --user shop --password secret /queue/q known --connect-timeout 30s")
