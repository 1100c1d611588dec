"""Producers that find no room, at a broker with small queues, and the commands that make some."""

import json
import subprocess

import pytest
from cluster_handle import binary, clean_environment, free_ports, until

from support.clients.stomp import WAIT_SECONDS, Client, tool

POLICIES = """
[[policy]]
queue = "small.>"
queue_messages_max = 2

[[policy]]
queue = "small.strict"
send_fail_if_no_space = true
"""


class Broker:
    """One that stands alone, and the commands of its operator."""

    def __init__(self, folder, store):
        stomp, admin = free_ports(2)
        self.host = ("127.0.0.1", stomp)
        self.admin = f"127.0.0.1:{admin}"
        configuration = folder / "node.toml"
        configuration.write_text(
            f'directory = "{folder / "data"}"\nstomp = "tcp://127.0.0.1:{stomp}"\nopenwire = "none"\nadmin = "tcp://{self.admin}"\n{POLICIES}'
        )
        command = [str(binary()), "serve", "--config", str(configuration), "--store", store]
        self.process = subprocess.Popen(command, env=clean_environment())
        self.until(lambda: self.call("status").returncode == 0)

    def call(self, *arguments):
        return tool(*arguments, "--node", self.admin)

    def does(self, *arguments):
        """What a command says that succeeds."""
        done = self.call(*arguments)
        assert done.returncode == 0, done.stderr
        return done.stdout.splitlines()

    def queues(self):
        return {queue["name"]: queue for queue in json.loads(self.does("queue", "list", "--json")[0])}

    def until(self, condition):
        until("the broker reaches the expected state", condition, WAIT_SECONDS)

    def stop(self):
        self.process.terminate()
        self.process.wait(WAIT_SECONDS)


@pytest.fixture(scope="module")
def broker(tmp_path_factory, store):
    broker = Broker(tmp_path_factory.mktemp("alone"), store)
    yield broker
    broker.stop()


@pytest.fixture
def client(broker):
    made = []

    def make(**options):
        made.append(Client(broker.host, **options))
        return made[-1]

    yield make
    for one in made:
        one.close()


def send_on(producer, queue, numbers):
    """Without waiting for receipts, which are named like the messages."""
    for number in numbers:
        headers = {"persistent": "true", "receipt": f"m-{number}"}
        producer.connection.send(queue, str(number), headers=headers)


def test_a_producer_waits_until_a_consumer_makes_room(broker, client):
    producer, consumer = client(), client()
    send_on(producer, "/queue/small.a", range(5))
    broker.until(lambda: broker.queues().get("small.a", {}).get("waiting") == 1)
    assert producer.inbox.receipts == {"m-0", "m-1"}
    (waiting,) = json.loads(broker.does("status", "--json")[0])["waiting"]
    assert "/queue/small.a is full" in waiting["reason"]
    consumer.send("/queue/elsewhere", "others go on")
    consumer.subscribe("/queue/small.a", ack="client-individual", **{"activemq.prefetchSize": "1"})
    for number in range(5):
        (frame,) = consumer.take(1)
        assert frame.body == str(number).encode()
        consumer.ack(frame)
    producer.until(lambda: len(producer.inbox.receipts) == 5, "receipts")


def test_a_producer_that_hangs_up_takes_with_it_what_waits(broker, client):
    producer = client()
    # More than the broker reads of somebody who waits, and as much as the sockets take.
    send_on(producer, "/queue/small.b", range(1100))
    broker.until(lambda: broker.queues().get("small.b", {}).get("waiting") == 1)
    producer.close()
    broker.until(lambda: broker.queues()["small.b"]["waiting"] == 0)
    assert broker.queues()["small.b"]["depth"] == 2


def test_a_policy_refuses_instead(client):
    producer = client()
    send_on(producer, "/queue/small.strict", range(3))
    error = producer.expect_error()
    assert "queue_messages_max" in error


def test_operators_move_purge_pause_and_delete(broker, client):
    producer, consumer = client(), client()
    for number in range(1200):
        producer.connection.send("/queue/from", str(number), headers={"persistent": "true", "odd": str(number % 2)})
    producer.send("/queue/from", "last", odd="0")
    odd = ["queue", "move", "from", "to", "--selector", "odd = '1'"]
    assert broker.does(*odd, "--dry-run")[0] == "Would move 600 messages from from to to."
    assert broker.does(*odd) == ["Moved 600 messages from from to to."]
    assert broker.does("queue", "copy", "to", "third", "--max", "3") == ["Copied 3 messages from to to third."]
    assert [broker.queues()[name]["depth"] for name in ("from", "to", "third")] == [601, 600, 3]
    broker.does("queue", "pause", "to")
    consumer.subscribe("/queue/to")
    assert broker.queues()["to"]["is_paused"]
    refused = broker.call("queue", "delete", "to")
    assert refused.returncode != 0 and "consumers" in refused.stderr
    assert not consumer.inbox.frames
    broker.does("queue", "resume", "to")
    assert consumer.bodies(600) == [str(number).encode() for number in range(1, 1200, 2)]
    assert broker.does("queue", "purge", "from")[0] == "Deleted 601 messages from from."
    broker.does("queue", "delete", "from")
    assert "from" not in broker.queues()
    assert "queue list" in broker.call("queue", "purge", "from").stderr


def test_operators_end_a_durable_subscription_that_nobody_reads(broker, client):
    reader = client(headers={"client-id": "billing"})
    reader.subscribe("/topic/orders", **{"activemq.subscriptionName": "invoices"})
    delete = ["durable", "delete", "invoices", "--client-id", "billing"]
    assert "in use" in broker.call(*delete).stderr
    reader.close()
    producer = client()
    for number in range(3):
        producer.send("/topic/orders", str(number), persistent="true")
    (known,) = json.loads(broker.does("durable", "list", "--json")[0])
    assert (known["client_id"], known["topics"], known["depth"]) == ("billing", "/topic/orders", 3)
    assert broker.does(*delete, "--dry-run")[0] == "Would delete invoices with 3 pending messages."
    assert broker.does(*delete)[0] == "Deleted invoices with 3 pending messages."
    assert broker.does("durable", "list") == ["There are no durable subscriptions."]
