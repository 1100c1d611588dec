"""How fast a queue takes and gives messages when very many wait in it, against an empty one: a part of `make figures`."""

import subprocess
import sys
import time

from cluster_handle import binary, clean_environment

BODY_BYTES = 100
# The most that are sent and received in each turn, and how many turns the queues take.
COUNT = 500_000
TURNS = 5


def timed(count: int, *command: str) -> float:
    """Messages of one turn a second."""
    began = time.monotonic()
    subprocess.run([str(binary()), *command], env=clean_environment(), check=True, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    return count / (time.monotonic() - began)


def send(broker: str, queue: str, count: int) -> float:
    return timed(count, "send", "--broker", broker, queue, "--count", str(count), "--size", str(BODY_BYTES), "--in-flight", "500")


def receive(broker: str, queue: str, count: int) -> float:
    return timed(count, "receive", "--broker", broker, queue, "--count", str(count), "--prefetch", "1000")


def median(values: list[float]) -> float:
    return sorted(values)[len(values) // 2]


def figures(broker: str, resident_mib, depth: int) -> None:
    """Prints a table. The queues take turns, so that what else the machine does meets both."""
    empty, deep = "/queue/empty", "/queue/deep"
    print(f"  sending {depth:,} messages", file=sys.stderr, flush=True)
    began = time.monotonic()
    send(broker, deep, depth)
    filled = depth / (time.monotonic() - began)
    memory = resident_mib()
    count = min(COUNT, depth)
    turns = [[send(broker, queue, count) for queue in (empty, deep)] + [receive(broker, queue, count) for queue in (empty, deep)] for _ in range(TURNS)]
    sent_empty, sent_deep, received_empty, received_deep = (list(column) for column in zip(*turns))
    print(f"\n| messages/s, bodies of {BODY_BYTES} bytes | empty queue | {depth:,} waiting | ratio |\n|---|---|---|---|")
    for name, without, beside in (("sent", sent_empty, sent_deep), ("received", received_empty, received_deep)):
        ratio = median([deep / empty for empty, deep in zip(without, beside)])
        print(f"| {name} | {median(without):,.0f} | {median(beside):,.0f} | {ratio:.2f} |")
    print(f"\nThe broker's resident memory with {depth:,} messages waiting, sent at {filled:,.0f} a second: {memory:.0f} MiB.", flush=True)
