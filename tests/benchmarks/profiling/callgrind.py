"""Controls callgrind in a running broker, and reads its output."""

import re
import socket
import subprocess
import time
from collections import Counter, defaultdict
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path

from cluster_handle import NotReached

# With prctl, rustix would find the vDSO that valgrind has unmapped, and crash.
WITHOUT_PRCTL = ("strace", "-D", "-f", "--seccomp-bpf", "-e", "trace=prctl", "-e", "inject=prctl:error=EINVAL")
COMMAND_SECONDS = 60
WAKE_SECONDS = 1
# A name follows its number only at its first use.
NAME = re.compile(r"(c?)(ob|fn)=\((\d+)\)(?: (.*))?")


def wrapper(output: Path) -> list[str]:
    """The command prefix that runs a program without counting until `counting` is entered."""
    options = ["--instr-atstart=no", "--separate-recs=1", "--vgdb-poll=500", f"--callgrind-out-file={output}"]
    return [*WITHOUT_PRCTL, "valgrind", "--tool=callgrind", *options]


def control(pid: int, port: int, *words: str) -> None:
    """Under strace, vgdb cannot interrupt a sleeping broker. A connection to `port` wakes it if no timer does."""
    command = ["vgdb", f"--pid={pid}", "--max-invoke-ms=0", *words]
    deadline = time.monotonic() + COMMAND_SECONDS
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as process:
        while process.poll() is None and time.monotonic() < deadline:
            try:
                process.wait(WAKE_SECONDS)
            except subprocess.TimeoutExpired:
                with suppress(OSError):
                    socket.create_connection(("127.0.0.1", port), WAKE_SECONDS).close()
        process.kill()
        if process.wait() != 0:
            raise NotReached(f"{' '.join(command)} failed: {process.communicate()[0]}")


@contextmanager
def counting(pid: int, port: int) -> Iterator[None]:
    """Counts the instructions within the block. Callgrind writes them when the process exits."""
    control(pid, port, "instrumentation", "on")
    yield
    control(pid, port, "instrumentation", "off")


@dataclass
class Profile:
    """Each table is keyed by function name."""

    # Instructions in the function itself.
    own: Counter[str] = field(default_factory=Counter)
    # Instructions in the function and its callees, by caller.
    callers: defaultdict[str, Counter[str]] = field(default_factory=lambda: defaultdict(Counter))
    # The executable or shared library that contains the function.
    objects: dict[str, str] = field(default_factory=dict)


def parse(text: str) -> Profile:
    """Reads a file with callgrind's defaults: compressed names, line positions, and instructions as the only event."""
    profile = Profile()
    names: dict[tuple[str, str], str] = {}
    current: dict[str, str] = {}
    lines = iter(text.splitlines())
    for line in lines:
        if match := NAME.fullmatch(line):
            called, kind, number, name = match.groups()
            current[called + kind] = names.setdefault((kind, number), name)
        elif line.startswith("calls="):
            profile.callers[current["cfn"]][current["fn"]] += cost(next(lines))
        elif re.match(r"[\d+*-]", line):
            profile.own[current["fn"]] += cost(line)
            profile.objects[current["fn"]] = current["ob"]
    return profile


def cost(line: str) -> int:
    return int(line.partition(" ")[2] or 0)
