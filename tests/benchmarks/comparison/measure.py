"""Measures a series: warms up its sides, lets them take turns, and keeps the machine quiet between runs."""

import os
import sys
import time
from collections import Counter, defaultdict
from contextlib import ExitStack
from dataclasses import dataclass, replace

from benchmarks.comparison import counters, peers
from benchmarks.comparison.contenders import PASSWORD, Contenders
from benchmarks.comparison.generators import Jms, Jvm, Lean, Report, Timing
from benchmarks.comparison.plan import BACKLOG, EIGHT, SLOW, STEADY_BACKLOG, Load, Series, Side, rotated
from benchmarks.comparison.results import (
    JIT_BUSY_CORES,
    STOLEN_CORES,
    Measured,
    Run,
    percentiles,
    stalls,
    steady_figures,
)
from cluster_handle import NotReached

RUN_WARM_UP_SHARE = 0.2
# A broker's first load may warm up this many times as long as the later ones.
FIRST_WARM_UP_FACTOR = 4
# In typical runs. Each round reconnects, and short rounds would mostly compile the code for that.
WARM_UP_ROUND_LENGTH = 5
JIT_QUIET_CORES = 0.05
QUIET_SECONDS = 0.04
QUIET_CORES = 0.2
SETTLE_SECONDS_MAX = 2
IDLE_SECONDS = 1
STEADY_WARM_UP_SHARE = 0.05


@dataclass(frozen=True)
class Effort:
    turns: int
    seconds: float
    backlog: int
    commit: str
    # The longest warm-up before a load, for each of a broker's JVMs.
    warm_up_seconds: float
    attempts: int


