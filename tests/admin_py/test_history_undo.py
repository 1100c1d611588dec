"""What a purge says about its undo is true, and the undo restores exactly that purge."""

import json
import os
import pty
import random
import re
import shlex
import subprocess
import time
from contextlib import closing

import pytest

from cluster_handle import binary
from support.activemq.http import Jolokia
from support.brokers.nodes import WAIT_SECONDS, Cluster, until
from support.brokers.servers import Broker
from support.clients.bulk import Bulk
from support.clients.stomp import Client
from support.history import POLICY, entries, find
from support.seeds import SEED

QUEUE = "/queue/q"
STORE_BYTES = 4 << 20


def run(node, *arguments, code=0):
    done = node.command(*arguments)
    assert done.returncode == code, done.stdout + done.stderr
    return done.stdout + done.stderr


def undo_command(output):
    found = re.search(r"replicamq (history replay .*)", output)
    return found and shlex.split(found[1])


def send(node, numbers, size=10):
    with Bulk(node.address("stomp")) as client:
        client.send((f"{QUEUE}\nnumber:{it}" for it in numbers), "x" * size)


def consume(node):
    """Empties the queue, and returns the numbers of its messages."""
    depth = node.command_json("queue", "show", "q")["status"]["depth"]
    with closing(Client(node.address("stomp"))) as client:
        client.subscribe(QUEUE, ack="client", **{"activemq.prefetchSize": "30000"})
        frames = client.take(depth) if depth else []
        if frames:
            client.ack(frames[-1])
    return [int(it.headers["number"]) for it in frames]


class Operator:
    """Purges and undoes at random, and holds each printed count against the messages."""

    def __init__(self, node, seed):
        self.node, self.chance = node, random.Random(seed)
        self.sent, self.queued = 0, []
        # The command of each purge, and its messages that are not restored yet.
        self.purges = []
        run(node, "queue", "create", "q")

    def interrupted(self, *arguments):
        command = [binary(), *arguments, "--config", self.node.configuration]
        with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as running:
            time.sleep(self.chance.uniform(0.02, 0.15))
            self.node.kill()
            self.node.start()
            return running.communicate(timeout=WAIT_SECONDS)[0]

    def fill(self):
        consume(self.node)
        first, share = self.sent, self.chance.choice([0.05, 0.2, 0.475])
        for size in self.chance.choices([1_000, 10_000, 100_000], k=2):
            count = int(STORE_BYTES * share) // (size + 600)
            send(self.node, range(self.sent, self.sent + count), size)
            self.sent += count
        self.queued = list(range(first, self.sent))

    def purge(self):
        self.fill()
        if self.chance.random() < 0.3:
            command = undo_command(self.interrupted("queue", "purge", "q"))
            deleted = sorted(set(self.queued) - set(consume(self.node)))
            assert command or not deleted
            self.purges += [(command, deleted)] if deleted else []
            return
        predicted = run(self.node, "queue", "purge", "q", "--dry-run")
        output = run(self.node, "queue", "purge", "q")
        partial = re.search(r"History has only (\d+) ", output)
        kept = int(partial[1]) if partial else len(self.queued)
        assert partial or "History keeps them" in output
        promise = re.search(r"can restore (?:at least )?(\d+)|may keep none", predicted)
        assert promise and kept >= int(promise[1] or 0), predicted + output
        self.purges.append((undo_command(output), self.queued))
        if self.chance.random() < 0.5:
            assert self.undo(-1) == kept

    def undo(self, index):
        command, deleted = self.purges.pop(index)
        counted = self.node.command(*command, "--dry-run", "--json")
        if counted.returncode:
            assert "has nothing of operation" in counted.stderr
            return 0
        promised = json.loads(counted.stdout)
        assert promised["count"] + promised["trimmed"] == len(deleted)
        if self.chance.random() < 0.4:
            self.interrupted(*command)
            self.node.command(*command)
        else:
            run(self.node, *command, code=int(promised["trimmed"] > 0))
        assert consume(self.node) == deleted[promised["trimmed"] :]
        return promised["count"]


