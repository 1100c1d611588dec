"""The three tiers together run every test."""

import os
import re
import shlex
import subprocess

import pytest

from plans import ci_plan, every_suite, first_plan, long_plan
from support import ROOT, make_targets

PYTEST_FOLDERS = {path.parent.name for path in ROOT.glob("tests/*/test_*.py")} - {"released"}
ONLY_LONG = {"install_py", "kubernetes_py"}


def dry_run(*arguments):
    """The commands of make. A dry run executes recipes that call make, so it gets no real shell."""
    environment = {key: os.environ[key] for key in ("PATH", "HOME")}
    command = ["make", "--dry-run", "SHELL=/bin/true", *arguments]
    return subprocess.check_output(command, cwd=ROOT, env=environment, text=True)


def commands(plan):
    return "".join(dry_run(*shlex.split(suite.command.partition("make ")[2])) for suite in plan)


@pytest.fixture(scope="module")
def ci():
    return commands(ci_plan([]))


@pytest.fixture(scope="module")
def long_tier():
    return commands(long_plan(1))


def test_every_long_target_is_a_suite_and_every_suite_has_a_target():
    targets = make_targets()
    used = {re.search(r"make (?:--\S+ )*(\S+)", suite.command)[1] for suite in every_suite([])}
    assert {name for name in targets if re.fullmatch("test-.+-long", name)} <= used <= targets


@pytest.mark.parametrize("folder", sorted(PYTEST_FOLDERS - ONLY_LONG))
def test_ci_runs_every_folder(ci, folder):
    options = re.findall(rf"-m pytest(.*) tests/{folder}(?: |$)", ci, re.MULTILINE)
    markers = {tuple(re.findall("-m '(.*)'", each)) for each in options}
    assert markers in ({()}, {("timing",), ("not timing",)})


@pytest.mark.parametrize("folder", sorted(PYTEST_FOLDERS))
def test_a_long_suite_runs_all_of_every_folder(long_tier, folder):
    assert re.search(rf"-m pytest +tests/{folder} --long(?! -[mk] )", long_tier)


def test_the_java_suites_run_in_ci_and_with_their_long_tests(ci, long_tier):
    assert "tests/jms/run --against replicamq --first-tier=omit" in ci
    assert "tests/jms/run --against replicamq --long" in long_tier
    assert "tests/jca/run --against replicamq" in ci


def test_only_ci_omits_the_tests_of_the_first_tier(ci):
    assert all(
        "--first-tier=omit" in line for line in ci.splitlines() if re.search(r"pytest .*tests/\w+_py( |$)", line)
    )
    assert not any("FIRST_TIER" in suite.command for suite in every_suite([]))


def test_every_rust_profile_is_a_suite_and_the_long_ones_say_so():
    profiles = set(re.findall(r"^\[profile\.([a-z-]+)\]", (ROOT / "tests/nextest.toml").read_text(), re.MULTILINE))
    assert {f"rust-{name}" for name in profiles - {"default"}} <= {suite.name for suite in every_suite([])}
    assert all("LONG=1" in suite.command for suite in long_plan(1) if suite.name.startswith("rust-"))


@pytest.mark.parametrize(
    ("variable", "tools"),
    [
        ("LANES=1", "first-tier-tools"),
        (f"SUITES={' '.join(suite.name for suite in first_plan([]))}", "first-tier-tools"),
        ("SUITES=rust-unit test-xml", "test-tools"),
        ("ALSO=lint-quick", "test-tools"),
    ],
)
def test_make_test_installs_what_its_suites_need(variable, tools):
    assert f"timed-{tools}" in dry_run("test", variable)
