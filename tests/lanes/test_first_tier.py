"""Pytest's option --first-tier, with a small project and its own list."""

import re
import subprocess
import sys

import pytest

from support import ROOT

SAMPLE = """
import pytest

def test_a(): pass

def test_a_too(): pass

@pytest.mark.parametrize("case", [1, 2])
def test_b(case): pass

@pytest.mark.long
def test_slow(): pass
"""
PLUGIN = """
from pathlib import Path
from support import first_tier
first_tier.LIST = Path("list.txt")
"""


@pytest.fixture
def collect(tmp_path):
    (tmp_path / "suite").mkdir()
    (tmp_path / "suite/test_sample.py").write_text(SAMPLE)
    (tmp_path / "own_list.py").write_text(PLUGIN)

    def run(selection, *entries):
        (tmp_path / "list.txt").write_text("# A comment\n\nother/test_other.py\n" + "\n".join(entries))
        command = [sys.executable, "-m", "pytest", "-c", ROOT / "tests/pytest.ini", "--rootdir=.", "-p", "own_list"]
        command += ["--collect-only", "-q", f"--first-tier={selection}", "suite"]
        return subprocess.run(command, cwd=tmp_path, capture_output=True, text=True)

    return run


def names(done):
    assert done.returncode == 0, done.stdout + done.stderr
    return re.findall(r"::(\S+)", done.stdout)


def test_the_two_selections_divide_the_tests_that_are_not_long(collect):
    entries = "suite/test_sample.py::test_a", "suite/test_sample.py::test_b[2]"
    assert names(collect("only", *entries)) == ["test_a", "test_b[2]"]
    assert names(collect("omit", *entries)) == ["test_a_too", "test_b[1]"]


def test_the_first_tier_imports_only_listed_modules(collect, tmp_path):
    (tmp_path / "suite/test_unlisted.py").write_text("import not_installed")
    assert names(collect("only", "suite/test_sample.py")) == ["test_a", "test_a_too", "test_b[1]", "test_b[2]"]


@pytest.mark.parametrize("entry", ["test_sample.py::test_c", "test_sample.py::test_slow", "test_absent.py"])
def test_an_entry_that_matches_nothing_fails(collect, entry):
    done = collect("only", "suite/test_sample.py::test_b", f"suite/{entry}")
    assert done.returncode == pytest.ExitCode.USAGE_ERROR and entry in done.stderr
