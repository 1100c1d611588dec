"""Traffic that runs through faults, and the checks that follow them."""

import contextlib
import itertools
import time
from typing import Any

import stomp

from stomp_failover import Producer, close, connect
from support.brokers.nodes import WAIT_SECONDS, until
from support.brokers.standbys import LONG_LEASE, Broker, Group
from support.networks.ledger import Receiver, Sender, Worker, duplicates

NUMBERS = itertools.count(1)
PROGRESS = 20
UNCONFIRMED_MAX = 50


def confirm_at(broker: Broker) -> float:
    """Sends a persistent message to this broker as soon as it serves, and returns the time of the receipt."""
    producer = Producer("tcp://{}:{}".format(*broker.address("stomp")), "/queue/probes", seconds=WAIT_SECONDS)
    with contextlib.closing(producer):
        producer.send(f"probe-{next(NUMBERS)}", b"probe")
        producer.flush()
    return float(producer.first_receipts[0])


class Witness(stomp.ConnectionListener):  # type: ignore[misc]
    """A producer that stays with the current master and never resends, so each receipt is that broker's promise."""

    def __init__(self, group: Group) -> None:
        self.group = group
        self.queue = f"/queue/witness.{next(NUMBERS)}"
        self.numbers = itertools.count(1)
        self.sent: dict[bytes, float] = {}
        self.confirmed: list[bytes] = []
        self.is_gone = False
        self.connection, _ = connect(group.stomp_addresses(), self.listener, time.monotonic() + WAIT_SECONDS)
        self.worker = Worker(self.step)

    def listener(self) -> "Witness":
        self.is_gone = False
        return self

    def step(self) -> None:
        if not self.is_gone and len(self.sent) - len(self.confirmed) < UNCONFIRMED_MAX:
            self.send()

    def send(self, text: bytes = b"") -> None:
        body = b"%06d%s" % (next(self.numbers), text)
        self.sent[body] = time.monotonic()
        with contextlib.suppress(stomp.exception.StompException, OSError, AttributeError):
            self.connection.send(self.queue, body, headers={"persistent": "true", "receipt": body.decode()})

    def on_connecting(self, address: tuple[str, int]) -> None:
        self.broker = self.group.brokers[self.group.stomp_addresses().index(address)]

    def on_receipt(self, frame: Any) -> None:
        self.confirmed.append(frame.headers["receipt-id"].encode())

    def on_disconnected(self) -> None:
        self.is_gone = True

    def progress(self) -> None:
        """Waits for more receipts, or for the end of the connection."""
        goal = len(self.confirmed) + PROGRESS
        until("the witness gets receipts", lambda: self.is_gone or len(self.confirmed) >= goal)

    def dismissed(self, deadline: float | None = None) -> None:
        """Waits until the broker closes the connection, and checks that nothing sent after `deadline` was confirmed."""
        until("the former master closes its client", lambda: self.is_gone)
        self.close()
        assert [body for body in self.confirmed if deadline and self.sent[body] > deadline] == []

    def check(self, stored: list[bytes]) -> None:
        assert sorted(set(self.confirmed) - set(stored)) == [], "confirmed messages are lost"
        assert len(stored) == len(set(stored)), "messages are stored twice"

    def close(self) -> None:
        self.worker.stop()
        close(self.connection)


class Load:
    """Two failover producers. One queue is consumed all the time, the other only by `check`."""

    def __init__(self, group: Group) -> None:
        self.group = group
        self.receiver = Receiver(group, "/queue/flowing")
        self.flowing = Sender(group, "/queue/flowing", self.receiver)
        self.waiting = Sender(group, "/queue/waiting")
        self.witnesses: list[Witness] = []

    def progress(self) -> None:
        self.receiver.progress(PROGRESS)

    def witness(self) -> Witness:
        self.progress()
        self.witnesses.append(Witness(self.group))
        self.witnesses[-1].progress()
        return self.witnesses[-1]

    def check(self) -> None:
        """Nothing confirmed is lost, repeated or reordered, and no message returned after its acknowledgement."""
        flowing, waiting = self.flowing.finish(), self.waiting.finish()
        until("the last message arrives", lambda: flowing[-1] in self.receiver.deliveries)
        for witness in self.witnesses:
            witness.close()
        # The remaining checks read what the store holds, and must not be interrupted by a lapse of the lease.
        self.group.stop()
        self.group.brokers[0].configure(lease=LONG_LEASE).start()
        until("the queue drains", lambda: self.group.depth("flowing") == 0)
        assert list(dict.fromkeys(self.receiver.deliveries)) == flowing
        # A message that returned after its acknowledgement was confirmed has been removed twice.
        assert duplicates(self.receiver) == []
        assert self.group.contents("/queue/waiting") == waiting
        for witness in self.witnesses:
            witness.check(self.group.contents(witness.queue))
        print(f"{len(flowing) + len(waiting) + sum(len(one.confirmed) for one in self.witnesses)} messages confirmed")

    def close(self) -> None:
        for witness in self.witnesses:
            witness.close()
        for sender in (self.flowing, self.waiting):
            sender.worker.stopping.set()
            sender.producer.close()
        self.receiver.worker.stopping.set()
        if self.receiver.session:
            close(self.receiver.session.connection)