@pytest.mark.parametrize("limit", [None, "2MiB"])
@pytest.mark.parametrize("rounds", [6, pytest.param(60, marks=pytest.mark.long)])
def test_every_printed_promise_holds(tmp_path, limit, rounds):
    policy = f'{POLICY}history_bytes_max = "{limit}"' if limit else '[[policy]]\nqueue = ">"'
    limits = f'store_bytes_max = "{STORE_BYTES}"\n{policy}\nqueue_bytes_max = "{STORE_BYTES}"'
    with Broker(tmp_path, limits) as node:
        operator = Operator(node, f"{SEED} {limit}")
        for _ in range(rounds):
            operator.purge()
            if operator.purges and operator.chance.random() < 0.5:
                operator.undo(operator.chance.randrange(len(operator.purges)))


@pytest.mark.parametrize("command", ["queue purge q", "durable purge d --client-id c", "queue delete q"])
def test_an_answer_covers_only_the_messages_that_the_question_counted(start_broker, command):
    node = start_broker()
    run(node, "durable", "create", "d", "t", "--client-id", "c")

    def add(count):
        with Bulk(node.address("stomp")) as client:
            client.send([QUEUE, "/topic/t"] * count)

    def read_until(text):
        printed = ""
        while text not in printed:
            printed += os.read(terminal, 4096).decode()
        return printed

    add(3)
    terminal, device = pty.openpty()
    arguments = [binary(), *command.split(), "--config", node.configuration]
    # As a shell's job, the command leads a process group.
    job = subprocess.Popen(arguments, stdin=device, stdout=device, stderr=device, process_group=0)
    with job, open(terminal, "wb", 0) as keys:
        os.close(device)
        assert "(3 messages)" in read_until("[y/N]")
        add(20)
        keys.write(b"y\n")
        if "delete" in command:
            assert "20 more messages arrived" in read_until("[y/N]")
        else:
            assert "Deleted 3 messages" in read_until("To restore")


def test_a_purge_that_waits_for_a_master_prints_its_undo(tmp_path):
    with Cluster(tmp_path) as cluster:
        send(cluster.master_node(), range(3))
        survivor = cluster.replica_node()
        others = [name for name, node in cluster.nodes.items() if node is not survivor]
        for name in others:
            cluster.kill(name)
        command = [binary(), "queue", "purge", "q", "--config", survivor.configuration]
        with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as purge:
            cluster.restart(others[0])
            output = purge.communicate(timeout=WAIT_SECONDS)[0]
        assert "History keeps them" in output and undo_command(output), output


def test_a_deleted_queue_is_listed_and_a_mistyped_name_is_an_error(start_broker):
    node = start_broker(POLICY)
    send(node, range(3))
    first = undo_command(run(node, "queue", "purge", "q", "--selector", "number = '0'"))
    run(node, "queue", "delete", "q")
    assert [(it["destination"], it["entries"]) for it in node.command_json("history", "list")] == [(QUEUE, 3)]
    assert "1 purged\n  2 queue deleted" in run(node, "history", "replay", "q", "--dry-run")
    assert "does not exist" in run(node, "history", "replay", "qq", code=1)
    run(node, *first)
    assert consume(node) == [0]
    [line] = [it for it in node.log().splitlines() if "replay history" in it and "dry run" not in it]
    assert f"by operation {first[-1]} before position" in line


@pytest.mark.parametrize("verb", ["purge", "delete"])
def test_a_subscription_prints_its_undo(start_broker, verb):
    node = start_broker()
    run(node, "durable", "create", "audit", "t", "--client-id", "c")
    run(node, "topic", "send", "t", "price", "--property", "number=7")
    command = undo_command(run(node, "durable", verb, "audit", "--client-id", "c"))
    assert command[-2:] == ["--to", "QUEUE"]
    run(node, *command[:-1], "q")
    assert consume(node) == [7]


