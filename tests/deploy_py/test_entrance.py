"""`make` lists few targets, and `make help-all` the others."""

import os
import re
import subprocess

from support import ROOT, make_targets

MAIN_TARGETS_MAX = 15
FOLDER_SUITES = "test-NAME[-long]"


def listed(*arguments: str) -> list[str]:
    """The targets that this call of make prints with a description."""
    environment = os.environ | {"MAKEFLAGS": ""}
    output = subprocess.check_output(["make", *arguments], cwd=ROOT, env=environment, text=True)
    targets = re.findall(r"^  (\S+) +\S", output, re.MULTILINE)
    assert len(targets) == len(re.findall(r"^  ", output, re.MULTILINE)), output
    return targets


def test_make_lists_at_most_fifteen_targets() -> None:
    targets = listed()
    assert len(targets) <= MAIN_TARGETS_MAX
    assert {"demo", "test", "test-long", "help-all"} <= set(targets)


def test_help_and_help_all_list_every_target_once() -> None:
    descriptions = subprocess.check_output(["make", "help-all"], cwd=ROOT, text=True)
    names = re.split(", | or ", re.search(rf"{re.escape(FOLDER_SUITES)} .*: (.*)", descriptions)[1])
    suites = [f"test-{name}{suffix}" for name in names for suffix in ("", "-long")]
    assert sorted(listed("help") + listed("help-all") + suites) == sorted({*make_targets(), FOLDER_SUITES})
