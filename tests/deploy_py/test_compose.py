"""The container cluster, for real: the master killed, then cut off, under a client that is not ours.

Uses a project name and ports of its own, so that a cluster somebody runs here is not touched.
"""

import json
import os
import shutil
import subprocess
import time

import pytest
from cluster_handle import caught_up, free_ports, until_answer
from support.services.containers import docker, require_docker
from stomp_failover import Deliveries, Producer, connect, hosts

# These tests build container images.
pytestmark = pytest.mark.timeout(3600)

COUNT = 2000
SECONDS_MAX = 120
PROJECT = f"replicamq-test-{os.getpid()}"
PORTS = [f"{kind}_PORT_{number}" for kind in ("STOMP", "OPENWIRE", "AMQP", "MQTT", "ADMIN") for number in (1, 2, 3)]
QUEUE = "/queue/containers"
# The empty variable hides a user in the checkout's .env.
OPEN = {"REPLICAMQ_CLIENT_LOGIN": "false", "ACTIVEMQ_CONNECTION_USER": ""}


class Containers:
    def __init__(self, script, environment):
        self.script, self.environment = script, OPEN | environment

    def compose(self, *arguments, check=True):
        done = subprocess.run([self.script, *arguments], env=self.environment, capture_output=True, text=True)
        assert not check or done.returncode == 0, done.stdout + done.stderr
        return done

    def uri(self):
        ports = [self.environment[f"STOMP_PORT_{number}"] for number in (1, 2, 3)]
        return f"failover:({','.join(f'tcp://127.0.0.1:{port}' for port in ports)})"

    def until(self, what, condition):
        def status():
            done = self.compose("status", "--json", check=False)
            return json.loads(done.stdout) if done.returncode == 0 else None

        return until_answer(what, status, condition, SECONDS_MAX)

    def container(self, node):
        return self.compose("ps", "-q", node).stdout.strip()


@pytest.fixture(scope="module")
def containers(root, environment):
    require_docker()
    ports = {name: str(port) for name, port in zip(PORTS, free_ports(len(PORTS)))}
    settings = environment | ports | {"COMPOSE_PROJECT_NAME": PROJECT, "PREBUILT": "1"}
    cluster = Containers(root / "deploy/docker/compose", settings)
    try:
        cluster.compose("image")
        cluster.compose("up")
        yield cluster
    finally:
        cluster.compose("down", check=False)


def send_through(containers, run, hurt):
    master = containers.until("every replica caught up", caught_up)["master"]
    producer = Producer(containers.uri(), QUEUE, heartbeats=(500, 500))
    for number in range(1, COUNT + 1):
        producer.send(f"{run}-{number}", str(number).encode())
        if number == COUNT // 2:
            hurt(master)
    producer.flush()
    producer.close()
    assert len(producer.acknowledged) == COUNT
    assert producer.connections > 1, "the producer never noticed"
    return master


def receive_all(containers):
    connection, inbox = connect(hosts(containers.uri()), Deliveries, time.monotonic() + SECONDS_MAX)
    connection.subscribe(QUEUE, id="1", ack="auto")
    numbers = [int(frame.body) for frame in inbox.wait(COUNT, 20)]
    assert numbers == list(range(1, COUNT + 1))
    connection.disconnect()


def test_the_image_is_small_and_runs_as_nobody_special(containers):
    [image] = json.loads(docker("image", "inspect", "replicamq:local"))
    assert image["Config"]["User"] == "10001:10001"
    assert image["Config"]["Healthcheck"]["Test"][0] == "CMD"
    assert image["Config"]["StopSignal"] == "SIGTERM"
    # The binary is left out, because its size depends on the build profile.
    stat = ("run", "--rm", "--entrypoint=stat", "replicamq:local", "--format=%s", "/usr/local/bin/replicamq")
    assert image["Size"] - int(docker(*stat)) < 160_000_000


def test_the_containers_become_healthy(containers):
    for node in ("broker-1", "broker-2", "broker-3"):
        deadline = time.monotonic() + SECONDS_MAX
        while docker("inspect", "-f", "{{.State.Health.Status}}", containers.container(node)).strip() != "healthy":
            assert time.monotonic() < deadline, node


def test_a_new_cluster_admits_only_its_generated_user(containers, root, environment, tmp_path):
    for name in ("compose", "docker-compose.yml"):
        shutil.copy(root / "deploy/docker" / name, tmp_path)
    ports = dict(zip(PORTS, map(str, free_ports(len(PORTS)))))
    fresh = Containers(tmp_path / "compose", {})
    fresh.environment = environment | ports | {"COMPOSE_PROJECT_NAME": f"{PROJECT}-fresh"}
    (tmp_path / ".env").write_text(f"COMPOSE_PROJECT_NAME={PROJECT}-fresh\n")

    def status_of(*words):
        return subprocess.run([environment["REPLICAMQ_BIN"], *words], env=fresh.environment).returncode

    try:
        fresh.compose("up")
        assert status_of("send", QUEUE, "x", "--broker", fresh.uri()) == 1
        drill = ("drill", "kill-master", "--target", "compose", "--rounds", "1")
        assert status_of(*drill, "--compose-file", tmp_path / "docker-compose.yml") == 0
    finally:
        fresh.compose("down", check=False)


def test_a_killed_master_costs_nothing(containers):
    master = send_through(containers, "kill", lambda node: docker("kill", containers.container(node)))
    try:
        receive_all(containers)
    finally:
        containers.compose("start", master)
    containers.until("the killed node is back", caught_up)


def test_the_drill_kills_containers(containers, root):
    containers.until("every replica caught up", caught_up)
    command = [containers.environment["REPLICAMQ_BIN"], "drill", "kill-master", "--target", "compose", "--rounds", "2"]
    done = subprocess.run(command, cwd=root, env=containers.environment, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
    print(done.stdout)


def test_an_upgrade_replaces_every_broker_under_traffic(containers):
    def upgrade(_master):
        # Any change to the services' definition makes Compose replace them, as a new image does.
        containers.environment |= {f"MQTT_PORT_{number}": str(port) for number, port in enumerate(free_ports(3), start=1)}
        containers.compose("upgrade")

    before = {containers.container(f"broker-{number}") for number in (1, 2, 3)}
    send_through(containers, "upgrade", upgrade)
    receive_all(containers)
    assert not before & {containers.container(f"broker-{number}") for number in (1, 2, 3)}


def test_a_master_cut_off_from_the_others_costs_nothing(containers):
    network = f"{PROJECT}_cluster"
    cut = []

    def disconnect(node):
        cut.append(containers.container(node))
        docker("network", "disconnect", network, cut[0])

    master = send_through(containers, "cut", disconnect)
    try:
        receive_all(containers)
    finally:
        docker("network", "connect", "--alias", f"{master}.cluster", "--alias", master, network, cut[0])
    status = containers.until("the node that was cut off follows", caught_up)
    assert status["master"] != master
