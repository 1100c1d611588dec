"""A ledger of Proton's reconnecting clients through master kills."""

import threading

import pytest
from proton import Delivery, Link, Message, symbol
from proton.handlers import MessagingHandler
from proton.reactor import Backoff, Container

from support.brokers.nodes import WAIT_SECONDS, until
from support.clients.amqp import Amqp

WINDOW = 50


class Ledger(MessagingHandler):
    """Sends and consumes without pause. A message is finished once the broker has settled its acceptance."""

    def __init__(self, urls, queue):
        super().__init__(prefetch=WINDOW, auto_accept=False, auto_settle=False)
        self.urls, self.queue = urls, queue
        self.sent, self.unconfirmed, self.outcomes = 0, {}, {}
        self.accepted, self.received, self.finished, self.violations = set(), set(), set(), []
        self.is_sending, self.is_running = True, True

    def on_start(self, event):
        backoff = Backoff(initial=0.05, factor=1.0)
        self.connection = event.container.connect(urls=self.urls, reconnect=backoff)
        self.sender = event.container.create_sender(self.connection, self.queue, name="out")
        receiver = event.container.create_receiver(self.connection, self.queue, name="in")
        receiver.rcv_settle_mode = Link.RCV_SECOND
        self.on_timer_task(event)

    def on_timer_task(self, event):
        if self.is_running:
            event.container.schedule(0.05, self)
        else:
            self.connection.close()

    def on_disconnected(self, event):
        # Their fate is unknown, so the ledger allows them to arrive or not.
        self.unconfirmed.clear()
        self.outcomes.clear()

    def on_sendable(self, event):
        while self.is_sending and self.sender.credit and len(self.unconfirmed) < WINDOW:
            self.sent += 1
            self.unconfirmed[self.sender.send(Message(body=self.sent, durable=True))] = self.sent

    def on_message(self, event):
        number = event.message.body
        if number in self.finished:
            self.violations.append(f"{number} came again after the broker settled it")
        if number in self.received and not event.message.delivery_count:
            self.violations.append(f"{number} came again with a delivery count of 0")
        self.received.add(number)
        self.outcomes[event.delivery] = number
        event.delivery.update(Delivery.ACCEPTED)

    def on_settled(self, event):
        if (number := self.outcomes.pop(event.delivery, None)) is not None:
            self.finished.add(number)
        elif (number := self.unconfirmed.pop(event.delivery, None)) is not None:
            if event.delivery.remote_state == Delivery.ACCEPTED:
                self.accepted.add(number)
            else:
                self.violations.append(f"{number} was not accepted")
        event.delivery.settle()
        self.on_sendable(event)


@pytest.mark.long
def test_open_lists_the_nodes(cluster):
    with Amqp(cluster.master_node().amqp_url) as client:
        servers = client.connection.remote_properties[symbol("failover-server-list")]
    assert {(one["network-host"], one["port"], one["scheme"]) for one in servers} == {
        (*address, "amqp") for address in cluster.addresses("amqp")
    }


def test_ledger_through_master_kills(cluster, name, long):
    ledger = Ledger(["amqp://{}:{}".format(*address) for address in cluster.addresses("amqp")], name)
    thread = threading.Thread(target=Container(ledger).run, daemon=True)
    thread.start()

    def progress():
        goal = len(ledger.finished) + 300
        until("messages flow", lambda: len(ledger.finished) >= goal)

    try:
        for kill in range(15 if long else 1):
            if kill:
                cluster.heal()
            progress()
            cluster.kill_master()
        progress()
        ledger.is_sending = False
        until("every accepted message arrives", lambda: not ledger.unconfirmed and ledger.accepted <= ledger.received)
        until("the queue is empty", lambda: cluster.depth(name) == (0, 0))
    finally:
        ledger.is_running = False
        thread.join(WAIT_SECONDS)
    assert ledger.violations == []
    print(f"{len(ledger.accepted)} accepted of {ledger.sent} sent, {len(ledger.received)} received")
