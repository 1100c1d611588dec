"""The report at the end of a run, from the suites' logs and JUnit files."""

import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path
from xml.etree import ElementTree

from schedule import Result

SLOWEST = 15
LOG_LINES = 150
MESSAGE_CHARACTERS = 600


@dataclass(frozen=True)
class Case:
    name: str
    seconds: float
    failure: str | None
    # Why the test, or a part of it, did not run.
    not_run: str | None


def reason_not_run(case: ElementTree.Element) -> str | None:
    if (skipped := case.find("skipped")) is not None:
        return ((skipped.get("message") or skipped.text or "").strip() or "skipped").splitlines()[0]
    # A Rust test cannot skip itself: it prints this line and passes.
    return "; ".join(re.findall(r"^NOT TESTED: (.+)", case.findtext("system-err", ""), re.MULTILINE)) or None


def cases(folder: Path) -> Iterator[Case]:
    for report in sorted(folder.rglob("*.xml")):
        for case in ElementTree.parse(report).iter("testcase"):
            problems = [each for each in case if each.tag in ("failure", "error")]
            texts = (f"{each.get('message', each.tag)} {each.text or ''}" for each in problems)
            failure = " ".join(" ".join(texts).split())[:MESSAGE_CHARACTERS]
            # JUnit groups the digits of long times.
            seconds = float(case.get("time", "0").replace(",", ""))
            not_run = None if failure else reason_not_run(case)
            yield Case(f"{case.get('classname')}::{case.get('name')}", seconds, failure or None, not_run)


def clock(seconds: float) -> str:
    return f"{int(seconds) // 60:3}:{int(seconds) % 60:02}"


def row(result: Result, folder: Path) -> str:
    found = list(cases(folder / result.suite.name))
    not_run = sum(bool(case.not_run) for case in found)
    tests = f"{len(found) - not_run} tests" if found else ""
    outcome = f"FAILED: {result.failure}" if result.failure else "passed"
    outcome += f", {not_run} not run" if not_run else ""
    times = f"{clock(result.seconds)} {clock(result.cpu_seconds)} CPU"
    return f"{times}  {result.suite.name:24} {result.suite.lane.value:7} {tests:>10}  {outcome}"


def log_end(folder: Path, lines: int = LOG_LINES) -> list[str]:
    log = folder / "log"
    return log.read_text(errors="replace").splitlines()[-lines:] if log.exists() else []


def summary(results: list[Result], folder: Path, cpu_table: Iterable[str] = ()) -> Iterator[str]:
    """Failures come last, because a CI service may show only the end of the output."""
    found = [case for result in results for case in cases(folder / result.suite.name)]
    yield "\nSlowest tests:"
    for case in sorted(found, key=lambda case: -case.seconds)[:SLOWEST]:
        yield f"{clock(case.seconds)}  {case.name}"
    yield f"\nSuites (logs in {folder}):"
    for result in sorted(results, key=lambda result: -result.seconds):
        yield row(result, folder)
    not_run = [case for case in found if case.not_run]
    if not_run:
        yield "\nNOT RUN:"
        yield from (f"  {case.name}: {case.not_run}" for case in not_run)
    failed = sum(bool(case.failure) for case in found)
    yield from cpu_table
    yield f"\n{len(found) - failed - len(not_run)} tests passed, {failed} failed, {len(not_run)} not run"
    for result in results:
        if result.failure:
            own = folder / result.suite.name
            yield f"\nFAILED {result.suite.name}: {result.failure}"
            yield from [f"  {case.name}: {case.failure}" for case in cases(own) if case.failure] or log_end(own, 15)
