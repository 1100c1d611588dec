"""The options and the phases of a run: load with failovers, draining, and the verdict."""

import argparse
import shutil
import signal
import sys
import tempfile
import time
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path

from soak.clients import Clients
from soak.cluster import NODES, configure, nodes_in
from soak.failovers import SPARED, Failovers
from soak.judge import judge
from soak.report import ledger_table, levels_table
from soak.sampler import Sampler, is_running
from support.brokers.servers import ProtocolCluster
from support.java import programs as java

SAMPLE_SECONDS = 3.0
SAMPLES_PER_TERM_MIN = 20
# Below the default time between failovers, because a new master can end a stall and so hide it.
PAUSE_SECONDS_MAX = 60
DRAIN_SECONDS_MAX = 120
DRAIN_POLL_SECONDS = 0.5


def thread_counts(text: str) -> list[int]:
    counts = [] if text == "default" else [int(word) for word in text.split(",")]
    if len(counts) not in (0, 1, len(NODES)):
        raise argparse.ArgumentTypeError(f"give one number, {len(NODES)} numbers, or `default`")
    return counts * len(NODES) if len(counts) == 1 else counts


def parse(description: str) -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=description, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    add = parser.add_argument
    add("--minutes", type=float, default=30, help="duration of the load")
    add("--failover-seconds", type=float, default=75, help="time between failovers")
    add("--io-threads", type=thread_counts, default="0,2,2", help="one value, one for each node, or `default`")
    add("--speed", type=float, default=1, help="factor applied to the rate of every workload")
    add("--ledger-only", action="store_true", help="do not judge resources, for runs too short to level off")
    add("--keep", action="store_true", help="keep the samples and logs of a run that passes")
    return parser.parse_args()


class Run:
    def __init__(self, cluster: ProtocolCluster, options: argparse.Namespace) -> None:
        self.options, self.seconds = options, options.minutes * 60
        self.nodes = nodes_in(cluster.folder)
        self.started = time.monotonic()
        self.events = cluster.folder / "failovers.log"
        self.sampler = Sampler(list(self.nodes.values()), cluster.folder / "samples.csv")
        self.failovers = Failovers(cluster, self.nodes, self.log)
        self.clients = Clients(cluster.folder, cluster.settings()["JMS_URI"], options.speed, self.clock)

    def clock(self) -> float:
        return time.monotonic() - self.started

    def log(self, text: str) -> None:
        line = f"{self.clock():7.1f} {text}"
        print(line, file=sys.stderr)
        with self.events.open("a") as file:
            print(line, file=file)

    def exits(self) -> list[str]:
        with self.failovers.restarting:
            nodes = [f"{name} exited" for name, node in self.nodes.items() if not is_running(node)]
        return nodes + self.clients.exits()

    def watch(self, failovers: Future[None]) -> list[str]:
        """Samples until the time is up, or until the first failure."""
        ledger, pause_max = self.clients.ledger, min(PAUSE_SECONDS_MAX, self.seconds / 2)
        while self.clock() < self.seconds:
            time.sleep(min(SAMPLE_SECONDS, self.options.failover_seconds / SAMPLES_PER_TERM_MIN))
            self.sampler.sample(self.clock())
            if failures := self.exits() + ledger.violations() + ledger.stalls(self.clock(), pause_max):
                return failures
            if failovers.done():
                return [f"the failovers stopped: {failovers.exception()!r}"]
        return []

    def drain(self) -> list[str]:
        self.clients.drain()
        ledger, deadline = self.clients.ledger, self.clock() + DRAIN_SECONDS_MAX
        while ledger.losses() and self.clock() < deadline:
            time.sleep(DRAIN_POLL_SECONDS)
        return self.exits()

    def execute(self) -> list[str]:
        """Prints the tables, and returns the failures."""
        with self.clients, ThreadPoolExecutor(1) as pool:
            try:
                failures = self.watch(pool.submit(self.failovers.run, self.options.failover_seconds))
            finally:
                self.failovers.stop.set()
            is_complete = not failures
            if is_complete:
                failures = self.drain()
        if not is_complete:
            return failures
        ledger = self.clients.ledger
        counts = ", ".join(f"{count} by {kind}" for kind, count in self.failovers.counts.items())
        print(f"\n{self.options.minutes:g} minutes. Failovers: {counts or 'none'}.\n\n{ledger_table(ledger)}\n")
        if not self.options.ledger_only:
            verdict = judge(self.sampler.samples, self.seconds, SPARED)
            print(f"{levels_table(verdict)}\n")
            failures += verdict.failures
        return failures + ledger.violations() + ledger.losses()


def main(description: str) -> int:
    options = parse(description)
    # The nodes have their own sessions, so they must be stopped however the run ends.
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.default_int_handler)
    java.compile_sources()
    folder = Path(tempfile.mkdtemp(prefix="replicamq-soak-"))
    print(f"Samples and logs: {folder}", file=sys.stderr)
    cluster = configure(folder, options.io_threads)
    with cluster:
        failures = Run(cluster, options).execute()
    for failure in failures:
        print(f"FAILED: {failure}")
    if failures or options.keep:
        print(f"The samples and logs are in {folder}")
    else:
        shutil.rmtree(folder)
    if not failures:
        print("Passed.")
    return 1 if failures else 0
