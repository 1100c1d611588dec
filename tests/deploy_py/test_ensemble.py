"""The Compose cluster with three ZooKeeper servers elects a master without the ensemble's leader."""

import os
from pathlib import Path

import pytest

from cluster_handle import binary, caught_up, clean_environment, free_ports
from support.brokers.nodes import until
from support.services.containers import docker, require_docker
from test_compose import PORTS, Containers, receive_all, send_through

SERVERS = ("zookeeper", "zookeeper-2", "zookeeper-3")


class Ensemble(Containers):
    def compose(self, *arguments, check=True):
        return super().compose("ensemble", *arguments, check=check)

    def modes(self):
        ask = ("bash", "-c", "exec 3<>/dev/tcp/127.0.0.1/2181; printf srvr >&3; sed -n 's/^Mode: //p' <&3")
        return {name: docker("exec", self.container(name), *ask, check=False).strip() for name in SERVERS}

    def leader(self):
        """None unless both other servers follow it."""
        modes = self.modes()
        return sorted(modes.values()) == ["follower", "follower", "leader"] and max(modes, key=modes.get)


@pytest.fixture
def ensemble():
    require_docker()
    settings = clean_environment() | dict(zip(PORTS, map(str, free_ports(len(PORTS))), strict=True))
    settings |= {"COMPOSE_PROJECT_NAME": f"replicamq-test-{os.getpid()}", "PREBUILT": "1"}
    settings["REPLICAMQ_BIN"] = str(binary())
    cluster = Ensemble(Path(__file__).resolve().parents[2] / "deploy/docker/compose", settings)
    try:
        cluster.compose("image")
        cluster.compose("up")
        yield cluster
    finally:
        cluster.compose("down", check=False)


@pytest.mark.long
def test_the_master_and_the_zookeeper_leader_may_die_together(ensemble):
    leader = until("the ensemble is complete", ensemble.leader)

    def kill(master):
        docker("kill", ensemble.container(leader), ensemble.container(master))

    master = send_through(ensemble, "ensemble", kill)
    receive_all(ensemble)
    ensemble.compose("start", leader, master)
    ensemble.until("the killed broker is back", caught_up)
    until("the killed server is back", ensemble.leader)
