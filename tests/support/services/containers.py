"""Whether Docker is usable here, and the calls to it."""

import shutil
import subprocess

from support.lacking import Service, unavailable

# Built from systemd/Dockerfile.
IMAGE = "replicamq-systemd:test"
# What a systemd that sandboxes its services needs inside a container.
BOOT = ["--cap-add=SYS_ADMIN", "--security-opt=seccomp=unconfined", "--security-opt=apparmor=unconfined"]
BOOT += ["--tmpfs=/run", "--tmpfs=/run/lock", "--tmpfs=/tmp", "--env=container=docker"]
BOOT += ["--volume=/sys/fs/cgroup:/sys/fs/cgroup:rw"]


def docker(*arguments, check=True):
    done = subprocess.run(["docker", *map(str, arguments)], capture_output=True, text=True)
    assert not check or done.returncode == 0, f"docker {' '.join(map(str, arguments))}: {done.stdout}{done.stderr}"
    return done.stdout


def require_docker():
    if shutil.which("docker") is None or subprocess.run(["docker", "info"], capture_output=True).returncode != 0:
        unavailable(Service.DOCKER)
