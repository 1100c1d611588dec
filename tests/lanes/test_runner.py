"""The commands behind the three tiers, in a repository whose make targets are stubs."""

import os
import re
import subprocess
import sys

import pytest

from support import ROOT

LANES = ROOT / "tests/lanes"
ENVIRONMENT = {"PATH": os.environ["PATH"], "PYTHONDONTWRITEBYTECODE": "1"}


@pytest.fixture(autouse=True)
def in_own_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


class Checkout:
    """A repository whose make targets log their name and seed, and then run the script of that name, if any."""

    def __init__(self, folder):
        self.folder, self.root = folder, folder / "checkout"
        self.root.mkdir()
        recipe = "echo $@ $(SEED) >>../calls; if [ -e ../$@ ]; then sh ../$@; fi"
        (self.root / "Makefile").write_text(f"Makefile: ;\n%: ; @{recipe}\n")
        self.git("init")
        self.commit()

    def git(self, command):
        return subprocess.run(["git", *command.split()], cwd=self.root, check=True, capture_output=True, text=True)

    def commit(self):
        self.git("add .")
        self.git("-c user.name=test -c user.email=test@localhost commit --no-gpg-sign -m test")
        return self.git("rev-parse HEAD").stdout[:8]

    def start(self, *options):
        (self.folder / "calls").write_text("")
        command = [sys.executable, LANES / "run", self.folder, "--long", *options]
        return subprocess.Popen(command, cwd=self.root, env=ENVIRONMENT)

    def output(self, script, *options, status=0):
        """What the script prints, with single spaces between the columns."""
        (self.folder / "calls").write_text("")
        command = [sys.executable, LANES / script, self.folder, *options]
        done = subprocess.run(command, cwd=self.root, env=ENVIRONMENT, capture_output=True, text=True)
        assert done.returncode == status, done.stdout + done.stderr
        return re.sub(" +", " ", done.stdout + done.stderr)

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


def test_the_last_pass_of_a_long_suite_outlives_new_runs_and_failures(tmp_path):
    checkout = Checkout(tmp_path)
    (checkout.root / "one.rs").touch()
    first = checkout.commit()
    checkout.output("run", "--long", "--suites", "test-memory", "mutations")
    (checkout.root / "two.rs").touch()
    second = checkout.commit()
    (checkout.root / "three.rs").touch()
    (tmp_path / "test-memory").write_text("exit 1")
    printed = checkout.output("run", "--long", "--suites", "test-memory", "mutations", status=1)

    table = checkout.output("report", "passes")
    assert checkout.calls() == {}
    assert printed.endswith(table)
    assert re.search(rf"test-memory {first} [\d-]{{10}}\n", table)
    assert re.search(rf"mutations {second} [\d-]{{10}} with uncommitted changes\n", table)
    assert "instructions never\n" in table


def test_an_edit_during_a_long_suite_counts_as_a_change(tmp_path):
    checkout = Checkout(tmp_path)
    (tmp_path / "mutations").write_text("touch new.rs")
    assert "with uncommitted changes" in checkout.output("run", "--long", "--suites", "mutations")


def test_instructions_are_not_counted_in_the_binary_of_the_tests(tmp_path, monkeypatch):
    monkeypatch.setitem(ENVIRONMENT, "REPLICAMQ_BIN", "debug/replicamq")
    (tmp_path / "instructions").write_text('[ -z "$REPLICAMQ_BIN" ]')
    Checkout(tmp_path).output("run", "--long", "--suites", "instructions")


def test_the_first_tier_ends_by_naming_the_others(tmp_path):
    lines = Checkout(tmp_path).output("run").splitlines()
    assert ".ci/run" in lines[-2] and "make test-long" in lines[-1]


def test_the_steps_of_make_count_once_toward_the_budgets(tmp_path):
    checkout = Checkout(tmp_path)
    (tmp_path / "test-preparation").write_text("deps 50.000 10.000\nbuild-dev 3500,000 100,000\n")
    first = checkout.output("run")
    assert "set-up 1.0 2\n compiling the broker 60.0 22\n" in first
    assert re.search(r"total 61\.\d 50\nOVER BUDGET by 11\.", first)
    assert "make test-ci" in checkout.output("report", "cpu", status=1)

    second = checkout.output("run", "--ci")
    assert re.search(r"total 0\.\d 35\n", second) and "OVER BUDGET" not in second
    both = checkout.output("report", "cpu")
    assert re.search(r"total 61\.\d 85\n", both) and "OVER BUDGET" not in both

    assert "budget" not in checkout.output("run", "--suites", "test-xml", "rust-unit")
    checkout.output("report", "cpu", status=1)


def test_a_timed_step_keeps_its_output_and_status_and_shows_progress(tmp_path):
    step = "import sys, time\nwhile time.process_time() < 0.3: pass\ninput(); sys.exit('broken')"
    command = [LANES / "timed", "steps", "slow-step", sys.executable, "-c", step]
    pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
    with subprocess.Popen(command, env=ENVIRONMENT | {"PROGRESS_SECONDS": "0.1"}, text=True, **pipes) as timed:
        assert timed.stdout.readline().endswith("] running: slow-step\n")
        assert (timed.communicate("\n")[1], timed.returncode) == ("broken\n", 1)
    name, user, system = (tmp_path / "steps").read_text().split()
    assert name == "slow-step" and float(user) + float(system) >= 0.29
