"""Runs the cases and prints their Markdown tables.

Forty clients each send and then receive 15 MiB at once, for which they need about 6 GiB of memory. A figure is the
kernel's high-water mark of the broker's resident memory. A case fails at 512 MiB, and a refusal at 1 s of CPU time.
"""

import argparse
import importlib
import os
import re
import signal
import sys
import tempfile
import traceback
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from benchmarks.budget.case import MIB, Case, Load, Refusal, Transfer
from cluster_handle import free_ports
from support.brokers.servers import Broker, make_certificates

MEMORY_MIB_MAX = 512
REFUSAL_SECONDS_MAX = 1.0
HEADINGS = {
    Transfer: "| Transfer | Peak while sending, MiB | Peak while receiving, MiB |\n|---|---:|---:|",
    Refusal: "| Input | Refusal | CPU time, s | Peak, MiB |\n|---|---|---:|---:|",
}


def all_cases() -> list[Case]:
    modules = sorted(path.stem for path in Path(__file__).parent.glob("*_cases.py"))
    return [case for module in modules for case in importlib.import_module(f"benchmarks.budget.{module}").CASES]


def proc_file(broker: Broker, name: str) -> Path:
    assert broker.process
    return Path(f"/proc/{broker.process.pid}/{name}")


def take_peak_mib(broker: Broker) -> int:
    """Returns the kernel's high-water mark of resident memory, and resets it to the current size."""
    kib = int(proc_file(broker, "status").read_text().split("VmHWM:")[1].split()[0])
    proc_file(broker, "clear_refs").write_text("5")
    return kib // 1024


def cpu_seconds(broker: Broker) -> float:
    user, system = proc_file(broker, "stat").read_text().rsplit(")", 1)[1].split()[11:13]
    return (int(user) + int(system)) / os.sysconf("SC_CLK_TCK")


@contextmanager
def new_broker(case: Case) -> Iterator[Broker]:
    count = case.configuration.count("{port}")
    ports = iter(free_ports(count) if count else [])
    configuration = re.sub(r"\{port\}", lambda _: str(next(ports)), case.configuration)
    with tempfile.TemporaryDirectory(prefix="budget-") as name:
        certificates = make_certificates(Path(name)) if case.tls else None
        with Broker(Path(name), configuration, certificates=certificates) as broker:
            try:
                yield broker
            except Exception:
                print(broker.log()[-2000:], file=sys.stderr)
                raise


def measure(case: Case, load: Load) -> tuple[list[str], bool]:
    """Returns the cells of the case's row, and whether it stayed within its budget."""
    with new_broker(case) as broker:
        if isinstance(case, Refusal):
            before = cpu_seconds(broker)
            refusal = case.attempt(broker)
            seconds, peak = cpu_seconds(broker) - before, take_peak_mib(broker)
            return [refusal, f"{seconds:.2f}", str(peak)], seconds < REFUSAL_SECONDS_MAX and peak < MEMORY_MIB_MAX
        peaks = []
        for phase in filter(None, (case.send, case.receive)):
            phase(broker, load)
            peaks.append(take_peak_mib(broker))
        return [*map(str, peaks), ""][:2], max(peaks) < MEMORY_MIB_MAX


def main(description: str) -> int:
    parser = argparse.ArgumentParser(description=description, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("words", nargs="*", help="run only the cases whose names contain one of these")
    parser.add_argument("--list", action="store_true", help="print the names of the cases")
    parser.add_argument("--kind", choices=("transfer", "refusal"), help="run only this kind of case")
    parser.add_argument("--clients", type=int, default=40, help="concurrent transfers (default 40)")
    parser.add_argument("--mib", type=float, default=15, help="the size of each transfer (default 15)")
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("interrupted"))
    cases = [case for case in all_cases() if any(word.lower() in case.name.lower() for word in options.words or [""])]
    cases = [case for case in cases if options.kind in (None, type(case).__name__.lower())]
    if not cases:
        parser.error("no case matches; --list prints their names")
    if options.list:
        print("\n".join(case.name for case in cases))
        return 0
    load, failed = Load(options.clients, int(options.mib * MIB)), []
    for kind, heading in HEADINGS.items():
        for index, case in enumerate(case for case in cases if type(case) is kind):
            if index == 0:
                print(f"\n{heading}", flush=True)
            try:
                cells, passed = measure(case, load)
            except Exception:
                traceback.print_exc()
                cells, passed = ["failed"], False
            print(f"| {' | '.join([case.name, *cells])} |", flush=True)
            if not passed:
                failed.append(case.name)
    if failed:
        print(f"\nFailed or over budget: {'; '.join(failed)}", file=sys.stderr)
    return 1 if failed else 0
