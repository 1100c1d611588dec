"""The CPU time of a tier by part, and its comparison with the tier's budget."""

import json
from collections.abc import Iterable, Iterator
from enum import Enum
from pathlib import Path

# In the build directory. `timed` appends a line for each step that make takes before the runner starts.
PREPARATION_FILE = "test-preparation"
# In a tier's folder of reports.
COSTS_FILE = "cpu-seconds.json"


class Part(Enum):
    SETUP = "set-up"
    BROKER = "compiling the broker"
    TESTS = "compiling the tests"
    LINTS = "lints"
    RUST = "Rust tests"
    OTHER = "other suites"


Costs = dict[Part, float]

# CPU-minutes from an empty cache on a slow two-core machine. The broker's part includes its dependencies.
FIRST_BUDGET: Costs = {Part.SETUP: 2, Part.BROKER: 22, Part.TESTS: 11, Part.LINTS: 0, Part.RUST: 9, Part.OTHER: 6}
BOTH_BUDGET: Costs = {Part.SETUP: 4, Part.BROKER: 22, Part.TESTS: 11, Part.LINTS: 9, Part.RUST: 13, Part.OTHER: 26}
CI_BUDGET: Costs = {part: BOTH_BUDGET[part] - FIRST_BUDGET[part] for part in Part}


def total(seconds: Iterable[tuple[Part, float]]) -> Costs:
    costs = dict.fromkeys(Part, 0.0)
    for part, each in seconds:
        costs[part] += each
    return costs


def take_preparation(build: Path) -> Costs:
    """The CPU seconds of make's steps before this run. Deletes their record, so that they count once."""
    file = build / PREPARATION_FILE
    # The shell writes the decimal separator of the locale.
    steps = [line.split() for line in file.read_text().replace(",", ".").splitlines()] if file.exists() else []
    file.unlink(missing_ok=True)
    return total(
        (Part.BROKER if name == "build-dev" else Part.SETUP, float(user) + float(system))
        for name, user, system in steps
    )


def save(folder: Path, seconds: Costs) -> None:
    (folder / COSTS_FILE).write_text(json.dumps({part.value: each for part, each in seconds.items()}, indent=1))


def load(folder: Path) -> Costs:
    """Raises FileNotFoundError unless the last run with this folder of reports was of the whole tier, and ended."""
    return {Part(name): each for name, each in json.loads((folder / COSTS_FILE).read_text()).items()}


def table(title: str, seconds: Costs, budget: Costs | None) -> Iterator[str]:
    """Exceeding the budget is only reported, because machines differ twofold."""
    rows = [(part.value, seconds[part] / 60, budget[part] if budget else 0) for part in Part]
    used, allowed = sum(row[1] for row in rows), sum(row[2] for row in rows)
    yield f"\n{f'CPU-minutes of {title}':32} {'used':>6}" + (" budget" if budget else "")
    for name, minutes, minutes_max in [*rows, ("total", used, allowed)]:
        yield f"  {name:30} {minutes:6.1f}" + (f" {minutes_max:6.0f}" if budget else "")
    if budget and used > allowed:
        yield f"OVER BUDGET by {used - allowed:.1f} CPU-minutes. This is not a failure: machines differ twofold."
