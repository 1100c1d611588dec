"""Runs the steps of a Java suite with timeouts, and reports their results."""

import os
import signal
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Self
from xml.etree import ElementTree

from cluster_handle import NotReached
from support.reports import new_report_path

# The timeouts only end hangs, so they allow for a slow and busy machine.
STEP_SECONDS = 1200
ROUND_SECONDS = 60
REASON_CHARACTERS_MAX = 200


@contextmanager
def deadline(seconds: float) -> Iterator[None]:
    """Raises NotReached in the main thread, also while it is blocked."""

    def expire(*_: object) -> None:
        raise NotReached(f"timed out after {seconds} s")

    previous = signal.signal(signal.SIGALRM, expire)
    signal.setitimer(signal.ITIMER_REAL, seconds)
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_REAL, 0)
        signal.signal(signal.SIGALRM, previous)


class Results:
    """On leaving the context, writes the report for TEST_REPORTS and prints one line for each failed test.

    A step returns whether it passed, and must kill its processes on an exception. `rounds` extends its timeout.
    """

    def __init__(self, suite: str) -> None:
        self.suite = suite
        self.cases: list[ElementTree.Element] = []

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        if path := new_report_path(self.suite):
            report = ElementTree.Element("testsuite", name=self.suite, tests=str(len(self.cases)))
            report.extend(self.cases)
            for total, tag in (("failures", "failure"), ("errors", "error"), ("skipped", "skipped")):
                report.set(total, str(len(report.findall(f"testcase/{tag}"))))
            ElementTree.ElementTree(report).write(path, encoding="utf-8", xml_declaration=True)
        for line in self.failures():
            print(line, flush=True)

    def failures(self) -> Iterator[str]:
        for case in self.cases:
            for problem in (*case.findall("failure"), *case.findall("error")):
                reason = " ".join((problem.get("message") or problem.text or "").split())
                yield f"FAILED {case.get('classname')}.{case.get('name')}: {reason[:REASON_CHARACTERS_MAX]}"

    def drill(self, name: str, step: Callable[[], bool], rounds: int) -> bool:
        """Records the step as one test. Returns whether every test so far has passed."""
        self.cases.append(self.run(name, step, rounds))
        return not any(self.failures())

    def junit(self, step: Callable[[str], bool], rounds: int = 0) -> bool:
        """Like `drill`, but records each JUnit test. The step passes its argument to the console launcher."""
        with tempfile.TemporaryDirectory() as folder:
            launcher = self.run("JUnit", lambda: step(f"--reports-dir={folder}"), rounds)
            for path in sorted(Path(folder).glob("TEST-*.xml")):
                self.read(path)
        # A launcher that crashed or timed out has reported no failed test.
        if launcher.find("failure") is not None and not any(self.failures()):
            self.cases.append(launcher)
        return not any(self.failures())

    def run(self, name: str, step: Callable[[], bool], rounds: int) -> ElementTree.Element:
        case = ElementTree.Element("testcase", classname=self.suite, name=name)
        started = time.monotonic()
        try:
            with deadline(STEP_SECONDS + rounds * ROUND_SECONDS):
                if not step():
                    ElementTree.SubElement(case, "failure", message="see the output before the logs")
        except NotReached as failure:
            print(failure, flush=True)
            ElementTree.SubElement(case, "failure", message=str(failure))
        case.set("time", f"{time.monotonic() - started:.3f}")
        return case

    def read(self, path: Path) -> None:
        # JUnit copies control characters from messages and test names, although XML forbids them.
        text = "".join(one if one.isprintable() or one in "\t\n" else "?" for one in path.read_text("utf-8", "replace"))
        for case in ElementTree.fromstring(text).iter("testcase"):
            if "REPLICAMQ_TEST_ALL" in os.environ and (skipped := case.find("skipped")) is not None:
                skipped.tag = "failure"
                skipped.set("message", f"REPLICAMQ_TEST_ALL is set: {skipped.text}")
            self.cases.append(case)
