#!/usr/bin/env python3
"""Records the data directories of two bridged brokers, as written by a released binary.

    REPLICAMQ_BIN=BINARY tests/released/record_network.py tests/released/VERSION

The result is VERSION/network.tar.gz, which tests/network_py/test_released.py opens with the current binary. Broker `a`
has three transfers for `b`, of which `b` has accepted two, and it collects a topic for a durable subscription of `b`.
"""

import argparse
import shutil
import sys
import tempfile
from pathlib import Path

TESTS = Path(__file__).resolve().parents[1]
sys.path[:0] = [str(TESTS), str(TESTS.parent / "deploy"), str(TESTS.parent / "deploy/python")]

from released.record import pack, use_neutral_host_name  # noqa: E402
from support.brokers.nodes import until  # noqa: E402
from support.networks.network import Network  # noqa: E402
from support.networks.traffic import Durable  # noqa: E402


def record(network: Network, into: Path) -> None:
    source, target = network.brokers("ab")
    link = network.link(target)
    source.dial(link, statically_included_destinations=["queue://orders"])
    network.start()
    Durable(target, "/topic/prices.>")
    source.counts(target, durables=1)
    link.freeze(outbound=False)
    source.send("/queue/orders", [b"accepted 1", b"accepted 2"])
    until("the target has the first messages", lambda: target.depth("orders") == 2)
    link.freeze()
    source.send("/queue/orders", [b"assigned"])
    source.counts(target, unconfirmed=3)
    link.cut()
    source.bridged(target, 0)
    source.send("/topic/prices.tea", [b"collected"])
    for broker in (source, target):
        broker.close_clients()
        broker.stop()
        shutil.copytree(broker.node.folder / "data", into / broker.name, ignore=shutil.ignore_patterns("LOCK"))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("folder", type=Path, help="where to write network.tar.gz")
    target = parser.parse_args().folder / "network.tar.gz"
    use_neutral_host_name()
    with tempfile.TemporaryDirectory() as scratch, Network(Path(scratch)) as network:
        record(network, Path(scratch) / "stores")
        target.write_bytes(pack(Path(scratch) / "stores"))
    print(f"Wrote {target}")


if __name__ == "__main__":
    main()
