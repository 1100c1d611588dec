#!/usr/bin/env python3
"""Records the interfaces of a release. Run it in a checkout of that release.

    REPLICAMQ_BIN=BINARY tests/released/record_interfaces.py tests/released/VERSION

The results are VERSION/surface.json and VERSION/rust.txt. The tests test_released_surface.py and
test_released_rust.py in tests/deploy_py require the next release to offer all that they list.
Delete the lists of the release before.
"""

import argparse
import json
import sys
import tempfile
from pathlib import Path

TESTS = Path(__file__).resolve().parents[1]
sys.path[:0] = [str(TESTS), str(TESTS.parent / "deploy"), str(TESTS.parent / "deploy/python")]

from released.rust_items import public_items  # noqa: E402
from released.surface import surface  # noqa: E402


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("folder", type=Path, help="where to write the lists")
    folder = parser.parse_args().folder
    folder.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory() as scratch:
        (folder / "surface.json").write_text(json.dumps(surface(Path(scratch)), indent=1) + "\n")
    (folder / "rust.txt").write_text("\n".join(sorted(public_items())) + "\n")


if __name__ == "__main__":
    main()
