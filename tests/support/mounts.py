"""Bind mounts, which stand for a disk or a network file system that comes and goes."""

import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from support.lacking import not_tested


@contextmanager
def mounted(source: Path, point: Path) -> Iterator[None]:
    """The unmount succeeds although a broker has files open."""
    if subprocess.run(["mount", "--bind", source, point], capture_output=True).returncode != 0:
        not_tested("a file system cannot be mounted")
    try:
        yield
    finally:
        subprocess.run(["umount", "--lazy", point], check=True)
