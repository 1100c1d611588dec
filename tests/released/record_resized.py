#!/usr/bin/env python3
"""Records the directories of a resized cluster, as written by a released binary.

    REPLICAMQ_BIN=BINARY tests/released/record_resized.py tests/released/VERSION

The result is VERSION/resized.tar.gz, which tests/migration_py/test_resize.py opens with the current binary.
The tables of n1 and n2 list both nodes as voters. Only the log of n1 has the entry that removes n2.
The queue `kept` has 50 messages.
"""

import argparse
import shutil
import sys
import tempfile
from pathlib import Path

TESTS = Path(__file__).resolve().parents[1]
sys.path[:0] = [str(TESTS), str(TESTS.parent / "deploy"), str(TESTS.parent / "deploy/python")]

from released.record import pack, use_neutral_host_name  # noqa: E402
from support.brokers.resizable import Resizable  # noqa: E402


def record(cluster: Resizable) -> None:
    first, second = cluster.nodes["n1"], cluster.nodes["n2"]
    with first:
        first.send(50)
    cluster.join("n1")
    cluster.add("n2")
    second.stop()
    first.stop()
    cluster.join("n1", "n2")
    cluster.master(2)
    cluster.remove("n2")
    first.kill()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("folder", type=Path, help="where to write resized.tar.gz")
    target = parser.parse_args().folder / "resized.tar.gz"
    use_neutral_host_name()
    with tempfile.TemporaryDirectory() as scratch, Resizable(Path(scratch)) as cluster:
        record(cluster)
        fixture = Path(scratch) / "fixture"
        for name in ("n1", "n2"):
            ignored = shutil.ignore_patterns("LOCK", "RESERVE")
            shutil.copytree(cluster.nodes[name].folder / "data", fixture / name / "data", ignore=ignored)
        target.write_bytes(pack(fixture))
    print(f"Wrote {target}")


if __name__ == "__main__":
    main()
