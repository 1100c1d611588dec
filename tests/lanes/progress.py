"""The saved results of a run, from which `make test-long` resumes."""

import hashlib
import json
import shutil
import subprocess
from dataclasses import dataclass, field
from pathlib import Path
from typing import Self

from schedule import Result, Suite

FILE = "progress.json"


def revision() -> str:
    """Identifies the commit and any uncommitted changes in the current directory."""

    def git(*arguments: str, stdin: bytes = b"") -> bytes:
        return subprocess.check_output(["git", *arguments], input=stdin)

    untracked = git("ls-files", "--others", "--exclude-standard")
    changes = git("diff", "--binary", "HEAD") + untracked + git("hash-object", "--stdin-paths", stdin=untracked)
    return hashlib.sha256(git("rev-parse", "HEAD") + changes).hexdigest()


@dataclass
class Progress:
    folder: Path
    revision: str
    seed: int
    # The seconds, failure and CPU seconds of each suite that has ended.
    ended: dict[str, tuple[float, str | None, float]] = field(default_factory=dict)

    @classmethod
    def start(cls, folder: Path, revision: str, seed: int) -> Self:
        """Deletes the reports of the previous run."""
        shutil.rmtree(folder, ignore_errors=True)
        folder.mkdir(parents=True)
        progress = cls(folder, revision, seed)
        progress._save()
        return progress

    @classmethod
    def resume(cls, folder: Path, revision: str) -> Self | None:
        """The saved run, if it tested the same revision."""
        if not (folder / FILE).exists():
            return None
        saved = cls(folder, **json.loads((folder / FILE).read_text()))
        return saved if saved.revision == revision else None

    def results(self, suites: list[Suite]) -> list[Result]:
        return [Result(suite, *self.ended[suite.name]) for suite in suites if suite.name in self.ended]

    def unfinished(self, suites: list[Suite]) -> set[str]:
        """A failed suite has finished, so resuming never retries it."""
        return {suite.name for suite in suites} - self.ended.keys()

    def reset(self, suites: list[Suite]) -> None:
        for suite in suites:
            self.ended.pop(suite.name, None)
            shutil.rmtree(self.folder / suite.name, ignore_errors=True)
        self._save()

    def record(self, result: Result) -> None:
        self.ended[result.suite.name] = result.seconds, result.failure, result.cpu_seconds
        self._save()

    def _save(self) -> None:
        partial = self.folder / f"{FILE}.partial"
        partial.write_text(json.dumps({"revision": self.revision, "seed": self.seed, "ended": self.ended}, indent=1))
        partial.replace(self.folder / FILE)
