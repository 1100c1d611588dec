"""Runs HAProxy on loopback."""

import secrets
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from support.lacking import not_tested


def loopback_hosts(count: int) -> list[str]:
    """Addresses for one test's servers, on which it can use fixed ports. Clients connect to them from 127.0.0.1."""
    network = f"127.{100 + secrets.randbelow(100)}.{secrets.randbelow(256)}"
    return [f"{network}.{number + 1}" for number in range(count)]


@contextmanager
def haproxy(folder: Path, configuration: str) -> Iterator[Path]:
    """Returns the path of its log, without waiting until it listens."""
    program = shutil.which("haproxy") or shutil.which("/usr/sbin/haproxy")
    if not program:
        not_tested("no HAProxy: run `make deps DEPS=tests`")
    file, log = folder / "haproxy.cfg", folder / "node-haproxy.log"
    file.write_text(configuration)
    with log.open("wb") as output:
        process = subprocess.Popen([str(program), "-f", str(file)], stdout=output, stderr=output)
    try:
        yield log
    finally:
        process.terminate()
        process.wait()
