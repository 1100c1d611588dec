"""The drill for a client with default settings: how long sends wait when the master is frozen, stopped or killed."""

import signal
import statistics
import subprocess
import time
from collections.abc import Sequence
from dataclasses import dataclass

from cluster_handle import LocalCluster, NotReached

# How long the client is suspended: far longer than the inactivity duration that a cluster announces.
CLIENT_PAUSE_SECONDS = 10


@dataclass(frozen=True)
class Progress:
    """What the client reports about the time since its previous report."""

    slowest_send_ms: int
    interruptions: int


def progress(client: subprocess.Popen[str]) -> Progress:
    """Waits until all connections of the client work."""
    assert client.stdout
    print(file=client.stdin, flush=True)
    answer = client.stdout.readline()
    numbers = answer.split()
    if len(numbers) != 2 or not all(number.isdigit() for number in numbers):
        raise NotReached(f"the client with default settings failed: {answer}")
    return Progress(int(numbers[0]), int(numbers[1]))


def fail_master(cluster: LocalCluster, client: subprocess.Popen[str], fault: signal.Signals) -> int:
    """Returns the slowest send in milliseconds. A master with a successor stays away until the client recovers."""
    master = cluster.complete()["master"]
    progress(client)
    if fault == signal.SIGSTOP:
        cluster.signal(master, fault)
        try:
            return progress(client).slowest_send_ms
        finally:
            cluster.signal(master, signal.SIGCONT)
    cluster.run("kill-node" if fault == signal.SIGKILL else "stop-node", master.rsplit("-", 1)[1], quiet=True)
    if cluster.store == "journal":
        cluster.restart(master)
        return progress(client).slowest_send_ms
    recovered = progress(client)
    cluster.restart(master)
    return recovered.slowest_send_ms


def pause_client(cluster: LocalCluster, client: subprocess.Popen[str]) -> None:
    """A suspended client keeps its connection, unless an election on a busy machine closes it."""
    epoch = cluster.complete()["epoch"]
    progress(client)
    client.send_signal(signal.SIGSTOP)
    time.sleep(CLIENT_PAUSE_SECONDS)
    client.send_signal(signal.SIGCONT)
    if progress(client).interruptions and cluster.master()["epoch"] == epoch:
        raise NotReached(f"a client that paused for {CLIENT_PAUSE_SECONDS} s lost its connection")


def faults(cluster: LocalCluster) -> list[signal.Signals]:
    """No broker can replace a frozen master that holds a directory's lock."""
    if cluster.store in ("shared", "journal"):
        return [signal.SIGTERM, signal.SIGKILL]
    return [signal.SIGTERM, signal.SIGSTOP, signal.SIGKILL]


def drill(cluster: LocalCluster, java: Sequence[str], rounds: int) -> bool:
    """Prints the waits for each fault. They are measurements: only a stuck client or a lost message fails the drill."""
    command = [*java, "replicamq.drill.DefaultClient", cluster.settings()["JMS_URI"]]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as client:
        try:
            for fault in faults(cluster):
                waits = [fail_master(cluster, client, fault) for _ in range(rounds)]
                summary = f"median {statistics.median(waits):.0f} ms, max {max(waits)} ms"
                print(f"default Java client, {rounds} x {fault.name} of the master: {summary}", flush=True)
            pause_client(cluster, client)
            print(client.communicate()[0], end="")
        finally:
            client.kill()
    return client.returncode == 0
