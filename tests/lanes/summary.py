"""The report at the end of `make test`, from the suites' logs and JUnit files."""

from collections.abc import Iterator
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


def cases(folder: Path) -> Iterator[Case]:
    for report in sorted(folder.rglob("*.xml")):
        for case in ElementTree.parse(report).iter("testcase"):
            problems = [each for each in case if each.tag in ("failure", "error")]
            texts = (f"{each.get('message', each.tag)} {each.text or ''}" for each in problems)
            failure = " ".join(" ".join(texts).split())[:MESSAGE_CHARACTERS]
            # JUnit groups the digits of long times.
            seconds = float(case.get("time", "0").replace(",", ""))
            yield Case(f"{case.get('classname')}::{case.get('name')}", seconds, failure or None)


def clock(seconds: float) -> str:
    return f"{int(seconds) // 60:3}:{int(seconds) % 60:02}"


def row(result: Result, folder: Path) -> str:
    count = len(list(cases(folder / result.suite.name)))
    tests = f"{count} tests" if count else ""
    outcome = f"FAILED: {result.failure}" if result.failure else "passed"
    return f"{clock(result.seconds)}  {result.suite.name:24} {result.suite.lane.value:7} {tests:>10}  {outcome}"


def log_end(folder: Path, lines: int = LOG_LINES) -> list[str]:
    log = folder / "log"
    return log.read_text(errors="replace").splitlines()[-lines:] if log.exists() else []


def summary(results: list[Result], folder: Path) -> Iterator[str]:
    """Failures come last, because a CI service may show only the end of the output."""
    yield "\nSlowest tests:"
    for case in sorted(cases(folder), key=lambda case: -case.seconds)[:SLOWEST]:
        yield f"{clock(case.seconds)}  {case.name}"
    yield f"\nSuites (logs in {folder}):"
    for result in sorted(results, key=lambda result: -result.seconds):
        yield row(result, folder)
    for result in results:
        if result.failure:
            own = folder / result.suite.name
            yield f"\nFAILED {result.suite.name}: {result.failure}"
            yield from [f"  {case.name}: {case.failure}" for case in cases(own) if case.failure] or log_end(own, 15)
