"""Network namespaces for the calling thread and the threads and processes that it starts."""

import ctypes
import subprocess
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path

from support.lacking import not_tested

CLONE_NEWNET = 0x40000000
# The namespace's address that is not loopback.
ADDRESS = "192.0.2.1"


@contextmanager
def network_namespace(*setup: str) -> Iterator[None]:
    """Each of `setup` is the arguments of an `ip` command."""
    libc = ctypes.CDLL(None)
    with Path("/proc/thread-self/ns/net").open() as home:
        if libc.unshare(CLONE_NEWNET) != 0:
            not_tested("a network namespace cannot be created")
        try:
            for arguments in ("link set lo up", *setup):
                subprocess.run(["ip", *arguments.split()], check=True)
            yield
        finally:
            assert libc.setns(home.fileno(), CLONE_NEWNET) == 0


def multicast_namespace() -> AbstractContextManager[None]:
    """Java does not join a group on loopback, so this has a veth pair, with both ends inside."""
    return network_namespace(
        "link add near type veth peer name far",
        f"address add {ADDRESS}/24 dev near",
        "link set near up",
        "link set far up",
        "route add 224.0.0.0/4 dev near",
    )


def with_hosts(hosts: Path) -> list[str]:
    """The prefix that runs a command in a mount namespace where this file is the only source of names."""
    if subprocess.run(["unshare", "--mount", "true"]).returncode:
        not_tested("a mount namespace cannot be created")
    sources = hosts.with_name("nsswitch.conf")
    sources.write_text("hosts: files\n")
    script = 'mount --bind "$1" /etc/hosts && mount --bind "$2" /etc/nsswitch.conf && shift 2 && exec "$@"'
    return ["unshare", "--mount", "sh", "-c", script, "sh", str(hosts), str(sources)]
