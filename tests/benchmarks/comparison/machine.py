"""Describes the machine and the source that are measured."""

import os
import platform
import re
import subprocess
import time
from pathlib import Path

from benchmarks.comparison.results import Run, percentiles

PAGE_BYTES = 4096
SYNCS = 1000


def hardware() -> str:
    model = re.search(r"^model name\s*: (.+)$", Path("/proc/cpuinfo").read_text(), re.MULTILINE)
    gib = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") / 2**30
    return (
        f"{len(os.sched_getaffinity(0))} cores ({model[1] if model else platform.machine()}), {gib:.0f} GiB of memory"
    )


def sync_us(folder: Path) -> Run:
    """The time to overwrite and sync 1 KiB of a file."""
    samples = []
    with (folder / "sync").open("wb", buffering=0) as file:
        for _ in range(SYNCS):
            file.write(bytes(PAGE_BYTES))
        os.sync()
        for number in range(SYNCS):
            began = time.perf_counter_ns()
            os.pwrite(file.fileno(), b"x" * 1024, number * 1024)
            os.fdatasync(file.fileno())
            samples.append((time.perf_counter_ns() - began) // 1000)
    return percentiles(samples)


def commit() -> str:
    """The checkout's commit, marked if anything but a document has changed since."""

    def git(*arguments: str) -> str:
        return subprocess.run(["git", *arguments], cwd=Path(__file__).parent, capture_output=True, text=True).stdout

    is_modified = git("status", "--porcelain", "--untracked-files=no", "--", ":/", ":/!docs", ":/!*.md")
    return (git("rev-parse", "--short=8", "HEAD").strip() or "unknown") + (" with local changes" if is_modified else "")
