"""A broker that is no cluster's, as a process of our own."""

import signal
import subprocess
import time
from pathlib import Path

from cluster_handle import binary, clean_environment, free_ports, wait_for_port


def serve(folder: Path, *flags: str) -> tuple[subprocess.Popen, int, float]:
    """The broker, the port where it takes clients of every protocol, and the seconds from its start until it does."""
    clients, admin = free_ports(2)
    command = [str(binary()), "serve", "--directory", str(folder), "--stomp", f"127.0.0.1:{clients}"]
    command += ["--openwire", "none", "--admin", f"127.0.0.1:{admin}", *flags]
    began = time.monotonic()
    process = subprocess.Popen(command, env=clean_environment(), stderr=subprocess.DEVNULL)
    wait_for_port(clients, process)
    return process, clients, time.monotonic() - began


def stop(process: subprocess.Popen) -> None:
    process.send_signal(signal.SIGTERM)
    process.wait()
