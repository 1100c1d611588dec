"""Runs a command, and writes the CPU seconds of all its descendants to a file: cpu_time.py FILE COMMAND..."""

import ctypes
import os
import signal
import subprocess
import sys
from pathlib import Path

PR_SET_CHILD_SUBREAPER = 36


def main(file: str, *command: str) -> int:
    # Servers outlive the scripts that start them. Their time counts only if this process adopts and reaps them.
    if ctypes.CDLL(None, use_errno=True).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0):
        raise OSError(ctypes.get_errno(), "cannot adopt orphaned processes")
    # The whole process group gets the signal, and the command needs time to stop its servers.
    signal.signal(signal.SIGINT, lambda *_: None)
    child, seconds = subprocess.Popen(command), 0.0
    while True:
        pid, status, usage = os.wait3(0)
        seconds += usage.ru_utime + usage.ru_stime
        if pid == child.pid:
            Path(file).write_text(f"{seconds:.2f}\n")
            code = os.waitstatus_to_exitcode(status)
            return code if code >= 0 else 128 - code


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
