"""Ledgers of ActiveMQ's Java client across switchovers, over a link with 80 ms of round trip, cuts and packet loss."""

import random
import time
from contextlib import contextmanager

import pytest

from support.brokers.nodes import WAIT_SECONDS, until
from support.clients.jms import Jms, java_shell
from support.networks.ledger import Worker
from support.networks.network import static
from support.sites.checks import at_most_one_site_serves
from support.sites.wan import PacketLoss

ROUND_TRIP_SECONDS = 0.08
PACKET_LOSS = 0.02
KEPT, CONSUMED = "/queue/kept", "/queue/consumed"
CONFIGURATION = 'update_cluster_clients = true\nlog_retention_bytes = "2MiB"'
RECONNECT = "?initialReconnectDelay=10&maxReconnectDelay=100"


def master_uri(pair):
    """A client with this URI must learn all other addresses from the broker."""
    return static(pair.primary.serving().openwire, scheme="failover")


class DefaultClients:
    """A producer and a consumer with default settings.

    Each number goes to two queues. One is read only at the end, so that a duplicate cannot pass for a redelivery.
    """

    def __init__(self, pair):
        self.pair = pair
        shell = pair.enter_context(java_shell())
        self.producer, self.consumer = Jms(shell, pair.uri()), Jms(shell, master_uri(pair))
        self.consumer("subscribe", CONSUMED)
        self.count = 0
        self.worker = Worker(self.step)

    def step(self):
        for queue in (KEPT, CONSUMED):
            self.producer("send", queue, str(self.count))
        while (received := int(self.consumer("receive"))) != self.count:
            assert received < self.count
        self.count += 1

    def progress(self):
        goal = self.count + 50
        until("the clients make progress", lambda: self.count >= goal or self.worker.failure)
        assert not self.worker.failure

    def verify(self):
        self.worker.stop()
        print(f"\ndefault settings: {self.count} messages to each of two queues")
        assert [int(body) for body in self.pair.primary.drain(KEPT)] == list(range(self.count))
        until("every acknowledgement is stored", lambda: self.pair.primary.depth(CONSUMED) == 0)


class Drill:
    """Drill.java at full speed: queues, a durable subscription, temporary queues, local transactions and XA."""

    def __init__(self, pair):
        uris = [pair.uri() + RECONNECT, master_uri(pair) + RECONNECT]
        self.program = pair.enter_context(java_shell("replicamq.drill.Drill", "512m", uris))

    def progress(self):
        print(file=self.program.stdin, flush=True)
        answer = self.program.stdout.readline()
        assert answer == "more\n", answer + self.program.communicate(timeout=WAIT_SECONDS)[0]

    def verify(self):
        report = self.program.communicate()[0]
        print(f"\n{report}")
        assert self.program.returncode == 0, report


@contextmanager
def cut_link(pair):
    pair.wan.cut()
    yield
    pair.wan.restore()


@contextmanager
def silent_link(pair):
    pair.wan.freeze()
    yield
    pair.primary.wait(is_connected=False)
    pair.wan.restore()


@contextmanager
def primary_failover(pair):
    pair.primary.fail_over()
    yield


@contextmanager
def standby_failover(pair):
    pair.standby.fail_over()
    yield


@contextmanager
def standby_outage(pair):
    pair.standby.kill()
    yield
    pair.standby.start()


@contextmanager
def cut_switchover(pair):
    pair.sync()
    with pair.primary.spawn("site", "switchover", "--to", pair.standby.name) as command:
        until("the primary closes its ports", lambda: not pair.primary.is_serving())
        with cut_link(pair):
            time.sleep(ROUND_TRIP_SECONDS)
        output = command.communicate(timeout=2 * WAIT_SECONDS)[0]
    assert command.returncode == 0, output
    pair.swap()
    yield


@pytest.fixture
def loss():
    with PacketLoss() as namespace:
        yield namespace


def run(pair, loss, clients, rounds):
    """Each round is a list of faults, during which the clients must make progress, and ends with a switchover."""
    loss.apply(pair.wan, PACKET_LOSS)
    ledger = clients(pair.start())
    with at_most_one_site_serves(pair):
        ledger.progress()
        for faults in rounds:
            for fault in faults:
                with fault(pair):
                    ledger.progress()
            pair.sync()
            pair.switchover()
            ledger.progress()
    until("the link has lost packets", loss.dropped)
    ledger.verify()


def test_java_clients_follow_switchovers_between_cuts_and_crashes(loss, new_pair):
    pair = new_pair(CONFIGURATION, round_trip=ROUND_TRIP_SECONDS)
    run(pair, loss, DefaultClients, [[cut_link, standby_failover], [primary_failover]])


@pytest.mark.long
@pytest.mark.parametrize(
    ("clients", "nodes"),
    [(Drill, (1, 1)), (DefaultClients, (3, 3)), (Drill, (3, 1))],
    ids=["nodes", "clusters", "mixed"],
)
def test_java_clients_lose_nothing_through_many_faults(loss, new_pair, clients, nodes):
    faults = [cut_link, silent_link, primary_failover, standby_failover, standby_outage, cut_switchover] * 3
    random.Random(sum(nodes)).shuffle(faults)
    pair = new_pair(CONFIGURATION, nodes, ROUND_TRIP_SECONDS)
    run(pair, loss, clients, zip(faults[::2], faults[1::2], strict=True))
