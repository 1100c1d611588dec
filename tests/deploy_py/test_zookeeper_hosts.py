"""Follows docs/zookeeper.md on three containers with systemd, and runs a broker against the ensemble."""

import os
import re
import subprocess
from contextlib import ExitStack

import pytest

from cluster_handle import binary
from support import ROOT
from support.brokers.nodes import until
from support.services.containers import BOOT, IMAGE, docker, require_docker

# This test builds a container image.
pytestmark = [pytest.mark.long, pytest.mark.timeout(3600)]

NETWORK = f"replicamq-zk-{os.getpid()}"
HOSTS = [f"{NETWORK}-{number}" for number in (1, 2, 3)]
INSTALL, CHECK = re.findall(r"```sh\n(.*?)```", (ROOT / "docs/zookeeper.md").read_text(), re.DOTALL)


def run(host, script, check=True):
    return docker("exec", host, "bash", "-ec", script, check=check).strip()


def install(host):
    until("systemd runs", lambda: run(host, "systemctl is-system-running", check=False) in ("running", "degraded"))
    run(host, rf"mount --make-rshared /; cp /samples/* .; sed -Ei 's/zk(.)\.example\.com/{NETWORK}-\1/' zoo.cfg")
    run(host, f"ID={host[-1]}\n{INSTALL.replace('sudo ', '')}")


@pytest.fixture
def ensemble():
    require_docker()
    subprocess.run([ROOT / "deploy/docker/base-image"], check=True)
    context = ROOT / "tests/support/services/systemd"
    docker("build", "-q", "-t", IMAGE, context)
    image = docker("build", "-q", "-f", context / "Dockerfile.ensemble", context).strip()
    volumes = [f"--volume={ROOT}/deploy/zookeeper:/samples:ro", f"--volume={binary()}:/usr/bin/replicamq:ro"]
    with ExitStack() as cleanup:
        docker("network", "create", NETWORK)
        cleanup.callback(docker, "network", "rm", NETWORK)
        for host in HOSTS:
            docker("run", "--detach", f"--network={NETWORK}", f"--name={host}", *volumes, *BOOT, image)
            cleanup.callback(docker, "rm", "--force", host)
        for host in HOSTS:
            install(host)
        yield
        for host in HOSTS:
            print(run(host, "journalctl -u zookeeper -n 20"))


def leader_of(hosts):
    def find():
        modes = ["".join(re.findall(r"Mode: (\w+)", run(host, CHECK, check=False))) for host in hosts]
        return sorted(modes) == ["follower"] * (len(hosts) - 1) + ["leader"] and hosts[modes.index("leader")]

    return until("one server leads and the others follow", find)


def test_the_ensemble_survives_its_leader_and_a_lost_disk(ensemble):
    leader = leader_of(HOSTS)
    others = [host for host in HOSTS if host != leader]
    keys = f"--replicas 1 --bind 127.0.0.1:61619 --zk-address {','.join(HOSTS)}"
    elect = f"replicamq restart {keys}; replicamq check master --wait 1m"
    run(others[0], f"{elect}; replicamq send /queue/q kept")

    run(leader, "systemctl kill --signal STOP zookeeper")
    leader_of(others)
    assert run(others[0], f"{elect}; replicamq receive /queue/q --count 1").endswith("\nkept")

    run(leader, "rm -r /var/lib/zookeeper/version-2; systemctl kill --signal KILL zookeeper")
    successor = leader_of(HOSTS)
    assert "zk_synced_followers\t2" in run(successor, CHECK.replace("srvr", "mntr"))
    assert "FOLLOWING" in run(leader, "journalctl -u zookeeper")
