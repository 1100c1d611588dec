"""Records each attempt to process an event, and checks that the events of one key were processed in sequence.

An event is written `KEY:NUMBER`, and its key is its message group. Times are nanoseconds of the monotonic clock, which
Python and Java share on Linux.
"""

import threading
import time
from collections import Counter, defaultdict
from collections.abc import Iterable
from dataclasses import dataclass

POLICY = """
[[policy]]
queue = ">"
group_dispatch = "ordered"
redeliveries_max = -1
redelivery_delay = "20ms"
redelivery_backoff = 2
redelivery_delay_max = "200ms"
"""
EXAMPLES_MAX = 5


@dataclass(frozen=True)
class Attempt:
    worker: str
    began: int
    ended: int
    succeeded: bool
    acknowledges_first: bool


def key_of(event: str) -> str:
    return event.partition(":")[0]


class Ledger:
    """Thread-safe."""

    def __init__(self) -> None:
        self.lock = threading.Lock()
        self.events: dict[str, list[str]] = defaultdict(list)
        self.attempts: dict[str, list[Attempt]] = defaultdict(list)
        self.unfinished: set[str] = set()
        self.shares: Counter[str] = Counter()
        self.kills: list[int] = []

    def create(self, keys: Iterable[str], count: int = 3) -> list[str]:
        """The next events of each key. Those of one key are adjacent, which gives them the best chance to overlap."""
        created = []
        with self.lock:
            for key in keys:
                for _ in range(count):
                    created.append(f"{key}:{len(self.events[key])}")
                    self.events[key].append(created[-1])
            self.unfinished.update(created)
        return created

    def record(self, event: str, attempt: Attempt) -> None:
        with self.lock:
            self.attempts[event].append(attempt)
            self.shares[attempt.worker] += 1
            if attempt.succeeded:
                self.unfinished.discard(event)

    def record_kill(self) -> None:
        self.kills.append(time.monotonic_ns())

    def check(self) -> Counter[str]:
        """Fails if an event is lost or out of order. Returns the figures of the run."""
        assert not self.unfinished, f"{len(self.unfinished)} are lost, such as {sorted(self.unfinished)[:EXAMPLES_MAX]}"
        figures = Counter(keys=len(self.events), kills=len(self.kills))
        faults = []
        for events in self.events.values():
            history = [self.attempts[event] for event in events]
            for index, attempts in enumerate(history):
                successes = sum(attempt.succeeded for attempt in attempts)
                figures.update(events=1, failures=len(attempts) - successes, repeats=successes - 1)
                earlier = history[index - 2] if index > 1 else []
                if index and (verdict := self.judge(earlier, history[index - 1], attempts)):
                    figures[verdict] += 1
                    if verdict == "violations":
                        faults.append(f"{events[index]}: {attempts} after {history[index - 1]}")
        assert not faults, f"{len(faults)} began too early: {faults[:EXAMPLES_MAX]}; kills at {self.kills}"
        assert self.kills or not figures["repeats"], figures
        return figures

    def judge(self, earlier: list[Attempt], previous: list[Attempt], current: list[Attempt]) -> str | None:
        """Takes the attempts at three consecutive events. Returns None if all work on `previous` preceded `current`."""
        began = min(attempt.began for attempt in current)
        if all(attempt.ended < began for attempt in previous):
            return None
        first = min((attempt for attempt in previous if attempt.succeeded), key=lambda attempt: attempt.ended)
        if began < first.ended:
            # A new master cannot know that a worker is still busy with a message that it has acknowledged.
            is_excused = first.acknowledges_first and self.has_kill(first.began, began)
            return "acknowledged_overlaps" if is_excused else "violations"
        # The previous event was finished in time. A worker can have a second copy only from a master that died while
        # that event was the first of its group.
        ends = [0 if attempt.acknowledges_first else attempt.ended for attempt in earlier if attempt.succeeded]
        return "stale_copies" if self.has_kill(min(ends, default=0), began) else "violations"

    def has_kill(self, after: int, before: int) -> bool:
        return any(after < kill < before for kill in self.kills)
