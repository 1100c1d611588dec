"""The Compose files with a master and a standby. They use project names and ports of their own."""

import json
import os
import re
import subprocess
import time

import pytest

from cluster_handle import free_ports, has_standbys
from support.services.containers import docker, require_docker
from test_compose import PORTS, SECONDS_MAX, Containers

STORES = ("shared", "postgres", "mysql")


class StoreContainers(Containers):
    def __init__(self, root, environment, store):
        ports = {name: str(port) for name, port in zip(PORTS, free_ports(len(PORTS)), strict=True)}
        project = {"COMPOSE_PROJECT_NAME": f"replicamq-test-{store}-{os.getpid()}", "PREBUILT": "1"}
        super().__init__(root / "deploy/docker/compose", environment | ports | project)
        self.store = store
        self.file = root / f"deploy/docker/{store}/docker-compose.yml"

    def compose(self, *arguments, check=True):
        return super().compose(self.store, *arguments, check=check)

    def ready(self):
        return self.until("a master and a standby", lambda status: has_standbys(status, 2))

    def replicamq(self, *arguments):
        command = [self.environment["REPLICAMQ_BIN"], *map(str, arguments)]
        done = subprocess.run(command, env=self.environment, capture_output=True, text=True, timeout=SECONDS_MAX)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    def uri(self):
        return "failover:(tcp://127.0.0.1:{STOMP_PORT_1},tcp://127.0.0.1:{STOMP_PORT_2})".format(**self.environment)


@pytest.fixture(scope="module", params=STORES)
def containers(request, root, environment):
    require_docker()
    containers = StoreContainers(root, environment, request.param)
    try:
        containers.compose("image")
        containers.compose("up")
        yield containers
    finally:
        containers.compose("down", check=False)


@pytest.mark.parametrize("store", STORES)
def test_the_variables_are_a_valid_configuration(root, replicamq, store):
    text = (root / f"deploy/docker/{store}/docker-compose.yml").read_text()
    text = re.sub(r"\$\{\w+:-(\d+)\}", r"\1", text)
    variables = dict(re.findall(r'(?m)^ +(REPLICAMQ_\w+): "?(.*?)"?$', re.sub(r"\$\{.*\}", "x" * 32, text)))
    variables["REPLICAMQ_CLIENT_LOGIN"] = "false"
    done = replicamq("serve", "--check-config", **variables)
    assert done.returncode == 0, done.stderr
    assert re.search(rf"(?m)^store\W+{'shared' if store == 'shared' else 'sql'}\b", done.stdout), done.stdout


@pytest.mark.long
def test_every_container_becomes_healthy(containers):
    deadline = time.monotonic() + SECONDS_MAX
    for container in containers.compose("ps", "-q").stdout.split():
        while docker("inspect", "-f", "{{.State.Health.Status}}", container).strip() != "healthy":
            assert time.monotonic() < deadline, docker("inspect", "-f", "{{.Name}} {{json .State.Health}}", container)
            time.sleep(0.2)


@pytest.mark.long
@pytest.mark.parametrize("signal", ["kill", "terminate"])
def test_the_drill_finds_the_brokers_and_loses_nothing(containers, signal):
    target = ["--target", "compose", "--compose-file", containers.file]
    output = containers.replicamq("drill", "kill-master", *target, "--signal", signal, "--rounds", 2, "--json")
    *rounds, _ = map(json.loads, output.splitlines())
    assert sorted(one["old_master"] for one in rounds) == ["broker-1", "broker-2"]


@pytest.mark.long
def test_messages_outlive_the_containers(containers):
    containers.replicamq("send", "--broker", containers.uri(), "/queue/kept", "in the volume")
    containers.compose("rm", "--stop", "--force", "-v")
    containers.compose("up")
    containers.ready()
    assert containers.replicamq("browse", "--broker", containers.uri(), "/queue/kept") == "in the volume\n"
