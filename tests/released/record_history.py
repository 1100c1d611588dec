#!/usr/bin/env python3
"""Records a shared directory with history, its backup and its export, as written by a released binary.

    REPLICAMQ_BIN=BINARY tests/released/record_history.py tests/released/VERSION

The result is VERSION/history.tar.gz, which tests/admin_py/test_released.py opens with the current binary. Two separate
purges removed `first` and `second` from the queue `orders`, and an operator moved `waiting` there from `inbox`.
"""

import argparse
import shutil
import sys
import tempfile
from pathlib import Path

TESTS = Path(__file__).resolve().parents[1]
sys.path[:0] = [str(TESTS), str(TESTS.parent / "deploy"), str(TESTS.parent / "deploy/python")]

from released.record import pack, use_neutral_host_name  # noqa: E402
from support.brokers.nodes import Standalone  # noqa: E402

DEFINITIONS = '[[policy]]\nqueue = ">"\nhistory = "36500d"\n'


def record(scratch: Path, fixture: Path) -> None:
    def run(*arguments: object) -> None:
        done = node.command(*arguments)
        assert done.returncode == 0, done.stderr

    (scratch / "definitions.toml").write_text(DEFINITIONS)
    keys = f'store = "shared"\nshared_directory = "{scratch / "shared"}"\nlog_segment_bytes = "1MiB"'
    with Standalone(scratch / "node", keys) as node:
        run("definitions", "apply", scratch / "definitions.toml")
        for body in ("first", "second"):
            run("queue", "send", "orders", body, "--correlation-id", body)
            run("queue", "purge", "orders")
        run("queue", "send", "inbox", "waiting", "--correlation-id", "waiting")
        run("queue", "move", "inbox", "orders")
        run("backup", fixture / "backup")
        run("export", "--output", fixture / "export.rmq")
    shutil.copytree(scratch / "shared", fixture / "shared", ignore=shutil.ignore_patterns("LOCK", "RESERVE"))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("folder", type=Path, help="where to write history.tar.gz")
    target = parser.parse_args().folder / "history.tar.gz"
    use_neutral_host_name()
    with tempfile.TemporaryDirectory() as scratch:
        fixture = Path(scratch) / "fixture"
        record(Path(scratch), fixture)
        target.write_bytes(pack(fixture))
    print(f"Wrote {target}")


if __name__ == "__main__":
    main()
