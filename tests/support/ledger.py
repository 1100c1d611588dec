"""Records what each workload reports, and finds lost messages and stalled workloads.

A client process prints one event per line, as `WORKLOAD EVENT [DETAIL]`:

    confirmed NUMBER   the broker confirmed a persistent message
    received NUMBER    a consumer got that message intact
    progress           a step completed, and included a delivery or a response
    retry REASON       a step failed, as it may during a failover, and the workload reconnects
    violation REASON   something that no failover explains
"""

import threading
from collections.abc import Iterable
from dataclasses import dataclass, field

EXAMPLES_MAX = 5


@dataclass
class Account:
    confirmed: set[int] = field(default_factory=set)
    received: set[int] = field(default_factory=set)
    repeated: int = 0
    steps: int = 0
    retries: int = 0
    last_progress: float = 0.0
    longest_pause: float = 0.0
    violations: list[str] = field(default_factory=list)

    @property
    def missing(self) -> set[int]:
        return self.confirmed - self.received

    def pause(self, now: float) -> float:
        """The longest time without progress, including the time up to `now`."""
        return max(self.longest_pause, now - self.last_progress)


class Ledger:
    """Thread-safe. Times are seconds since the start of the run."""

    def __init__(self, workloads: Iterable[str]) -> None:
        self.accounts = {name: Account() for name in workloads}
        self.lock = threading.Lock()

    def record(self, line: str, now: float) -> None:
        name, event, *detail = line.split(maxsplit=2)
        with self.lock:
            account = self.accounts[name]
            match event:
                case "confirmed":
                    account.confirmed.add(int(detail[0]))
                case "received":
                    account.repeated += int(detail[0]) in account.received
                    account.received.add(int(detail[0]))
                case "progress":
                    account.steps += 1
                    account.longest_pause, account.last_progress = account.pause(now), now
                case "retry":
                    account.retries += 1
                case _:
                    account.violations.append(line.strip())

    def violations(self) -> list[str]:
        with self.lock:
            return [text for account in self.accounts.values() for text in account.violations[:EXAMPLES_MAX]]

    def stalls(self, now: float, pause_max: float) -> list[str]:
        with self.lock:
            return [
                f"{name} made no progress for {account.pause(now):.0f} s; the limit is {pause_max:.0f} s"
                for name, account in self.accounts.items()
                if account.pause(now) > pause_max
            ]

    def losses(self) -> list[str]:
        with self.lock:
            return [
                f"{name} did not receive {len(missing)} confirmed messages, such as {sorted(missing)[:EXAMPLES_MAX]}"
                for name, account in self.accounts.items()
                if (missing := account.missing)
            ]
