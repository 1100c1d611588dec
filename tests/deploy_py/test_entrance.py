"""`make` lists few targets, and the targets and paths that a release offered still exist."""

import os
import re
import subprocess

from released.support import HERE
from support import ROOT, makefiles

MAIN_TARGETS_MAX = 15


def listed(*arguments: str) -> list[str]:
    """The targets that this call of make prints with a description."""
    environment = os.environ | {"MAKEFLAGS": ""}
    output = subprocess.check_output(["make", *arguments], cwd=ROOT, env=environment, text=True)
    targets = re.findall(r"^  (\S+) +\S", output, re.MULTILINE)
    assert len(targets) == len(re.findall(r"^  ", output, re.MULTILINE)), output
    return targets


def recorded(name: str) -> set[str]:
    return {line for line in (HERE / name).read_text().splitlines() if not line.startswith("#")}


def test_make_lists_at_most_fifteen_targets() -> None:
    targets = listed()
    assert len(targets) <= MAIN_TARGETS_MAX
    assert {"demo", "test", "test-long", "help-all"} <= set(targets)


def test_help_and_help_all_list_every_target_once() -> None:
    phony = " ".join(re.findall(r"^\.PHONY: (.+)", makefiles(), re.MULTILINE)).split()
    described = re.findall(r"^([\w-]+):.*## ", makefiles(), re.MULTILINE)
    assert sorted(listed("help") + listed("help-all")) == sorted({*phony, *described})


def test_every_released_target_exists() -> None:
    assert recorded("make-targets.txt") - {*listed("help"), *listed("help-all")} == set()


def test_every_released_path_exists() -> None:
    assert {path for path in recorded("deploy-paths.txt") if not (ROOT / path).exists()} == set()
