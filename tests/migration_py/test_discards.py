"""Each reason for discarding a message is shared with ActiveMQ, chosen by the operator, or named as a difference.

A scenario loses the message `lost` and keeps its nearest neighbour, `kept`. It returns the bodies that arrive.
"""

import re
import subprocess
from contextlib import closing
from pathlib import Path

import pytest

from cluster_handle import ask, free_ports
from support.activemq.broker import PLAIN, ActiveMQ
from support.brokers.nodes import WAIT_SECONDS, Standalone, until
from support.clients import mqtt
from support.clients.stomp import Client

DOCS = Path(__file__).resolve().parents[2] / "docs"
DEAD_LETTERS = "/queue/ActiveMQ.DLQ"
DURABLE = {"activemq.subscriptionName": "d"}
ONE_AT_A_TIME = {"ack": "client-individual", "activemq.prefetchSize": "1"}
POLICIES = """
memory_bytes_max = "16MiB"
[[policy]]
queue = "full"
queue_messages_max = 1
[[policy]]
topic = "limited"
pending_messages_max = 1
[[policy]]
queue = "filtered"
forward_to = [{ to = "queue://selected", selector = "wanted = 'yes'" }]
[[policy]]
topic = "addressed"
recipient_property = "to"
"""


class Site:
    """A running broker of either kind."""

    def __init__(self, broker, port):
        self.broker, self.address = broker, ("127.0.0.1", port)

    def client(self, client_id=None):
        return closing(Client(self.address, headers={"client-id": client_id} if client_id else None))

    def send(self, destination, body, **headers):
        with self.client() as client:
            client.send(destination, body, **headers)

    def drain(self, destination):
        with self.client() as client:
            client.subscribe(destination, ack="client-individual")
            return until_marker(client, destination)

    def discarded(self):
        return ask(self.broker.configuration)["discarded"]

    def operate(self, *arguments):
        done = self.broker.command(*arguments)
        assert done.returncode == 0, done.stderr


def until_marker(client, destination):
    """Acknowledges and returns the bodies that the client receives before a message that it sends now."""
    client.send(destination, "marker")
    bodies = []
    while bodies[-1:] != ["marker"]:
        frame = client.take_next()
        client.ack(frame)
        bodies.append(frame.body.decode().strip())
    return bodies[:-1]


def expired(site):
    site.send("/queue/expired", "lost", expires="1", persistent="false")
    site.send("/queue/expired", "kept", expires="1")
    return site.drain("/queue/expired") + site.drain(DEAD_LETTERS)


def rejected(site):
    with site.client() as client:
        client.subscribe("/queue/rejected", ack="client-individual")
        for body, persistent in (("lost", "false"), ("kept", "true")):
            client.send("/queue/rejected", body, persistent=persistent)
            client.nack(client.take(1)[0], requeue="false")
    return site.drain("/queue/rejected") + site.drain(DEAD_LETTERS)


def temporary_gone(site):
    with site.client() as owner:
        owner.send("/temp-queue/t", "lost")
    with site.client() as owner:
        owner.send("/temp-queue/t", "kept")
        owner.subscribe("/temp-queue/t", ack="client-individual")
        return until_marker(owner, "/temp-queue/t") + site.drain(DEAD_LETTERS)


def no_subscriber(site):
    with site.client() as client:
        client.send("/topic/unheard", "lost")
        client.subscribe("/topic/unheard", ack="client-individual")
        client.send("/topic/unheard", "kept")
        return until_marker(client, "/topic/unheard") + site.drain(DEAD_LETTERS)


def subscriber_gone(site):
    with site.client() as client:
        for destination, body in (("/topic/left", "lost"), ("/queue/left", "kept")):
            client.subscribe(destination, ack="client-individual")
            client.send(destination, body)
            client.take(1)
            client.with_receipt(client.connection.unsubscribe, "1")
    return site.drain("/topic/left") + site.drain("/queue/left") + site.drain(DEAD_LETTERS)


