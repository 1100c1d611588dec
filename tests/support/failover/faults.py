"""Slow disks, wrong clocks and silent machines."""

import os
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from unittest import mock

from support.lacking import not_tested
from support.sites.site import SiteNode


def start_with_disk_control(node: SiteNode) -> None:
    """Starts a node on which `delay_syncs` works."""
    library = node.folder.parent / "slow_sync.so"
    if not library.exists():
        subprocess.run(["cc", "-shared", "-fPIC", "-o", library, Path(__file__).with_name("slow_sync.c")], check=True)
    with mock.patch.dict(os.environ, LD_PRELOAD=str(library), SLOW_SYNC_FILE=str(node.folder / "sync-delay")):
        node.start()


def delay_syncs(node: SiteNode, milliseconds: int) -> None:
    (node.folder / "sync-delay").write_bytes(bytes(milliseconds))


def restart_with_clock(node: SiteNode, offset: str) -> None:
    """`offset` is like `+1h`."""
    library = next(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"), None)
    if not library:
        not_tested("libfaketime is missing: run make deps")
    node.stop()
    with mock.patch.dict(os.environ, LD_PRELOAD=str(library), FAKETIME=offset, FAKETIME_DONT_FAKE_MONOTONIC="1"):
        node.start()


@contextmanager
def dropped_packets(*nodes: SiteNode, other_ports: Sequence[int] = ()) -> Iterator[None]:
    """Drops all packets of the nodes' client ports. The caller must be in a `network_namespace`."""
    links = subprocess.check_output(["ip", "-brief", "link", "show", "up"], text=True).splitlines()
    assert len(links) == 1, "the firewall may only be changed in a namespace that has nothing but loopback"
    ports = [port for node in nodes for _, port in node.client_addresses()] + list(other_ports)
    with ExitStack() as stack:
        for rule in (f"INPUT -p tcp --{end} {port} -j DROP".split() for port in ports for end in ("dport", "sport")):
            subprocess.run(["iptables", "-w", "-A", *rule], check=True)
            stack.callback(subprocess.run, ["iptables", "-w", "-D", *rule], check=True)
        yield


@contextmanager
def powered_off(*nodes: SiteNode) -> Iterator[None]:
    """The nodes are silent during the block, and dead after it."""
    with dropped_packets(*nodes):
        with ExitStack() as stack:
            for node in nodes:
                stack.enter_context(node.suspended())
            yield
        for node in nodes:
            node.kill()
