"""The lanes of `make test`, with shell commands as suites."""

import os
import re
import subprocess
import sys

import pytest

from cluster_handle import lane_ports
from plans import long_plan, short_plan
from schedule import Lane, Suite, next_suite, run
from summary import summary
from support import ROOT, makefiles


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


def test_every_long_target_is_a_suite_and_every_suite_has_a_target():
    targets = set(re.findall(r"^([a-z-]+):", makefiles(), re.MULTILINE))
    used = {re.search(r" ([a-z][a-z-]+)", suite.command)[1] for suite in short_plan([]) + long_plan(1)}
    assert {name for name in targets if re.fullmatch("test-.+-long", name)} <= used <= targets


def test_a_long_suite_runs_every_folder_that_has_long_tests():
    pattern = re.compile(r"mark\.(long|matrix)|long_except")
    marked = {path.parent.name for path in ROOT.glob("tests/*_py/*.py") if pattern.search(path.read_text())}
    assert marked <= set(re.findall(r"tests/(\w+) .*--long", makefiles()))


class Checkout:
    """A repository whose make targets log their name and seed, and then run the script of that name, if any."""

    def __init__(self, folder):
        self.folder, self.root = folder, folder / "checkout"
        self.root.mkdir()
        recipe = "echo $@ $(SEED) >>../calls; if [ -e ../$@ ]; then sh ../$@; fi"
        (self.root / "Makefile").write_text(f"Makefile: ;\n%: ; @{recipe}\n")
        for command in ("init", "add .", "-c user.name=test -c user.email=test@localhost commit --no-gpg-sign -m test"):
            subprocess.run(["git", *command.split()], cwd=self.root, check=True, capture_output=True)

    def start(self, *options):
        (self.folder / "calls").write_text("")
        command = [sys.executable, ROOT / "tests/lanes/run", self.folder, "--long", *options]
        return subprocess.Popen(
            command, cwd=self.root, env={"PATH": os.environ["PATH"], "PYTHONDONTWRITEBYTECODE": "1"}
        )

    def calls(self):
        return dict(line.partition(" ")[::2] for line in (self.folder / "calls").read_text().splitlines())


def test_a_long_run_resumes_with_its_seed_and_its_failures(tmp_path, capfd):
    checkout = Checkout(tmp_path)
    os.mkfifo("reached")
    (tmp_path / "test-memory").write_text("exit 1")
    (tmp_path / "test-kubernetes").write_text("echo >../reached; exec sleep 1000")
    with checkout.start() as runner:
        (tmp_path / "reached").read_text()
        runner.terminate()
    seed = checkout.calls()["test-kubernetes"]
    for name in ("test-memory", "test-kubernetes"):
        (tmp_path / name).unlink()

    assert checkout.start().wait() == 1
    assert checkout.calls()["test-kubernetes"] == seed
    assert checkout.calls().keys().isdisjoint(["test-memory", "test-site-long"])
    assert "FAILED test-memory" in capfd.readouterr().out

    assert checkout.start().wait() == 0
    assert checkout.calls()["test-memory"] != seed


def test_a_suite_runs_by_name_and_a_change_starts_a_new_run(tmp_path):
    checkout = Checkout(tmp_path)
    assert checkout.start("--suites", "test-memory", "--seed", "7").wait() == 0
    assert checkout.calls() == {"test-memory": "7"}
    assert checkout.start("--suites", "misspelled").wait() == 2
    assert checkout.start("--suites", "rust-nemesis-long").wait() == 0
    assert checkout.calls() == {"build-tests": "", "test-compiled": "7"}
    (checkout.root / "new.rs").touch()
    assert checkout.start("--suites", "test-memory").wait() == 0
    assert checkout.calls() != {"test-memory": "7"}
