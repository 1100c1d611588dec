"""Scripts parse, are executable, and say what they are for."""

import ast
import os
import subprocess
import sys

import pytest

from conftest import ROOT, tracked


def first_line(name):
    with open(ROOT / name, "rb") as file:
        return file.readline()


SCRIPTS = [name for name in tracked("deploy", ".ci", "tests") if first_line(name).startswith(b"#!")]
BASH = [name for name in SCRIPTS if b"bash" in first_line(name)]
PYTHON = sorted({name for name in SCRIPTS if b"python" in first_line(name)} | set(tracked("*.py")))


@pytest.mark.parametrize("name", SCRIPTS)
def test_a_script_is_executable(name):
    assert os.access(ROOT / name, os.X_OK)


@pytest.mark.parametrize("name", BASH)
def test_bash_parses_and_stops_at_errors(name):
    subprocess.run(["bash", "-n", ROOT / name], check=True)
    assert "\nset -euo pipefail\n" in (ROOT / name).read_text()


@pytest.mark.parametrize("name", PYTHON)
def test_python_parses_and_says_what_it_is(name):
    assert ast.get_docstring(ast.parse((ROOT / name).read_text())), "no docstring"


def test_a_second_deps_changes_nothing():
    done = subprocess.run(["deploy/deps", "python"], cwd=ROOT, capture_output=True, text=True, check=True)
    assert "all there" in done.stdout


@pytest.mark.parametrize("name", ["tests/benchmarks/figures", "tests/jms/run"])
def test_a_script_finds_its_modules_from_any_directory(name, tmp_path):
    done = subprocess.run([sys.executable, ROOT / name, "--help"], cwd=tmp_path, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr


@pytest.mark.parametrize("name", ["database", "demo", "demo-network", "demo-standby", "local-cluster"])
def test_a_command_finds_deploy_python_from_any_directory(name, tmp_path):
    command = [sys.executable, "-E", "-B", ROOT / "deploy" / name, "--help"]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
