"""Continuous traffic with a record of what was confirmed, which tells a duplicate from a redelivery."""

import contextlib
import threading
import time
from collections import Counter
from collections.abc import Callable, Sequence
from typing import Any

import stomp

from stomp_failover import Producer, close, connect
from support.brokers.nodes import WAIT_SECONDS, until
from support.networks.network import Member, static

# Limits a producer to about 200 messages a second.
SEND_INTERVAL_SECONDS = 0.005
LEAD_MAX = 100


class Worker:
    """Repeats `step` in a thread. `stop` raises what the thread raised."""

    def __init__(self, step: Callable[[], None]) -> None:
        self.stopping = threading.Event()
        self.failure: Exception | None = None
        self.thread = threading.Thread(target=self.run, args=(step,), daemon=True)
        self.thread.start()

    def run(self, step: Callable[[], None]) -> None:
        try:
            while not self.stopping.wait(SEND_INTERVAL_SECONDS):
                step()
        except Exception as failure:
            self.failure = failure

    def stop(self) -> None:
        self.stopping.set()
        self.thread.join()
        if self.failure:
            raise self.failure


class Sender:
    """Sends numbered messages. A resend keeps its `_AMQ_DUPL_ID`, so the sender's own broker stores it once.

    With a `receiver`, it stays at most `LEAD_MAX` messages ahead of it.
    """

    def __init__(self, member: Member, destination: str, receiver: "Receiver | None" = None) -> None:
        self.receiver = receiver
        self.producer = Producer(static(*member.stomp_addresses(), scheme="failover"), destination)
        self.count = 0
        self.worker = Worker(self.send)

    def send(self) -> None:
        if self.receiver and self.count - len(self.receiver.deliveries) >= LEAD_MAX:
            self.producer.flush()
            return
        self.count += 1
        number = f"{self.count:06d}"
        self.producer.send(f"{self.producer.destination}-{number}", number.encode())

    def finish(self) -> list[bytes]:
        """The bodies of all messages, each of which has been confirmed."""
        self.worker.stop()
        self.producer.flush()
        self.producer.close()
        return [key.rsplit("-", 1)[1].encode() for key in sorted(self.producer.acknowledged)]


class Session(stomp.ConnectionListener):  # type: ignore[misc]
    """One connection of a `Receiver`."""

    def __init__(self, receiver: "Receiver") -> None:
        self.receiver = receiver
        self.connection: Any = None
        self.is_gone = False

    def on_message(self, frame: Any) -> None:
        self.receiver.deliveries.append(frame.body)
        self.receiver.arrivals.append(time.monotonic())
        with contextlib.suppress(stomp.exception.StompException, OSError, AttributeError):
            self.connection.ack(frame.headers["ack"], receipt=frame.body.decode())

    def on_receipt(self, frame: Any) -> None:
        self.receiver.removed.append(frame.headers["receipt-id"].encode())

    def on_disconnected(self) -> None:
        self.is_gone = True


class Receiver:
    """Consumes a queue across failovers, and asks for a receipt for each acknowledgement."""

    def __init__(self, member: Member, queue: str) -> None:
        self.member, self.queue = member, queue
        self.deliveries: list[bytes] = []
        self.arrivals: list[float] = []
        # The messages whose acknowledgement was confirmed. Each entry removed one stored copy.
        self.removed: list[bytes] = []
        self.session: Session | None = None
        self.worker = Worker(self.reconnect)

    def reconnect(self) -> None:
        if self.session is None or self.session.is_gone:
            deadline = time.monotonic() + WAIT_SECONDS
            connection, self.session = connect(self.member.stomp_addresses(), lambda: Session(self), deadline)
            assert self.session
            self.session.connection = connection
            with contextlib.suppress(stomp.exception.StompException, OSError, AttributeError):
                connection.subscribe(self.queue, id="1", ack="client-individual")

    def progress(self, count: int) -> None:
        goal = len(self.removed) + count
        until(f"{count} more messages of {self.queue} at {self.member.name}", lambda: len(self.removed) >= goal)

    def close(self) -> None:
        self.worker.stop()
        if self.session:
            close(self.session.connection)


def missing(sent: Sequence[bytes], *receivers: Receiver) -> list[bytes]:
    return sorted(set(sent).difference(*(receiver.deliveries for receiver in receivers)))


def duplicates(*receivers: Receiver) -> list[bytes]:
    """Messages that were removed twice. A redelivery is not among them: its earlier delivery removed nothing."""
    counts = Counter(body for receiver in receivers for body in receiver.removed)
    return [body for body, count in counts.items() if count > 1]
