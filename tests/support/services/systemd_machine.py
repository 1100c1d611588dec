"""The emulated guest, with its real systemd, as a machine that has the .deb."""

import json
import os
import shlex
import subprocess
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from cluster_handle import binary, until
from support import ROOT
from support.guest import FILES, WAIT_SECONDS, Guest

DRILL = ["replicamq", "drill", "kill-master", "--rounds", "2", "--target", "systemd", "--timeout", "3m"]
INSTALL = f"dpkg --force-unsafe-io -i {FILES}/replicamq.deb"


def build_deb(folder: Path, program: Path | None = None, checkout: Path = ROOT) -> Path:
    variables = os.environ | {"DPKG_DEB_COMPRESSOR_TYPE": "none"}
    subprocess.run([checkout / "deploy/package/build", program or binary(), folder], env=variables, check=True)
    return next(folder.glob("*.deb"))


class Machine:
    def __init__(self, guest: Guest) -> None:
        self.guest = guest

    def run(self, *command: object) -> str:
        return self.guest.run(shlex.join(map(str, command)))

    def shell(self, script: str) -> str:
        return self.guest.run(script).strip()

    def refusal(self, command: str) -> str:
        """The output of a command that must fail."""
        status, output = self.guest.attempt(command)
        assert status != 0, f"{command}\n{output}"
        return output

    def write(self, path: str, text: str) -> None:
        self.shell(f"printf %s {shlex.quote(text)} | install -D -m 0644 /dev/stdin {path}")

    def show(self, node: str, name: str) -> str:
        return self.run("systemctl", "show", "--value", "-p", name, f"replicamq@{node}").strip()

    def status(self) -> dict[str, Any]:
        """Empty if no node answers."""
        for number in (1, 2, 3):
            options = f"--config=/etc/replicamq/broker-{number}.toml --security-token-file=/etc/replicamq/token"
            failed, answer = self.guest.attempt(f"replicamq status --json {options} 2>/dev/null")
            if not failed:
                return dict(json.loads(answer))
        return {}

    def until(self, what: str, condition: Callable[[dict[str, Any]], object]) -> dict[str, Any]:
        def matching() -> dict[str, Any]:
            status = self.status()
            return status if status and condition(status) else {}

        try:
            return dict(until(what, matching, WAIT_SECONDS, pause=1))
        except AssertionError as error:
            error.add_note(self.run("journalctl", "--no-pager", "-n", "40"))
            raise


@contextmanager
def booted(folder: Path, files: Mapping[str, Path]) -> Iterator[Machine]:
    with Guest(folder, files, mebibytes=8192) as guest:
        yield Machine(guest)
