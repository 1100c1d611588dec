"""Competing consumers that fail jobs, answer out of order and disappear, with a ledger of their finished jobs."""

import random
from collections.abc import Callable
from contextlib import closing, suppress
from dataclasses import dataclass, field
from typing import Any

import paho.mqtt.client as paho
import proton
import stomp
from paho.mqtt.enums import CallbackAPIVersion

from stomp_failover import close
from support.brokers.nodes import Node, until
from support.brokers.servers import accepts
from support.clients.amqp import Amqp, LinkError
from support.clients.stomp import Client

Address = tuple[str, int]
# A worker leaves after this time without a job.
IDLE_SECONDS = 0.5
CLOSE_SECONDS = 3
JOBS_PER_CONNECTION_MAX = 150
# A failing job takes until this many have been prefetched.
BACKLOG = 4
FAILURE_RATE = 0.05
# The wrappers of the clients report a lost connection by a failed assertion.
DISCONNECTED = (OSError, AssertionError, stomp.exception.StompException, proton.ProtonException, LinkError)


def queue_status(node: Node, name: str) -> Any:
    return node.get(f"/api/v1/queues/{name}").json()["status"]


def remaining(node: Node, name: str) -> list[bytes]:
    """The bodies in a queue, once its consumers have gone."""
    until("the consumers have gone", lambda: not queue_status(node, name)["consumers"])
    with closing(Client(node.address("stomp"))) as client:
        depth = queue_status(node, name)["depth"]
        client.subscribe(f"/queue/{name}")
        return sorted(client.bodies(depth))


@dataclass
class Ledger:
    """The jobs of one queue or share. A job fails at most once, so none belongs in the dead-letter queue."""

    rng: random.Random
    finished: list[bytes] = field(default_factory=list)
    failed: set[bytes] = field(default_factory=set)

    def attempt(self, job: bytes) -> bool:
        if job not in self.failed and self.rng.random() < FAILURE_RATE:
            self.failed.add(job)
            return False
        self.finished.append(job)
        return True

    def turns(self) -> range:
        return range(self.rng.randint(1, JOBS_PER_CONNECTION_MAX))


def stomp_worker(version: str, mode: str, ledger: Ledger, address: Address, name: str) -> None:
    """After a failure, the worker aborts, finishes the job, acknowledges the same frame again, and leaves."""
    client = Client(address, version)
    try:
        client.subscribe(f"/queue/{name}", mode)
        for turn in ledger.turns():
            if len(frames := client.inbox.wait(turn + 1, IDLE_SECONDS)) <= turn:
                return
            frame = frames[turn]
            if not ledger.attempt(frame.body):
                client.inbox.wait(turn + BACKLOG, IDLE_SECONDS / 5)
                transaction = client.connection.begin()
                client.ack(frame, transaction=transaction)
                client.with_receipt(client.connection.abort, transaction)
                ledger.attempt(frame.body)
                client.ack(frame)
                return
            client.ack(frame)
    finally:
        close(client.connection)


def amqp_worker(ledger: Ledger, address: Address, name: str) -> None:
    with Amqp("amqp://{}:{}".format(*address)) as client:
        # Proton's close waits for its whole timeout if the broker dies meanwhile.
        client.blocking.timeout = client.container.timeout = CLOSE_SECONDS
        inbox = client.receiver(name)
        for _ in ledger.turns():
            inbox.link.flow(20 - inbox.link.credit - len(inbox.received))
            client.blocking.wait(lambda: inbox.received, IDLE_SECONDS)
            job = inbox.received.pop(ledger.rng.randrange(len(inbox.received)))
            job.settle(proton.Delivery.ACCEPTED if ledger.attempt(job.body) else proton.Delivery.MODIFIED, failed=True)


class MqttWorker:
    """A member with a persistent session. Paho keeps its half of the QoS 2 handshakes across connections."""

    def __init__(self, client_id: str, qos: int) -> None:
        self.qos = qos
        self.client = paho.Client(CallbackAPIVersion.VERSION2, client_id, clean_session=False, manual_ack=qos == 1)

    def __call__(self, ledger: Ledger, address: Address, name: str) -> None:
        def on_message(client: paho.Client, _data: object, message: paho.MQTTMessage) -> None:
            if self.qos == 2:
                ledger.finished.append(bytes(message.payload))
            elif ledger.attempt(bytes(message.payload)):
                client.ack(message.mid, message.qos)

        self.client.on_message = on_message
        self.client.connect(*address)
        self.client.subscribe(f"$share/workers/{name}", self.qos)
        try:
            for _ in ledger.turns():
                if self.client.loop(IDLE_SECONDS / 25) != paho.MQTT_ERR_SUCCESS:
                    return
        finally:
            self.client.disconnect()


def connect_once(work: Callable[[Ledger, Address, str], None], ledger: Ledger, nodes: list[Address], name: str) -> None:
    """Works on one connection, to any node that accepts it."""
    if masters := [address for address in nodes if accepts(address)]:
        with suppress(*DISCONNECTED):
            work(ledger, ledger.rng.choice(masters), name)
