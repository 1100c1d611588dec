"""The harness that the Python suites share. See tests/README.md."""

import os
import re
import subprocess
from functools import cache
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]


@cache
def make_targets() -> frozenset[str]:
    """The phony targets in make's database. A dry run executes recipes that call make, so it gets no real shell."""
    command = ["make", "--print-data-base", "--dry-run", "SHELL=/bin/true", "help"]
    database = subprocess.check_output(command, cwd=ROOT, env=os.environ | {"MAKEFLAGS": ""}, text=True)
    return frozenset(" ".join(re.findall(r"^\.PHONY: (.+)", database, re.MULTILINE)).split())
