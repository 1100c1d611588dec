"""A cache of compiled Java classes that concurrent processes and different checkouts can share."""

import fcntl
import hashlib
import os
import shutil
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "replicamq/java"
JAVAC = ("javac", "-J-XX:TieredStopAtLevel=1", "-J-XX:+UseSerialGC", "-Werror", "-encoding", "UTF-8")
COMPILE_SECONDS = 900


class Classes:
    """`folder` is named after the sources and options. It is complete when it appears, and never changes."""

    def __init__(self, sources: Sequence[Path], *options: str, cache: Path = CACHE) -> None:
        self.sources = sources
        self.command = [*JAVAC, *options]
        inputs = [*map(str.encode, self.command), *(source.read_bytes() for source in sources)]
        self.folder = cache / hashlib.sha256(b"\0".join(inputs)).hexdigest()[:16]

    def compile(self) -> Path:
        """Returns `folder` once it exists. Raises CalledProcessError if the sources do not compile."""
        self.folder.parent.mkdir(parents=True, exist_ok=True)
        with self.folder.with_suffix(".lock").open("w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            if not self.folder.exists():
                print(f"Compiling Java sources into {self.folder}", file=sys.stderr, flush=True)
                partial = self.folder.with_suffix(".partial")
                shutil.rmtree(partial, ignore_errors=True)
                command = [*self.command, "-d", str(partial), *map(str, self.sources)]
                # The compiler holds the lock too, in case it outlives this process.
                subprocess.run(command, check=True, timeout=COMPILE_SECONDS, pass_fds=[lock.fileno()])
                partial.rename(self.folder)
        return self.folder
