"""Runs commands that leave brokers in the background, and kills those brokers afterward."""

import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from cluster_handle import binary, clean_environment
from support.brokers.nodes import WAIT_SECONDS


class Shell:
    """A user whose home and working directory is `home`."""

    def __init__(self, home: Path) -> None:
        self.home = home
        self.state = home / ".local/state/replicamq"
        variables = {name: value for name, value in clean_environment().items() if not name.startswith("XDG_")}
        self.environment = variables | {"HOME": str(home)}

    def spawn(self, *arguments: object) -> subprocess.Popen[str]:
        return subprocess.Popen(
            [str(binary()), *map(str, arguments)],
            cwd=self.home,
            env=self.environment,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )

    def run(self, *arguments: object, status: int = 0) -> str:
        """Both outputs. This times out if a background process keeps them open."""
        process = self.spawn(*arguments)
        output, _ = process.communicate(timeout=2 * WAIT_SECONDS)
        assert process.returncode == status, output
        return output


@contextmanager
def shell_in(home: Path) -> Iterator[Shell]:
    shell = Shell(home)
    try:
        yield shell
    finally:
        for path in list(home.rglob("*.pid")):
            shell.spawn("stop", "--pid-file", path, "--timeout", "1ms", "--force").communicate()
