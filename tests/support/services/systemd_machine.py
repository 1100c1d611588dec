"""A container that boots systemd and has the .deb installed."""

import json
import os
import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from cluster_handle import binary, until_answer
from support import ROOT
from support.brokers.nodes import until
from support.services.containers import BOOT, docker, require_docker

# Debian 12 has systemd 252, and Debian 13 has 257.
SUITES = ("bookworm", "trixie")
DRILL = ["replicamq", "drill", "kill-master", "--rounds", "2", "--target", "systemd"]


def build_deb(folder: Path) -> Path:
    variables = os.environ | {"DPKG_DEB_COMPRESSOR_TYPE": "none"}
    subprocess.run([ROOT / "deploy/package/build", binary(), folder], env=variables, check=True)
    return next(folder.glob("*.deb"))


class Machine:
    def __init__(self, container: str) -> None:
        self.container = container

    def run(self, *command: object, check: bool = True) -> str:
        return str(docker("exec", self.container, *command, check=check))

    def shell(self, script: str) -> str:
        return self.run("bash", "-ec", script).strip()

    def show(self, node: str, name: str) -> str:
        return self.run("systemctl", "show", "--value", "-p", name, f"replicamq@{node}").strip()

    def status(self) -> dict[str, Any]:
        """Empty if no node answers."""
        for number in (1, 2, 3):
            options = [f"--config=/etc/replicamq/broker-{number}.toml", "--security-token-file=/etc/replicamq/token"]
            if answer := self.run("replicamq", "status", "--json", *options, check=False):
                return dict(json.loads(answer))
        return {}

    def until(self, what: str, condition: Callable[[dict[str, Any]], object]) -> dict[str, Any]:
        try:
            return until_answer(what, self.status, condition)
        except AssertionError as error:
            error.add_note(self.run("journalctl", "--no-pager", "-n", "40"))
            raise


@contextmanager
def installed(folder: Path, image: str, suite: str, dockerfile: str = "Dockerfile") -> Iterator[Machine]:
    require_docker()
    context = ROOT / "tests/support/services/systemd"
    subprocess.run([ROOT / "deploy/docker/base-image", suite], check=True, capture_output=True)
    docker("build", "-q", "-t", image, f"--build-arg=SUITE={suite}", "-f", context / dockerfile, context)
    machine = Machine(docker("run", "--detach", "--rm", *BOOT, image).strip())
    try:
        state = ["systemctl", "is-system-running"]
        until("systemd has booted", lambda: machine.run(*state, check=False).strip() in ("running", "degraded"))
        # The unit's credentials are mounted through this.
        machine.run("mount", "--make-rshared", "/")
        docker("cp", build_deb(folder), f"{machine.container}:/replicamq.deb")
        machine.run("apt-get", "install", "-y", "/replicamq.deb")
        yield machine
    finally:
        docker("kill", machine.container, check=False)
