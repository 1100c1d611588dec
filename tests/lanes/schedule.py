"""Runs test suites in parallel lanes, each with its own range of ports."""

import contextlib
import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Generator
from dataclasses import dataclass
from enum import Enum
from pathlib import Path

from budgets import Part

# Below Linux's ephemeral ports, so that a port stays free while its server is down.
PORTS = range(12_000, 32_000)
POLL_SECONDS = 0.1
# The longest silence of a run. `timed` reads the same variable.
PROGRESS_SECONDS = float(os.environ.get("PROGRESS_SECONDS", "60"))
CPU_TIME = Path(__file__).resolve().with_name("cpu_time.py")
# The time that an interrupted suite gets to stop its servers.
CLEANUP_SECONDS = 30
# Linux may divide CPU time between sessions first, so the session gets the lowest weight too.
# Some containers refuse both settings.
WHEN_IDLE = "{ echo 19 >/proc/self/autogroup; chrt --idle --pid 0 $$; } 2>/dev/null"


class Lane(Enum):
    # Several at once.
    SHARED = "shared"
    # One at a time, while the shared lanes are empty.
    TIMING = "timing"
    # One at a time, with the CPU time that the other lanes leave.
    IDLE = "idle"


@dataclass(frozen=True)
class Suite:
    name: str
    command: str
    lane: Lane = Lane.SHARED
    # Earlier suites that must pass first.
    needs: tuple[str, ...] = ()
    timeout: float = 3600
    # Earlier suites that must end first if they are part of the run.
    after: tuple[str, ...] = ()
    part: Part = Part.OTHER


@dataclass(frozen=True)
class Result:
    suite: Suite
    seconds: float
    failure: str | None
    cpu_seconds: float = 0


class Running:
    """A suite's process group. Its log and JUnit reports go to `folder`."""

    def __init__(self, suite: Suite, ports: range, folder: Path) -> None:
        self.suite, self.ports = suite, ports
        self._started = time.monotonic()
        self._cpu_file = folder / "cpu-seconds"
        folder.mkdir(parents=True)
        variables = {
            "TEST_PORTS": f"{ports[0]}-{ports[-1]}",
            "TEST_PORT_COUNTER": str(folder.parent / f"ports-{ports[0]}"),
            "TEST_REPORTS": str(folder),
        }
        command = f"{WHEN_IDLE}; {suite.command}" if suite.lane is Lane.IDLE else suite.command
        with (folder / "log").open("w") as log:
            self._process = subprocess.Popen(
                [sys.executable, CPU_TIME, self._cpu_file, "bash", "-c", command],
                env=os.environ | variables,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )

    def poll(self) -> Result | None:
        seconds = time.monotonic() - self._started
        if (status := self._process.poll()) is not None:
            return Result(self.suite, seconds, f"exit status {status}" if status else None, self._cpu_seconds())
        if seconds < self.suite.timeout:
            return None
        self.stop()
        return Result(self.suite, seconds, "timed out", self._cpu_seconds())

    def _cpu_seconds(self) -> float:
        """Zero for a suite that had to be killed."""
        return float(self._cpu_file.read_text()) if self._cpu_file.exists() else 0

    def stop(self) -> None:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self._process.pid, signal.SIGINT)
            with contextlib.suppress(subprocess.TimeoutExpired):
                self._process.wait(CLEANUP_SECONDS)
            os.killpg(self._process.pid, signal.SIGKILL)
        self._process.wait()


def next_suite(waiting: list[Suite], running: list[Suite], shared_lanes: int) -> Suite | None:
    """The first waiting suite that has a free lane and waits for no unfinished suite."""
    unfinished = {suite.name for suite in waiting + running}
    busy = [suite.lane for suite in running]
    is_free = {
        Lane.IDLE: Lane.IDLE not in busy,
        Lane.TIMING: Lane.TIMING not in busy and Lane.SHARED not in busy,
        Lane.SHARED: Lane.TIMING not in busy and busy.count(Lane.SHARED) < shared_lanes,
    }
    ready = (suite for suite in waiting if unfinished.isdisjoint(suite.needs + suite.after))
    return next((suite for suite in ready if is_free[suite.lane]), None)


def run(
    suites: list[Suite], shared_lanes: int, folder: Path, on_silence: Callable[[list[Suite]], None] = lambda _: None
) -> Generator[Result, None, None]:
    """Yields each suite's result when it ends. A failure cancels only the suites that need the failed one.

    Calls `on_silence` with the running suites whenever none has ended for PROGRESS_SECONDS.
    """
    size = len(PORTS) // (shared_lanes + 1)
    free_ports = [PORTS[lane * size :][:size] for lane in range(shared_lanes + 1)]
    waiting = list(suites)
    running: list[Running] = []
    failed: set[str] = set()
    silent_since = time.monotonic()
    try:
        while waiting or running:
            while suite := next_suite(waiting, [each.suite for each in running], shared_lanes):
                waiting.remove(suite)
                if missing := failed.intersection(suite.needs):
                    failed.add(suite.name)
                    yield Result(suite, 0, f"not run, because {min(missing)} failed")
                else:
                    running.append(Running(suite, free_ports.pop(), folder / suite.name))
            time.sleep(POLL_SECONDS)
            for each in list(running):
                if result := each.poll():
                    running.remove(each)
                    free_ports.append(each.ports)
                    if result.failure:
                        failed.add(each.suite.name)
                    silent_since = time.monotonic()
                    yield result
            if time.monotonic() - silent_since >= PROGRESS_SECONDS:
                silent_since = time.monotonic()
                on_silence([each.suite for each in running])
    finally:
        for each in running:
            each.stop()
