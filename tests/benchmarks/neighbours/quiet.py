"""The measured application: 100 persistent messages a second, each with a receipt, and one consumer."""

import math
import re
import select
import time
from dataclasses import dataclass

from benchmarks.comparison.results import percentiles
from support.clients.bulk import Bulk

RATE = 100
QUEUE = "/queue/quiet"
BODY = "x" * 1024
# A send without a receipt after this time counts as blocked.
PATIENCE_SECONDS = 5
RECEIPT = re.compile(rb"receipt-id:(\d+)\n")


@dataclass(frozen=True)
class Latencies:
    """In microseconds, of the sends that were confirmed."""

    confirmed: list[int]
    sent: int

    def cell(self) -> str:
        if missing := self.sent - len(self.confirmed):
            return f"**{missing} of {self.sent} blocked or failed**"
        return f"{math.ceil(percentiles(self.confirmed)['p99'] / 1000):,} ({math.ceil(max(self.confirmed) / 1000):,})"


class Quiet:
    def __init__(self, producer: Bulk, consumer: Bulk) -> None:
        self.producer, self.consumer = producer.socket, consumer.socket
        consumer.request(f"SUBSCRIBE\nid:1\nprefetch-count:1000\ndestination:{QUEUE}")
        self.producer.setblocking(False)

    def run(self, seconds: float) -> Latencies:
        """Each latency counts from the time at which its send was due, so that a stall counts for every send in it."""
        count, began = int(seconds * RATE), time.monotonic()
        sent, unwritten, unread = 0, b"", b""
        confirmed: list[int] = []
        while len(confirmed) < count and time.monotonic() < began + seconds + PATIENCE_SECONDS:
            while sent < count and time.monotonic() >= began + sent / RATE:
                unwritten += f"SEND\ndestination:{QUEUE}\npersistent:true\nreceipt:{sent}\n\n{BODY}\0".encode()
                sent += 1
            pause = max(0, began + sent / RATE - time.monotonic()) if sent < count else 1 / RATE
            writers = [self.producer] if unwritten else []
            readable, writable, _ = select.select([self.producer, self.consumer], writers, [], pause)
            try:
                if writable:
                    unwritten = unwritten[self.producer.send(unwritten) :]
                received = {one: one.recv(1 << 20) for one in readable}
            except ConnectionError:
                break
            frames, _, unread = (unread + received.get(self.producer, b"")).rpartition(b"\0")
            if b"" in received.values() or b"ERROR\n" in frames:
                break
            now = time.monotonic()
            confirmed += [int((now - began - int(number) / RATE) * 1e6) for number in RECEIPT.findall(frames)]
        return Latencies(confirmed, count)
