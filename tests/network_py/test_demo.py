"""`make demo-network`, and with --long the same two groups in containers."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from cluster_handle import binary, clean_environment, free_ports
from stomp_failover import Producer
from stomp_receiver import Receiver
from support.services.containers import docker, require_docker

DEPLOY = Path(__file__).resolve().parents[2] / "deploy"
SECONDS_MAX = 600
COUNT = 600


def run(*command, **variables):
    environment = clean_environment() | {"REPLICAMQ_BIN": str(binary())} | variables
    done = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=SECONDS_MAX)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


@pytest.mark.long
def test_the_demo_kills_both_masters_finds_every_message_and_cleans_up(tmp_path):
    printed = run(sys.executable, DEPLOY / "demo-network", "--count", str(COUNT), tmp_path / "groups")
    assert printed.count("SIGKILL") == 2
    assert ["received", str(COUNT)] in [line.split() for line in printed.splitlines()]
    assert not (tmp_path / "groups").exists()


@pytest.mark.long
def test_the_groups_in_containers_forward_across_failovers():
    require_docker()
    names = [
        f"{group}_{kind}_PORT_{n}"
        for group in ("EAST", "WEST")
        for kind in ("STOMP", "OPENWIRE", "ADMIN")
        for n in "123"
    ]
    ports = dict(zip(names, map(str, free_ports(len(names))), strict=True))

    def compose(*arguments):
        project = f"replicamq-test-{os.getpid()}"
        return run(
            DEPLOY / "docker/compose", "network", *arguments, COMPOSE_PROJECT_NAME=project, PREBUILT="1", **ports
        )

    def uri(group):
        return "failover:({})".format(",".join(f"tcp://127.0.0.1:{ports[f'{group}_STOMP_PORT_{n}']}" for n in "123"))

    try:
        compose("image")
        compose("up")
        masters = [json.loads(line)["master"] for line in compose("status", "--json").splitlines()]
        kills = dict(zip((COUNT // 3, COUNT * 2 // 3), masters, strict=True))
        producer, receiver = Producer(uri("EAST"), "/queue/orders"), Receiver(uri("WEST"), "/queue/orders")
        for number in range(COUNT):
            producer.send(f"id-{number}", str(number).encode())
            if number in kills:
                receiver.take(len(producer.acknowledged) // 2, SECONDS_MAX / 10)
                docker("kill", compose("ps", "-q", kills[number]).strip())
        producer.flush()
        producer.close()
        receiver.take(COUNT, SECONDS_MAX / 10)
        receiver.close()
        assert [int(body) for body in receiver.bodies] == list(range(COUNT))
    finally:
        compose("down")