class Bench:
    def __init__(self, contenders: Contenders, effort: Effort) -> None:
        self.contenders, self.effort = contenders, effort
        self.lean, self.jms = Lean(contenders.folder), Jms(contenders.store, PASSWORD)
        # One JVM for each protocol, because loading one client library invalidates code compiled for another.
        self.own: dict[str, Jvm] = defaultdict(lambda: Jvm(peers.client_command))
        self.warm: set[Side] = set()

    def client_pids(self) -> list[int]:
        return [pid for client in (self.jms, *self.own.values()) for pid in client.pids()]

    def stop_clients(self) -> None:
        for client in (self.jms, *self.own.values()):
            client.stop()

    def generate(self, side: Side, load: Load, timing: Timing) -> Report:
        contender = self.contenders.get(side.broker)
        port = contender.ports[side.client, side.tls]
        try:
            if side.client == "jms":
                return self.jms.run(port, side.tls, load, timing)
            if side.client == "own":
                return self.own[contender.protocol].run(port, side.tls, load, timing, protocol=contender.protocol)
            return self.lean.run(contender.protocol, port, side.tls, load, timing)
        except NotReached as failure:
            raise NotReached(f"{side.key}: {failure}") from None

    def settle(self) -> None:
        """Waits for deferred work, such as compaction and unsynced writes, which would slow down the next broker."""
        pids = [pid for one in self.contenders.running.values() for pid in one.pids] + self.client_pids()
        deadline = time.monotonic() + SETTLE_SECONDS_MAX
        while time.monotonic() < deadline:
            before = counters.cpu_ns(pids)
            time.sleep(QUIET_SECONDS)
            if counters.cpu_ns(pids) - before < QUIET_CORES * QUIET_SECONDS * 1e9:
                break
        os.sync()

    def idle_cpu(self) -> Run:
        """The share of a core that each running broker uses without clients."""
        before = {name: counters.cpu_ns(one.pids) for name, one in self.contenders.running.items()}
        time.sleep(IDLE_SECONDS)
        used = {name: counters.cpu_ns(one.pids) - before[name] for name, one in self.contenders.running.items()}
        return {name: round(ns / 1e9 / IDLE_SECONDS, 4) for name, ns in used.items()}

    def compiling_ns(self, side: Side) -> Counter[str]:
        """The CPU time of each JIT compiler thread in the broker and the clients."""
        pids = self.contenders.get(side.broker).pids + self.client_pids()
        return sum((counters.thread_cpu_ns(pid, counters.JIT_THREADS) for pid in pids), Counter())

    def generate_with_jit_cores(self, side: Side, load: Load, timing: Timing) -> tuple[Report, float]:
        before, began = self.compiling_ns(side), time.monotonic_ns()
        report = self.generate(side, load, timing)
        return report, (self.compiling_ns(side) - before).total() / (time.monotonic_ns() - began)

    def warm_up_jvms(self, side: Side, load: Load, factor: int = 1) -> None:
        """Repeats a load until the JIT compilers of the broker and of the client have little left to do."""
        jvms = len(self.contenders.get(side.broker).pids) if side.broker in peers.VERSIONS else 1
        deadline = time.monotonic() + self.effort.warm_up_seconds * jvms * factor
        timing = Timing(0, WARM_UP_ROUND_LENGTH * self.effort.seconds)
        while time.monotonic() < deadline:
            if self.generate_with_jit_cores(side, load, timing)[1] < JIT_QUIET_CORES:
                return

    def warm_up(self, side: Side, load: Load) -> None:
        if side.broker == "activemq" or side.client == "own":
            if not any(one.broker == side.broker for one in self.warm):
                # More producers would take the cores away from the compilers. With slow syncs, however, one
                # producer sends too few messages to make them compile anything.
                self.warm_up_jvms(side, EIGHT if side.broker.startswith(SLOW) else Load(), FIRST_WARM_UP_FACTOR)
            if not load.count:
                self.warm_up_jvms(side, load)
        elif side not in self.warm and not side.broker.startswith("floor"):
            self.generate(side, EIGHT, Timing(0, self.effort.seconds / 2))
        self.warm.add(side)

    def run(self, series: Series, side: Side, load: Load) -> tuple[Run, list[int]]:
        """The figures of one run, and its latencies. Costs include the deferred work."""
        pids = self.contenders.get(side.broker).pids
        groups = {"master": pids[:1], "replicas": pids[1:]} if series.part in ("costs", "threads") else {}
        seconds = series.length * self.effort.seconds
        with ExitStack() as stack:
            traced = groups if series.part == "costs" else {}
            calls = {name: stack.enter_context(counters.system_calls(group)) for name, group in traced.items()}
            before = {name: counters.activity(group) for name, group in groups.items()}
            threads, cpu_ns = counters.thread_cpu_ns(pids[0], counters.NODE_THREAD), counters.cpu_ns(pids)
            timing = Timing(RUN_WARM_UP_SHARE * self.effort.seconds, seconds)
            stolen, began = counters.stolen_seconds(), time.monotonic()
            report, jit_cores = self.generate_with_jit_cores(side, load, timing)
            stolen_cores = (counters.stolen_seconds() - stolen) / (time.monotonic() - began)
            self.settle()
        if not report.per_second:
            raise NotReached(f"{side.key}: no message arrived in {seconds} s")
        totals = {"broker_us": (counters.cpu_ns(pids) - cpu_ns) / 1000}
        for name, group in groups.items():
            used = {figure: count - before[name][figure] for figure, count in counters.activity(group).items()}
            totals |= {f"{name}.{figure}": count for figure, count in (used | calls.get(name, {})).items()}
        if groups:
            totals["node_thread_ns"] = max(
                (counters.thread_cpu_ns(pids[0], counters.NODE_THREAD) - threads).values(), default=0
            )
        run = {"per_second": report.per_second, "p50_us": report.p50_us, "client_us": report.client_us}
        run |= {"jit_cores": round(jit_cores, 3), "stolen_cores": round(stolen_cores, 3)}
        return run | {key: round(total / report.messages, 3) for key, total in totals.items()}, report.latencies_us

    def run_warm(self, series: Series, side: Side) -> tuple[Run, list[int]]:
        """Repeats a run with busy JIT compilers or stolen CPU time, unless it drained a backlog."""
        for _ in range(1 if series.load.count else self.effort.attempts):
            run, latencies = self.run(series, side, self.load_of(series, side))
            if run["jit_cores"] <= JIT_BUSY_CORES and run.get("stolen_cores", 0) <= STOLEN_CORES:
                break
        return run, latencies

    def fill(self, side: Side, load: Load) -> None:
        filling = replace(load, producers=1, consumers=0, count=self.effort.backlog)
        filling = replace(filling, mode="TRANSACTED") if side.client == "jms" else replace(filling, window=200)
        self.generate(side, filling, Timing(0, 0))

    def load_of(self, series: Series, side: Side) -> Load:
        """Each turn drains its share of one backlog. The cluster has a backlog for each of its two clients."""
        if not series.load.count:
            return series.load
        queue = series.load.queue + ("-jms" if side.client == "jms" else "")
        return replace(series.load, count=self.effort.backlog // self.effort.turns, queue=queue)

    def measure_steady(self, series: Series) -> Measured:
        """One long run of each side, alone on the machine and on a new broker with a backlog in another queue."""
        # A quick trial shortens it as much as the backlog to drain.
        share = self.effort.backlog / BACKLOG.count
        seconds = series.length * share
        backlog = replace(STEADY_BACKLOG, count=round(STEADY_BACKLOG.count * share))
        measured = Measured(self.effort.commit, seconds, {}, backlog=backlog.count)
        for side in series.sides:
            self.contenders.keep_only()
            self.generate(side, backlog, Timing(0, 0))
            self.warm_up_jvms(side, replace(series.load, rate=0))
            self.settle()
            pids, timing = self.contenders.get(side.broker).pids, Timing(STEADY_WARM_UP_SHARE * seconds, seconds)
            before, rate = counters.cpu_ns(pids), series.load.rate
            with counters.stolen_each_second() as stolen:
                report = self.generate(side, series.load, timing)
            broker_us = round((counters.cpu_ns(pids) - before) / 1000 / report.messages, 3)
            measured.runs[side.key] = [
                {"per_second": report.per_second, "broker_us": broker_us, "client_us": report.client_us}
            ]
            for start, longest in stalls(report.latencies_us, rate):
                cores = stolen.get(int(report.began + start), 0)
                print(f"{side.key}: {longest // 1000} ms at {start:.0f} s, {cores:.2f} cores stolen", file=sys.stderr)
            measured.latency_us[side.key] = steady_figures(report.latencies_us, rate, report.began, stolen)
        self.contenders.keep_only()
        return measured

    def measure(self, series: Series) -> Measured:
        if series.part == "steady":
            return self.measure_steady(series)
        for side in series.sides:
            self.contenders.get(side.broker)
        for side in series.sides:
            self.warm_up(side, series.load)
            if series.load.count:
                self.fill(side, self.load_of(series, side))
        self.settle()
        runs: dict[str, list[Run]] = {side.key: [] for side in series.sides}
        samples: dict[str, list[int]] = {side.key: [] for side in series.sides}
        for turn in range(self.effort.turns):
            for side in rotated(series.sides, turn, self.effort.turns):
                run, latencies = self.run_warm(series, side)
                runs[side.key].append(run)
                samples[side.key] += latencies
        latency = {key: percentiles(sends) | {"sends": len(sends)} for key, sends in samples.items() if sends}
        backlog = self.effort.backlog if series.load.count else 0
        return Measured(self.effort.commit, round(series.length * self.effort.seconds, 2), runs, latency, backlog)
