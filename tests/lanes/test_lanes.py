"""The lanes and their summary, with shell commands as suites."""

import os
import subprocess
import sys

import pytest

import schedule
from cluster_handle import lane_ports
from schedule import Lane, Suite, next_suite, run
from summary import summary


@pytest.fixture(autouse=True)
def in_own_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def failures(folder, *suites):
    return {result.suite.name: result.failure for result in run(list(suites), 2, folder)}


@pytest.mark.parametrize(
    ("busy", "free"),
    [
        ([], {Lane.SHARED, Lane.TIMING, Lane.IDLE}),
        ([Lane.IDLE], {Lane.SHARED, Lane.TIMING}),
        ([Lane.TIMING], {Lane.IDLE}),
        ([Lane.SHARED], {Lane.SHARED, Lane.IDLE}),
        ([Lane.SHARED, Lane.SHARED], {Lane.IDLE}),
    ],
)
def test_the_timing_lane_runs_beside_the_idle_lane_only(busy, free):
    running = [Suite("running", "", lane) for lane in busy]
    assert {lane for lane in Lane if next_suite([Suite("next", "", lane)], running, 2)} == free


def test_concurrent_suites_get_separate_ports(tmp_path):
    os.mkfifo("pipe")
    writer, reader = Suite("a", "echo $TEST_PORTS >pipe"), Suite("b", "cat pipe; echo $TEST_PORTS")
    assert failures(tmp_path, writer, reader) == {"a": None, "b": None}
    lower, upper = sorted(list(lane_ports(lane, "counter")) for lane in (tmp_path / "b/log").read_text().split())
    assert max(lower) < min(upper)


def test_the_processes_of_a_lane_never_draw_the_same_port():
    first, second = lane_ports("100-109", "counter"), lane_ports("100-109", "counter")
    assert sorted(next(each) for each in [first, second] * 5) == list(range(100, 110))


def test_a_failure_is_not_retried_and_cancels_only_what_needs_it(tmp_path):
    build = Suite("build", "echo once >>runs; exit 3", Lane.IDLE)
    assert failures(tmp_path, build, Suite("unit", "true", needs=("build",)), Suite("other", "true")) == {
        "build": "exit status 3",
        "unit": "not run, because build failed",
        "other": None,
    }
    assert (tmp_path / "runs").read_text() == "once\n"


def test_a_suite_that_runs_after_another_waits_for_it_even_if_that_fails(tmp_path):
    first, second = Suite("first", "exit 1", Lane.IDLE), Suite("second", "true", after=("first",))
    assert next_suite([second], [first], 2) is None
    assert failures(tmp_path, first, second) == {"first": "exit status 1", "second": None}


def test_a_silent_run_names_its_running_suites(tmp_path, monkeypatch):
    monkeypatch.setattr(schedule, "PROGRESS_SECONDS", 0.2)
    slow = Suite("slow", "until [ -e named ]; do sleep 0.05; done", timeout=20)

    def name(running):
        assert running == [slow]
        (tmp_path / "named").touch()

    assert [result.failure for result in run([slow], 1, tmp_path, name)] == [None]


def test_a_suite_that_hangs_fails(tmp_path):
    assert failures(tmp_path, Suite("hung", "sleep 1000", timeout=0.2)) == {"hung": "timed out"}


def test_an_interrupted_run_stops_the_children_of_its_suites(tmp_path):
    for name in ("started", "held"):
        os.mkfifo(name)
    suites = [Suite("parent", "(echo >started; exec sleep 1000) >held & wait"), Suite("first", "cat started")]
    # The reader ends when its only writer has died.
    with subprocess.Popen(["cat", "held"]) as reader:
        try:
            results = run(suites, 2, tmp_path)
            next(results)
            results.close()
            assert reader.wait(timeout=60) == 0
        finally:
            reader.kill()


def test_the_summary_lists_the_slowest_test_first_and_ends_with_the_failure(tmp_path):
    report = """<testsuite><testcase classname="c" name="quick" time="1"><failure message="1 != 2"/></testcase>
        <testcase classname="c" name="slow" time="75.2"/></testsuite>"""
    results = list(run([Suite("s", f"echo '{report}' >$TEST_REPORTS/a.xml; false")], 1, tmp_path))
    lines = [line.strip() for line in summary(results, tmp_path)]
    assert lines[1:3] == ["1:15  c::slow", "0:01  c::quick"]
    assert "2 tests" in lines[4]
    assert lines[-2:] == ["FAILED s: exit status 1", "c::quick: 1 != 2"]


@pytest.mark.parametrize(
    "element",
    [
        '<skipped message="no FUSE">a.py:1: no FUSE</skipped>',
        "<skipped>no FUSE\n at Sample.java</skipped>",
        "<system-err>started\nNOT TESTED: no FUSE\n</system-err>",
    ],
    ids=["pytest", "junit", "nextest"],
)
def test_the_summary_counts_and_names_what_did_not_run(tmp_path, element):
    report = f'<testsuite><testcase name="ran"/><testcase classname="c" name="disk">{element}</testcase></testsuite>'
    results = list(run([Suite("s", f"echo '{report}' >$TEST_REPORTS/a.xml")], 1, tmp_path))
    text = "\n".join(summary(results, tmp_path))
    assert "1 tests  passed, 1 not run\n\nNOT RUN:\n  c::disk: no FUSE\n\n1 tests passed, 0 failed, 1 not run" in text


def test_the_cpu_time_includes_detached_servers(tmp_path):
    (tmp_path / "server.py").write_text("import time\nwhile time.process_time() < 0.5: pass")
    command = f"(setsid {sys.executable} server.py & echo $! >pid); tail --pid=$(cat pid) -f /dev/null"
    [result] = run([Suite("s", command)], 1, tmp_path)
    assert result.cpu_seconds >= 0.5
