"""The locations of the chart and of the programs that deploy/deps installs, and a way to run them."""

import os
import shlex
import subprocess
from pathlib import Path

HERE = Path(__file__).resolve().parent
DEPLOY = HERE.parents[2] / "deploy"
CHART = DEPLOY / "helm/replicamq"
CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "replicamq"
HELM = CACHE / "helm/bin/helm"
KUBERNETES = CACHE / "kubernetes"
KUBECTL = KUBERNETES / "bin/kubectl"


class CommandError(Exception):
    def __init__(self, result: subprocess.CompletedProcess[str]) -> None:
        super().__init__(f"{shlex.join(result.args)} exited with {result.returncode}:\n{result.stdout}{result.stderr}")
        self.stdout, self.stderr = result.stdout, result.stderr


def run(*command: object, stdin: str = "", check: bool = True) -> str:
    """Returns the command's standard output."""
    result = subprocess.run(list(map(str, command)), input=stdin, capture_output=True, text=True, errors="replace")
    if check and result.returncode != 0:
        raise CommandError(result)
    return result.stdout
