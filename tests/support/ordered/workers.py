"""STOMP, AMQP and REST workers that report to a ledger, and the scenario that every kind of worker must pass."""

import random
import threading
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack, closing, suppress
from typing import Protocol

import proton

from support.brokers.nodes import Node, until
from support.brokers.servers import Address, accepts
from support.clients.amqp import Amqp
from support.clients.stomp import Client
from support.clients.workers import DISCONNECTED, FAILURE_RATE
from support.ordered.ledger import Attempt, Ledger, key_of
from support.seeds import SEED

WORK_SECONDS = 0.002
POLL_SECONDS = 0.1
KEYS = [f"order-{number}" for number in range(12)]


class Worker(Protocol):
    name: str

    def close(self) -> None:
        """Returns when the worker has left. It may be called again."""


class ThreadWorker:
    """Runs `consume` until it is closed, and again after each lost connection."""

    def __init__(self, ledger: Ledger, name: str, consume: Callable[["ThreadWorker"], None]) -> None:
        self.ledger, self.name = ledger, name
        self.rng = random.Random(f"{SEED} {name}")
        self.is_running = True
        self.thread = threading.Thread(target=self.run, args=(consume,), daemon=True)
        self.thread.start()

    def run(self, consume: Callable[["ThreadWorker"], None]) -> None:
        while self.is_running:
            with suppress(*DISCONNECTED):
                consume(self)

    def process(self, event: str, acknowledges_first: bool = False) -> bool:
        """Returns whether the work succeeded. A worker that cannot reject a message never fails."""
        began = time.monotonic_ns()
        time.sleep(WORK_SECONDS)
        succeeded = acknowledges_first or self.rng.random() >= FAILURE_RATE
        self.ledger.record(event, Attempt(self.name, began, time.monotonic_ns(), succeeded, acknowledges_first))
        return succeeded

    def close(self) -> None:
        self.is_running = False
        self.thread.join()


def connect(addresses: Sequence[Address]) -> Client:
    return Client(until("a master accepts clients", lambda: next(filter(accepts, addresses), None)))


def consume_stomp(addresses: Sequence[Address], queue: str, mode: str, worker: ThreadWorker) -> None:
    with closing(connect(addresses)) as client:
        client.subscribe(f"/queue/{queue}", mode)
        while worker.is_running and not client.inbox.gone:
            if len(client.inbox.wait(client.taken + 1, POLL_SECONDS)) > client.taken:
                frame = client.take_next()
                succeeded = worker.process(frame.body.decode(), acknowledges_first=mode == "auto")
                if mode != "auto":
                    (client.ack if succeeded else client.nack)(frame)


def consume_amqp(url: str, queue: str, worker: ThreadWorker) -> None:
    with Amqp(url) as client:
        inbox = client.receiver(queue)
        while worker.is_running:
            inbox.link.flow(10 - inbox.link.credit - len(inbox.received))
            with suppress(proton.Timeout):
                client.blocking.wait(lambda: inbox.received, POLL_SECONDS)
                job = inbox.received.pop(0)
                succeeded = worker.process(job.body.decode())
                job.settle(proton.Delivery.ACCEPTED if succeeded else proton.Delivery.MODIFIED, failed=True)
        client.sync()


def consume_rest(node: Node, queue: str, worker: ThreadWorker) -> None:
    response = node.get(f"/api/message/{queue}?type=queue&ack=client&readTimeout={int(POLL_SECONDS * 1000)}")
    if response.status == 200:
        action = "ack" if worker.process(response.text) else "nack"
        node.request("POST", f"/api/message?action={action}&ackId={response.headers['ack-id']}")


def send(addresses: Sequence[Address], destination: str, events: Sequence[str]) -> None:
    """Returns when the master has confirmed the events. Their duplicate keys make a second attempt safe."""

    def attempt() -> bool:
        with suppress(*DISCONNECTED), closing(connect(addresses)) as client:
            for event in events:
                headers = {"JMSXGroupID": key_of(event), "_AMQ_DUPL_ID": f"{destination} {event}", "persistent": "true"}
                if event == events[-1]:
                    client.with_receipt(client.connection.send, destination, event, headers=headers)
                else:
                    client.connection.send(destination, event, headers=headers)
            return True
        return False

    until("the events are confirmed", attempt)


def share_work(address: Address, destination: str, start: Callable[[Ledger, str], Worker]) -> None:
    """One worker serves every key. Two more join and get work, the first one leaves, and the order holds throughout."""
    ledger = Ledger()

    def run_round() -> None:
        send([address], destination, ledger.create(KEYS))
        until("every event is finished", lambda: not ledger.unfinished)

    with ExitStack() as stack:
        first = stack.enter_context(closing(start(ledger, "first")))
        run_round()
        added = [stack.enter_context(closing(start(ledger, name))) for name in ("second", "third")]

        def has_shared() -> bool:
            run_round()
            return all(ledger.shares[worker.name] for worker in added)

        until("the added workers get work", has_shared, seconds=30)
        first.close()
        run_round()
    ledger.check()


def retry_across(stomp: Callable[[], Address], queue: str, interrupt: Callable[[], object]) -> None:
    """An order waits behind its unfinished first event, before and after `interrupt`, while another goes on."""
    destination = f"/queue/{queue}"
    send([stomp()], destination, ["slow:0", "slow:1", "quick:0"])
    with closing(Client(stomp())) as worker:
        worker.subscribe(destination, "client-individual")
        slow, quick = worker.take(2)
        assert (slow.body, quick.body) == (b"slow:0", b"quick:0")
        worker.ack(quick)
        interrupt()
    send([stomp()], destination, ["quick:1"])
    with closing(Client(stomp())) as worker:
        worker.subscribe(destination, "client-individual")
        frames = {frame.body: frame for frame in worker.take(2)}
        assert set(frames) == {b"slow:0", b"quick:1"}
        worker.nack(frames[b"slow:0"])
        for expected in (b"slow:0", b"slow:1"):
            (frame,) = worker.take(1)
            assert frame.body == expected
            worker.ack(frame)