def rolled_back(site):
    with site.client() as client:
        for body, end in (("lost", client.connection.abort), ("kept", client.connection.commit)):
            client.with_receipt(client.connection.begin, body)
            client.send("/queue/transacted", body, transaction=body)
            client.with_receipt(end, body)
    return site.drain("/queue/transacted")


def durable_deleted(site):
    """A new selector replaces the subscription, and the same one resumes it."""
    with site.client("c") as client:
        for selector, body in (("a IS NULL", "lost"), ("b IS NULL", "kept")):
            client.subscribe("/topic/durable", selector=selector, **DURABLE)
            client.with_receipt(client.connection.unsubscribe, "1")
            client.send("/topic/durable", body)
        client.subscribe("/topic/durable", ack="client-individual", selector="b IS NULL", **DURABLE)
        return until_marker(client, "/topic/durable")


def failover(site):
    with site.client() as client:
        client.subscribe("/queue/spilled", ack="client-individual")
        client.send("/queue/spilled", "lost".ljust(20 << 20), persistent="false")
        client.take(1)
        client.send("/queue/spilled", "kept")
        site.broker.stop()
    site.broker.start()
    return site.drain("/queue/spilled")


def slow_subscriber(site):
    with site.client() as client:
        client.subscribe("/topic/limited", **ONE_AT_A_TIME)
        for body in ("delivered", "lost", "kept"):
            client.send("/topic/limited", body)
        until("the limit applies", lambda: site.discarded()["slow_subscriber"])
        client.ack(client.take(1)[0])
        return until_marker(client, "/topic/limited")


def purged(site):
    site.send("/queue/purged", "lost", old="yes")
    site.send("/queue/purged", "kept")
    site.operate("queue", "purge", "purged", "--selector", "old = 'yes'")
    return site.drain("/queue/purged")


def queue_deleted(site):
    site.send("/queue/deleted", "lost")
    site.operate("queue", "delete", "deleted")
    site.send("/queue/deleted", "kept")
    return site.drain("/queue/deleted")


def schedule_removed(site):
    with site.client() as client:
        client.with_receipt(client.connection.send, "/queue/later", "lost", AMQ_SCHEDULED_DELAY="3600000")
        client.send("/queue/later", "kept")
        management = "/topic/ActiveMQ.Scheduler.Management"
        client.with_receipt(client.connection.send, management, "", AMQ_SCHEDULER_ACTION="REMOVEALL")
    return site.drain("/queue/later")


def session_ended(site):
    """A disconnection keeps a persistent session, and only the client's request for a clean one ends it."""

    def subscribe(*options):
        host, port = site.broker.address("mqtt")
        command = ["mosquitto_sub", "-h", host, "-p", str(port), "-i", "device", "-q", "1", "-t", "commands", *options]
        return subprocess.check_output(command, text=True, timeout=WAIT_SECONDS).split()

    subscribe("-c", "-E")
    site.send("/topic/commands", "lost")
    subscribe("-E")
    subscribe("-c", "-E")
    site.send("/topic/commands", "kept")
    return subscribe("-c", "-C", "1")


def unmatched(site):
    site.send("/queue/filtered", "lost")
    site.send("/queue/filtered", "kept", wanted="yes")
    return site.drain("/queue/selected")


def unwanted(site):
    with site.client("c") as client:
        client.subscribe("/topic/addressed", ack="client-individual", **DURABLE)
        client.send("/topic/addressed", "lost", to="other")
        client.send("/topic/addressed", "kept", to="c")
        return until_marker(client, "/topic/addressed")


def too_large(site):
    with mqtt.Client() as device:
        device.connect(site.broker.address("mqtt"), MaximumPacketSize=300).subscribe("small")
        site.send("/topic/small", "lost".ljust(300))
        site.send("/topic/small", "kept")
        return device.drain_texts("small")


