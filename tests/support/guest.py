"""A Debian guest with its own kernel and systemd, under qemu's software emulation.

`make deps DEPS=guest` builds its image. Changes to the guest's disk end with it. It can reach no other machine, and
only forwarded ports lead into it.
"""

import os
import shutil
import socket
import subprocess
from collections.abc import Iterable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Self

from cluster_handle import free_ports, until
from support.lacking import not_tested

IMAGE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "replicamq/guest")
# Emulation is about ten times slower than the host.
WAIT_SECONDS = 600
# Where the files that a test has passed are, read-only.
FILES = "/mnt/host"
SHELL_PORT = 23
STATUS = "\nexit status "


class Guest:
    """Boots when it is entered. `files` maps names below `FILES` to files of the host. `ports` are forwarded."""

    def __init__(
        self, folder: Path, files: Mapping[str, Path], ports: Iterable[int] = (), mebibytes: int = 2048
    ) -> None:
        if not (IMAGE / "recipe").exists():
            not_tested("the guest's image is missing: run make deps DEPS=guest")
        self.folder, self.files, self.mebibytes = folder, files, mebibytes
        inside = [SHELL_PORT, *ports]
        self.ports = dict(zip(inside, free_ports(len(inside)), strict=True))

    def __enter__(self) -> Self:
        forwards = "".join(f",hostfwd=tcp:127.0.0.1:{outer}-:{inner}" for inner, outer in self.ports.items())
        disk = self.make_disk()
        # With a later model, Linux copies and clears memory with an instruction that is emulated byte by byte.
        command: list[str | Path] = [IMAGE / "qemu", "-accel", "tcg", "-cpu", "Westmere"]
        command += ["-smp", "2", "-m", str(self.mebibytes)]
        command += ["-nodefaults", "-display", "none", "-no-reboot", "-serial", f"file:{self.folder}/console.log"]
        command += ["-kernel", IMAGE / "kernel", "-initrd", IMAGE / "initrd"]
        command += ["-append", "root=/dev/vda rw console=ttyS0 quiet mitigations=off init_on_alloc=0"]
        command += ["-drive", f"file={IMAGE}/disk,format=raw,if=virtio,snapshot=on"]
        command += ["-drive", f"file={disk},format=raw,if=virtio,readonly=on"]
        # The unchanged image, for containers.
        command += ["-drive", f"file={IMAGE}/disk,format=raw,if=virtio,readonly=on"]
        command += ["-netdev", f"user,id=host,restrict=on{forwards}", "-device", "virtio-net-pci,netdev=host,romfile="]
        self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL)
        try:
            until("the guest has booted", self.has_booted, WAIT_SECONDS, pause=1)
            self.run(f"mkdir {FILES} && mount -o ro /dev/vdb {FILES}")
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.process.kill()
        self.process.wait()
        (self.folder / "files.disk").unlink()

    def make_disk(self) -> Path:
        staged, disk = self.folder / "files", self.folder / "files.disk"
        staged.mkdir(parents=True)
        for name, source in self.files.items():
            shutil.copy(source, staged / name)
        mebibytes = 64 + sum(2 * path.stat().st_size >> 20 for path in staged.iterdir())
        subprocess.run(["/sbin/mkfs.ext4", "-q", "-d", staged, disk, f"{mebibytes}M"], check=True, capture_output=True)
        shutil.rmtree(staged)
        return disk

    def has_booted(self) -> bool:
        assert self.process.poll() is None, "qemu has exited"
        with suppress(OSError):
            return self.attempt("true", seconds=5)[0] == 0
        return False

    def address(self, port: int) -> tuple[str, int]:
        """Leads to a forwarded port, on which the guest must listen beyond its loopback."""
        return "127.0.0.1", self.ports[port]

    def attempt(self, script: str, seconds: float = WAIT_SECONDS) -> tuple[int, str]:
        """Runs a bash script as root, up to its first failed command. Returns its exit status and its output."""
        with socket.create_connection(self.address(SHELL_PORT), timeout=seconds) as shell:
            shell.sendall(f"(set -e -o pipefail\n{script}\n) </dev/null 2>&1; printf '{STATUS}%d' $?; exit\n".encode())
            output, found, status = shell.makefile(errors="replace").read().rpartition(STATUS)
        if not found:
            raise ConnectionError("the guest has closed the shell")
        return int(status), output

    def run(self, script: str) -> str:
        """The output of a script that must succeed."""
        status, output = self.attempt(script)
        assert status == 0, f"{script}\n{output}"
        return output
