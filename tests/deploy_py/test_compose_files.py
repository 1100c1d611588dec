"""The Compose files, and the calls that a rolling upgrade makes. Neither needs Docker."""

import shutil
import subprocess

import pytest
import yaml

from conftest import ROOT, tracked
from support.failover.hosts import script

# The second broker is master. The file `unsafe` makes `can-stop` fail on the first.
# The file `volumes` lists the projects that have data.
DOCKER = """#!/bin/sh
echo "$*" | sed 's/.*[.]yml //' >>{folder}/calls
case "$*" in
    "volume ls"*) cat {folder}/volumes 2>/dev/null || true ;;
    *" config") printf '  REPLICAMQ_CLIENT_LOGIN: null\\n  ACTIVEMQ_CONNECTION_USER: ""\\n'
        sed 's/^/  /; s/=/: /' {folder}/.env ;;
    *"status --json"*) echo '"role":"master" "role":"replica" "role":"replica"' ;;
    *"broker-2 replicamq check master"*) ;;
    *"check master"*) exit 1 ;;
    *"broker-1 replicamq check can-stop"*) [ ! -e {folder}/unsafe ] ;;
esac
"""


@pytest.mark.parametrize("name", tracked("deploy/docker/*docker-compose*.yml"))
def test_each_image_is_built_once_and_each_log_is_bounded(name):
    services = [
        service for service in yaml.safe_load((ROOT / name).read_text())["services"].values() if "image" in service
    ]
    built = [service["image"] for service in services if "build" in service]
    assert len(built) == len(set(built))
    assert services and all("max-size" in service["logging"]["options"] for service in services)


@pytest.fixture
def compose(tmp_path, environment):
    shutil.copy(ROOT / "deploy/docker/compose", tmp_path)
    script(tmp_path / "docker", DOCKER.format(folder=tmp_path))
    variables = environment | {"PATH": f"{tmp_path}:/usr/bin:/bin"}
    return lambda *words: subprocess.run([tmp_path / "compose", *words], env=variables, capture_output=True, text=True)


def test_a_new_cluster_gets_a_user_and_a_zookeeper_password_once(tmp_path, compose):
    (tmp_path / "volumes").write_text("replicamq-postgres\nanother\n")
    assert "Clients log in" in compose("up").stdout
    first = (tmp_path / ".env").read_text()
    variables = dict(line.split("=") for line in first.splitlines())
    assert variables["ACTIVEMQ_CONNECTION_USER"] == "app"
    assert len(variables["ACTIVEMQ_CONNECTION_PASSWORD"]) == len(variables["REPLICAMQ_ZK_PASSWORD"]) == 64
    assert compose("up").returncode == 0 and (tmp_path / ".env").read_text() == first
    passed_on = yaml.safe_load((ROOT / "deploy/docker/docker-compose.yml").read_text())["x-environment"]
    assert variables.keys() - passed_on.keys() == {"COMPOSE_PROJECT_NAME"}


@pytest.mark.parametrize("project", ["replicamq", "replicamq-ensemble"])
def test_an_existing_open_cluster_is_not_changed_without_a_choice(tmp_path, compose, project):
    (tmp_path / "volumes").write_text(f"{project}\n")
    for command in ("up", "upgrade"):
        done = compose(command)
        assert done.returncode == 1 and "REPLICAMQ_CLIENT_LOGIN=false" in done.stderr
    assert "up -d" not in (tmp_path / "calls").read_text()
    with (tmp_path / ".env").open("a") as file:
        file.write("REPLICAMQ_CLIENT_LOGIN=false\n")
    assert compose("up").returncode == 0
    assert "PASSWORD" not in (tmp_path / ".env").read_text()


@pytest.mark.parametrize(("is_safe", "replaced"), [(True, [3, 1, 2]), (False, [3])])
def test_an_upgrade_replaces_one_broker_at_a_time_and_the_master_last(tmp_path, compose, is_safe, replaced):
    (tmp_path / ".env").write_text("REPLICAMQ_CLIENT_LOGIN=false\n")
    if not is_safe:
        (tmp_path / "unsafe").touch()
    assert (compose("upgrade").returncode == 0) == is_safe
    calls = [
        call for call in (tmp_path / "calls").read_text().splitlines() if "--wait" in call or call.startswith("up")
    ]
    expected = [
        step
        for number in replaced
        for step in (
            f"exec -T broker-{number} replicamq check can-stop --wait 10m --node 127.0.0.1:8161",
            f"up -d --no-build --no-deps broker-{number}",
            f"exec -T broker-{number} replicamq check ready --wait 10m --node 127.0.0.1:8161",
        )
    ]
    assert calls[: None if is_safe else -1] == expected


def test_a_release_waits_for_the_container_tests():
    jobs = yaml.safe_load((ROOT / ".github/workflows/build.yml").read_text())["jobs"]
    [release] = [job for job in jobs.values() if "make release" in str(job["steps"])]
    assert "test-containers" in str(jobs[release["needs"]]["steps"]) and "container" not in jobs[release["needs"]]
