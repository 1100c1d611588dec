#!/usr/bin/env python3
"""Records the data directories of a primary and its standby site.

    REPLICAMQ_BIN=BINARY tests/released/record_sites.py tests/released/VERSION/sites.tar.gz

tests/site_py/test_export.py opens the result with the current binary. The sites have switched over twice. The queue
`orders` has two messages at both sites, and a third only at the primary, `east`.
"""

import argparse
import shutil
import sys
import tempfile
from pathlib import Path

TESTS = Path(__file__).resolve().parents[1]
sys.path[:0] = [str(TESTS), str(TESTS.parent / "deploy"), str(TESTS.parent / "deploy/python")]

from released.record import pack, use_neutral_host_name  # noqa: E402
from support.sites.pair import Pair  # noqa: E402


def record(pair: Pair) -> None:
    pair.start()
    for site in pair.sites:
        site.send("/queue/orders", [f"from {site.name}".encode()])
        pair.switchover()
        pair.sync()
    pair.west.stop()
    pair.east.send("/queue/orders", [b"unreplicated"])
    pair.east.stop()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("file", type=Path, help="the archive to write")
    target = parser.parse_args().file
    use_neutral_host_name()
    with tempfile.TemporaryDirectory() as scratch, Pair(Path(scratch)) as pair:
        record(pair)
        fixture = Path(scratch) / "fixture"
        for site in pair.sites:
            ignored = shutil.ignore_patterns("LOCK", "RESERVE")
            shutil.copytree(site.nodes[0].directory, fixture / site.name, ignore=ignored)
        target.write_bytes(pack(fixture))
    print(f"Wrote {target}")


if __name__ == "__main__":
    main()
