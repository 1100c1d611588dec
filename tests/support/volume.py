"""A small file system that a test can fill without affecting the machine."""

import contextlib
import itertools
import shutil
import subprocess
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Literal

from support.lacking import not_tested

Resource = Literal["blocks", "inodes"]
INODES = 1024
REFILL_SECONDS = 0.01


class Volume:
    """A tmpfs, or ext4 in an image beside the mount point."""

    def __init__(self, path: Path, mebibytes: int, file_system: Literal["tmpfs", "ext4"] = "tmpfs") -> None:
        self.path = path
        self.filler = path / "filler"
        self.numbers = itertools.count()
        path.mkdir(parents=True)
        image = path.with_suffix(".image")
        if file_system == "tmpfs":
            source = ["-t", "tmpfs", "-o", f"size={mebibytes}m,nr_inodes={INODES}", "tmpfs"]
        else:
            options = ["-q", "-m", "0", "-b", "4096", "-N", str(INODES)]
            subprocess.run(["mkfs.ext4", *options, image, f"{mebibytes}M"], check=True, capture_output=True)
            source = ["-o", "loop", str(image)]
        mounted = subprocess.run(["mount", *source, path], capture_output=True, text=True)
        image.unlink(missing_ok=True)
        if mounted.returncode:
            not_tested(f"{file_system} cannot be mounted: {mounted.stderr}")

    def fill(self, resource: Resource) -> None:
        with contextlib.suppress(OSError):
            while resource == "inodes":
                (self.filler / str(next(self.numbers))).touch()
            with (self.filler / "blocks").open("ab", buffering=0) as file:
                while True:
                    file.write(bytes(4096))

    @contextlib.contextmanager
    def full(self, resource: Resource = "blocks") -> Iterator[None]:
        """Acts like a program that takes all of the resource, including whatever is freed later."""
        assert self.path.is_mount()
        self.filler.mkdir()
        self.fill(resource)
        done = threading.Event()

        def refill() -> None:
            while not done.wait(REFILL_SECONDS):
                self.fill(resource)

        thread = threading.Thread(target=refill)
        thread.start()
        try:
            yield
        finally:
            done.set()
            thread.join()
            shutil.rmtree(self.filler)

    def close(self) -> None:
        subprocess.run(["umount", "--lazy", self.path], check=True)
