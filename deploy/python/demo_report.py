"""The progress lines and the final ledger that the demos print."""

import sys
from itertools import pairwise

from stomp_failover import Producer


def say(text: str = "") -> None:
    print(text, flush=True)


class Progress:
    """A line that moves on a terminal, a line a quarter elsewhere."""

    def __init__(self, what: str, total: int):
        self.what, self.total, self.shown = what, total, 0
        self.live = sys.stdout.isatty()

    def at(self, done: int) -> None:
        step = done * (100 if self.live else 4) // self.total
        if step == self.shown:
            return
        self.shown = step
        start, end = ("\r", "" if done < self.total else "\n") if self.live else ("", "\n")
        print(f"{start}  {self.what}: {done} of {self.total}", end=end, flush=True)


def ledger(producer: Producer, received: list[bytes], left: int, count: int, run: str) -> bool:
    numbers = [int(body.decode().removeprefix("发送的消息")) for body in received]
    acknowledged = {int(message_id.removeprefix(f"{run}-")) for message_id in producer.acknowledged}
    lost = sorted(acknowledged - set(numbers))
    duplicated = len(numbers) - len(set(numbers))
    reordered = sum(1 for before, after in pairwise(numbers) if after < before)
    say("\nLedger")
    for name, value in [
        ("sent", count),
        ("acknowledged", len(acknowledged)),
        ("received", len(numbers)),
        ("lost", len(lost)),
        ("duplicated", duplicated),
        ("out of order", reordered),
        ("left over", left),
    ]:
        say(f"  {name:<13}{value:>7}")
    if lost:
        say(f"  the first lost: 发送的消息{lost[0]}")
    return not lost and not duplicated and not reordered and not left and len(acknowledged) == count