def producer_gone(site):
    with site.client() as client:
        client.send("/queue/full", "kept")
        client.connection.send("/queue/full", "lost", persistent="true")
    until("the connection ends", lambda: site.discarded()["producer_gone"])
    with site.client() as client:
        client.subscribe("/queue/full", ack="client-individual")
        (first,) = client.take(1)
        client.ack(first)
        return [first.body.decode(), *until_marker(client, "/queue/full")]


def refused(site):
    site.send("/queue/wild.a", "kept")
    with pytest.raises(AssertionError, match="wildcard"):
        site.send("/queue/wild.*", "lost")
    return site.drain("/queue/wild.a")


def duplicate(site):
    for _ in range(2):
        site.send("/queue/repeated", "kept", duplicate_key="1")
    return site.drain("/queue/repeated")


AS_IN_ACTIVEMQ = [
    failover,
    expired,
    rejected,
    temporary_gone,
    no_subscriber,
    subscriber_gone,
    rolled_back,
    durable_deleted,
]
ON_REQUEST = [
    slow_subscriber,
    purged,
    queue_deleted,
    schedule_removed,
    session_ended,
    unmatched,
    unwanted,
    too_large,
    duplicate,
]
NOT_DISCARDS = {"acknowledged", "forwarded", "moved", "dead_lettered"}
# test_salvage.py has their scenario, which damages the store.
AFTER_A_SALVAGE = {"lost", "body_lost"}
# The rows of the differences page for defaults that discard where ActiveMQ does not.
DIFFERENCES = {
    producer_gone: "A send that flow control blocks when its connection ends",
    refused: "A send to a wildcard",
    expired: "A persistent message that expires for a non-durable subscriber",
    rejected: "A non-persistent message that an AMQP or STOMP consumer keeps rolling back",
}
SCENARIOS = list(dict.fromkeys([*AS_IN_ACTIVEMQ, *ON_REQUEST, *DIFFERENCES]))


@pytest.fixture
def replicamq(tmp_path):
    with Standalone(tmp_path, f'mqtt = "tcp://127.0.0.1:{free_ports(1)[0]}"\n{POLICIES}') as node:
        until("the last port opens", lambda: "listening for MQTT" in node.log())
        yield Site(node, node.address("stomp")[1])


@pytest.fixture(scope="module")
def activemq(tmp_path_factory):
    broker = ActiveMQ(tmp_path_factory.mktemp("activemq"), PLAIN, "256m", "stomp", "openwire")
    broker.start()
    yield Site(broker, broker.ports["stomp"])
    broker.stop()


@pytest.mark.parametrize("scenario", SCENARIOS)
def test_only_that_message_is_discarded(replicamq, scenario):
    assert scenario(replicamq) == ["kept"]
    counts = until("the discard is counted", lambda: {key: n for key, n in replicamq.discarded().items() if n})
    assert counts == {scenario.__name__: 1}


@pytest.mark.long
@pytest.mark.parametrize("scenario", AS_IN_ACTIVEMQ)
def test_activemq_discards_the_same_message(activemq, scenario):
    assert scenario(activemq) == ["kept"]


def test_every_reason_has_a_scenario_and_every_difference_is_documented(replicamq):
    section = (DOCS / "monitoring.md").read_text().split("## Discarded messages")[1].split("\n## ")[0]
    documented = set(re.findall(r"^\| `(\w+)`", section, re.MULTILINE))
    assert documented == {it["reason"] for it in replicamq.broker.get("/api/v1/status").json()["removed"]}
    tested = {scenario.__name__ for scenario in SCENARIOS} | AFTER_A_SALVAGE
    assert documented - NOT_DISCARDS == set(replicamq.discarded()) == tested
    page = (DOCS / "activemq-differences.md").read_text()
    assert [row for row in DIFFERENCES.values() if f"\n| {row}" not in page] == []