def test_a_removal_through_any_interface_can_be_undone_without_a_policy(tmp_path):
    with Broker(tmp_path) as node:
        jolokia = Jolokia(node)
        removals = [
            lambda: run(node, "queue", "purge", "q"),
            lambda: run(node, "queue", "delete", "q"),
            lambda: node.request("POST", "/api/v1/queues/q/purge", {}),
            lambda: node.request("DELETE", "/api/v1/queues/q"),
            lambda: jolokia.execute(jolokia.queue("q"), "purge"),
            lambda: jolokia.execute(jolokia.broker, "removeQueue", "q"),
        ]
        for number, remove in enumerate(removals):
            send(node, [number])
            remove()
        node.kill()
        run(node.start(), "history", "replay", "q")
        assert consume(node) == list(range(len(removals)))


def test_a_topic_can_be_deleted_right_after_its_subscription(start_broker):
    node = start_broker()
    run(node, "durable", "create", "audit", "t", "--client-id", "c")
    with Bulk(node.address("stomp")) as client:
        client.send(["/topic/t"] * 5_000)
    assert node.request("DELETE", "/api/v1/durables?client_id=c&name=audit").status == 204
    assert node.request("DELETE", "/api/v1/topics/t").status == 200
    assert "Replayed 5000 " in run(node, "history", "replay", "/topic/t", "--to", "q")


def test_a_replay_of_evicted_entries_fails(start_broker):
    node = start_broker(f'store_bytes_max = "{STORE_BYTES}"\n{POLICY}queue_bytes_max = "{STORE_BYTES}"')
    send(node, range(20), 100_000)
    run(node, "queue", "purge", "q")
    for queue in "ab":
        with Bulk(node.address("stomp")) as client:
            client.send([f"/queue/{queue}"] * 20, "x" * 103_000)
    until("the purge is evicted", lambda: not entries(node, "q"))
    run(node, "queue", "purge", "a")
    send(node, [0])
    assert consume(node) == [0]
    refusal = run(node, "history", "replay", "q", "--outcome", "purged", "--since", "1h", code=1)
    assert "lack of space" in refusal and "Replayed" not in refusal


def test_no_empty_filter_selects_everything(start_broker):
    node = start_broker(POLICY)
    flags = ("--since", "--until", "--outcome", "--selector", "--subscription")
    commands = [["history", "erase", "q", flag] for flag in flags]
    commands += [["queue", "purge", "q", "--selector"], ["queue", "move", "q", "r", "--selector"]]
    commands += [["durable", "purge", "d", "--selector"], ["connection", "close", "--of-user"]]
    for command in commands:
        done = node.command(*command, " ")
        assert done.returncode and "invalid value" in done.stderr, command


def test_the_timeline_names_the_cause_and_the_mover(start_broker):
    node = start_broker(POLICY)
    with closing(Client(node.address("stomp"))) as client:
        client.send(QUEUE, "late", expires="1", correlation_id="order")
    [expired] = until("it has expired", lambda: entries(node, "q", "--outcome", "expired"))
    assert expired["timeline"][-1]["text"] == "Dead-lettered to /queue/ActiveMQ.DLQ: expired"
    run(node, "queue", "retry")
    [waiting] = [it for it in find(node, " order\r") if it["state"] == "waiting"]
    assert waiting["timeline"][1]["text"].startswith("Retried from /queue/ActiveMQ.DLQ by ")
    assert "never records" in run(node, "history", "find", "other")


def test_a_delivery_by_an_earlier_master_is_not_stated_as_a_fact(tmp_path):
    with Broker(tmp_path, POLICY) as node:
        send(node, [0])
        with closing(Client(node.address("stomp"))) as client:
            client.subscribe(QUEUE, ack="client")
            client.take(1)
            node.kill()
        assert consume(node.start()) == [0]
        [entry] = entries(node, "q")
        assert entry["is_count_uncertain"] and entry["timeline"][-1]["text"].endswith("after at least 1 delivery")
