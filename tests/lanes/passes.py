"""The commit on which each long suite last passed. The record outlives the runs and their reports."""

import json
import subprocess
from collections.abc import Iterator
from dataclasses import asdict, dataclass
from datetime import date
from pathlib import Path
from typing import Self

# In the build directory.
FILE = "test-long-passes.json"


@dataclass(frozen=True)
class Pass:
    commit: str
    date: str
    has_changes: bool

    @classmethod
    def now(cls) -> Self:
        """Describes the checkout in the current directory."""
        commit = subprocess.check_output(["git", "rev-parse", "HEAD"], text=True).strip()
        changes = subprocess.check_output(["git", "status", "--porcelain"])
        return cls(commit, date.today().isoformat(), bool(changes))


def load(build: Path) -> dict[str, Pass]:
    saved = json.loads((build / FILE).read_text()) if (build / FILE).exists() else {}
    return {name: Pass(**fields) for name, fields in saved.items()}


def record(build: Path, name: str, started: Pass) -> None:
    """Records that the suite has passed in a run that began at `started`. Later edits and commits count as changes."""
    now = Pass.now()
    has_changes = started.has_changes or now.has_changes or now.commit != started.commit
    passes = load(build) | {name: Pass(started.commit, now.date, has_changes)}
    partial = build / f"{FILE}.partial"
    partial.write_text(json.dumps({name: asdict(each) for name, each in passes.items()}, indent=1))
    partial.replace(build / FILE)


def table(build: Path, names: list[str]) -> Iterator[str]:
    passes = load(build)
    yield f"\nEach long suite last passed on (HEAD is {Pass.now().commit[:8]}):"
    for name in names:
        if last := passes.get(name):
            changes = "  with uncommitted changes" if last.has_changes else ""
            yield f"  {name:24} {last.commit[:8]}  {last.date}{changes}"
        else:
            yield f"  {name:24} never"
