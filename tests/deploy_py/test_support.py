"""The pytest plugin, the results of Java suites and the cache of Java classes."""

import os
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from xml.etree import ElementTree

import pytest

from support import ROOT
from support.java.classes import Classes
from support.java.results import Results


@pytest.fixture
def reports(tmp_path, monkeypatch):
    monkeypatch.setenv("TEST_REPORTS", str(tmp_path / "reports"))
    monkeypatch.delenv("REPLICAMQ_TEST_ALL", raising=False)
    return lambda: [ElementTree.parse(path) for path in tmp_path.glob("reports/*.xml")]


@pytest.fixture
def run_pytest(tmp_path, reports):
    def run(source, *options):
        (tmp_path / "test_sample.py").write_text(f"import pytest\n{source}\n")
        command = [sys.executable, "-m", "pytest", "-c", ROOT / "tests/pytest.ini", "--confcutdir", tmp_path]
        return subprocess.run([*command, tmp_path, *options], capture_output=True, text=True)

    return run


@pytest.mark.parametrize(
    "source",
    [
        "def test(): pytest.skip('absent')",
        "@pytest.mark.skip\ndef test(): pass",
        "@pytest.mark.xfail\ndef test(): assert False",
        "pytest.importorskip('absent')",
    ],
    ids=["call", "marker", "xfail", "module"],
)
def test_a_skip_fails_when_everything_must_be_tested(run_pytest, monkeypatch, source):
    monkeypatch.setenv("REPLICAMQ_TEST_ALL", "1")
    done = run_pytest(source)
    assert done.returncode in (pytest.ExitCode.TESTS_FAILED, pytest.ExitCode.INTERRUPTED)
    assert "REPLICAMQ_TEST_ALL is set" in done.stdout


@pytest.mark.parametrize(("status", "outcome"), [(1, "1 skipped"), (0, "1 failed")])
def test_a_container_test_is_excused_only_if_no_engine_answers(run_pytest, monkeypatch, tmp_path, status, outcome):
    (tmp_path / "docker").write_text(f"#!/bin/sh\nexit {status}\n")
    (tmp_path / "docker").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    monkeypatch.setenv("REPLICAMQ_TEST_ALL", "1")
    source = "from support.services.containers import require_docker\ndef test(): require_docker(); assert False"
    assert outcome in run_pytest(source).stdout


def test_each_run_has_a_timeout_and_its_own_report(run_pytest, reports):
    source = "@pytest.mark.long\ndef test(): pytest.skip('absent')"
    assert "timeout: 900" in run_pytest(source).stdout
    assert "timeout: 3600" in run_pytest(source, "--long").stdout
    assert sorted(len(report.findall(".//skipped")) for report in reports()) == [0, 1]


def test_a_matrix_uses_each_value_and_leaves_the_other_combinations_to_the_long_run(run_pytest, reports):
    source = """
@pytest.mark.matrix
@pytest.mark.parametrize("number", [pytest.param(0, marks=pytest.mark.long), 1, 2])
@pytest.mark.parametrize("letter", "abc")
def test(letter, number): pass"""
    run_pytest(source)
    [report] = reports()
    assert [case.get("name") for case in report.iter("testcase")] == ["test[a-1]", "test[b-2]", "test[c-1]"]
    assert "6 passed, 3 deselected" in run_pytest(source, "--long", "-m", "long").stdout


def test_a_launcher_that_hangs_is_reported_last(reports, monkeypatch, capsys):
    monkeypatch.setattr("support.java.results.STEP_SECONDS", 0.5)
    with Results("jms") as results:
        assert not results.junit(lambda _: threading.Event().wait())
        print("logs")
    assert capsys.readouterr().out.endswith("logs\nFAILED jms.JUnit: timed out after 0.5 s\n")
    assert [report.getroot().get("failures") for report in reports()] == ["1"]


def test_a_junit_skip_fails_only_when_everything_must_be_tested(reports, monkeypatch):
    def launch(option):
        report = "<testsuite><testcase name='a'><skipped>absent</skipped></testcase></testsuite>"
        Path(option.removeprefix("--reports-dir="), "TEST-junit-jupiter.xml").write_text(report)
        return True

    assert Results("jms").junit(launch)
    monkeypatch.setenv("REPLICAMQ_TEST_ALL", "1")
    assert not Results("jms").junit(launch)


@pytest.mark.long
def test_concurrent_users_compile_once_and_a_failure_leaves_no_classes(tmp_path, capfd):
    source = tmp_path / "Sample.java"
    source.write_text("class Sample {}")
    with ThreadPoolExecutor() as pool:
        (folder,) = set(pool.map(Classes.compile, [Classes([source], cache=tmp_path) for _ in range(3)]))
    assert capfd.readouterr().err.count("Compiling") == 1
    source.write_text("class Sample {} class Broken { int value() {} }")
    broken = Classes([source], cache=tmp_path)
    with pytest.raises(subprocess.CalledProcessError):
        broken.compile()
    assert (folder / "Sample.class").exists() and not broken.folder.exists()
