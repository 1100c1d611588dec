"""Moves a thread into one of the node's networks."""

import ctypes
import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from support.kubernetes.programs import run

CLONE_FS = 0x200
CLONE_NEWNS = 0x20000
CLONE_NEWNET = 0x40000000
LIBC = ctypes.CDLL(None, use_errno=True)


def require(result: int) -> None:
    if result != 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))


@contextmanager
def joined(network: Path, resolver: Path) -> Iterator[None]:
    """Enters the namespace `network`, with `resolver` as /etc/resolv.conf in a private copy of the mounts.

    Threads and processes that start in the block stay there after it.
    """
    own = Path("/proc/thread-self/ns")
    with network.open() as target, (own / "net").open() as own_network, (own / "mnt").open() as own_mounts:
        require(LIBC.unshare(CLONE_NEWNS))
        try:
            run("mount", "--make-rprivate", "/")
            run("mount", "--bind", resolver, "/etc/resolv.conf")
            require(LIBC.setns(target.fileno(), CLONE_NEWNET))
            yield
        finally:
            require(LIBC.setns(own_network.fileno(), CLONE_NEWNET))
            # Changing the mounts resets the working directory, and fails while another thread shares it.
            directory = Path.cwd()
            require(LIBC.unshare(CLONE_FS))
            require(LIBC.setns(own_mounts.fileno(), CLONE_NEWNS))
            os.chdir(directory)
