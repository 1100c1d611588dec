"""STOMP, AMQP and MQTT workers compete for jobs in two bridged groups, while the masters are killed."""

import random
from functools import partial

import pytest

from support.brokers.nodes import until
from support.clients import mqtt
from support.clients.workers import Ledger, MqttWorker, amqp_worker, connect_once, stomp_worker
from support.networks.ledger import Sender, Worker
from support.networks.network import settle
from support.seeds import SEED

REPLAY = '[[policy]]\nqueue = ">"\nreplay_when_no_consumers = true\n'
LEAD = 300
PROGRESS = 150
STOMP_WORKERS = [("1.0", "client"), ("1.1", "client"), ("1.1", "client-individual"), ("1.2", "client")]


class PacedSender(Sender):
    def __init__(self, member, destination, ledger):
        self.ledger = ledger
        super().__init__(member, destination)

    def send(self):
        if self.count - len(self.ledger.finished) < LEAD:
            super().send()
        else:
            self.producer.flush()


@pytest.mark.long
def test_the_workers_finish_every_job(network, long):
    east, west = network.group("east", REPLAY), network.group("west", REPLAY)
    east.dial(west, duplex=True)
    network.start()
    rng = random.Random(SEED)
    ledgers = {name: Ledger(rng) for name in ("stomp", "amqp", "mqtt")}
    with mqtt.Client("member-0", mqtt.V3_1_1, clean=False) as member:
        member.connect(west.stomp_address()).subscribe("$share/workers/mqtt")
    settle(east, west)

    # Queue workers move between the groups.
    everywhere = east.stomp_addresses() + west.stomp_addresses()
    plans = [(partial(stomp_worker, *kind), everywhere, "stomp") for kind in STOMP_WORKERS]
    plans += [(amqp_worker, everywhere, "amqp")] * 2
    plans += [(MqttWorker(f"member-{n}", 1 + n % 2), west.stomp_addresses(), "mqtt") for n in range(4)]
    workers = [Worker(partial(connect_once, work, ledgers[name], nodes, name)) for work, nodes, name in plans]
    kinds = {"stomp": "queue", "amqp": "queue", "mqtt": "topic"}
    senders = {name: PacedSender(east, f"/{kind}/{name}", ledgers[name]) for name, kind in kinds.items()}
    for worker in workers:
        network.callback(worker.stop)
    for worker in (*workers, *(it.worker for it in senders.values())):
        network.callback(worker.stopping.set)

    def progress():
        goals = {name: len(ledger.finished) + PROGRESS for name, ledger in ledgers.items()}
        for name, goal in goals.items():
            until(f"the {name} workers make progress", lambda name=name, goal=goal: len(ledgers[name].finished) >= goal)

    for group in (west, east) * (15 if long else 1):
        progress()
        group.fail_over(under_load=True)
    progress()
    sent = {name: set(sender.finish()) for name, sender in senders.items()}
    for name, jobs in sent.items():
        until(f"every {name} job is finished", partial(jobs.issubset, ledgers[name].finished))
    assert east.depth("ActiveMQ.DLQ") == west.depth("ActiveMQ.DLQ") == 0
    print({name: (len(jobs), len(ledgers[name].finished)) for name, jobs in sent.items()})
