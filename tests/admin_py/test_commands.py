"""The commands that inspect and change a broker through the admin port, with stomp.py as the client."""

import base64
import json
import subprocess
import time
from pathlib import Path

import pytest

from support.brokers.nodes import WAIT_SECONDS, Standalone, replicamq, until
from support.clients.logins import CLASS_PATH
from support.clients.stomp import Client
from support.java.launch import java_command

POLICIES = """
populate_jmsx_user_id = true

[[policy]]
queue = "small.>"
queue_messages_max = 1

[[policy]]
queue = "patient.>"
redelivery_delay = "1h"

[[policy]]
queue = "failing.>"
redeliveries_max = 0
dead_letter_queue = "DLQ.*"

[[policy]]
topic = "lossy.>"
pending_messages_max = 2
"""


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with Standalone(tmp_path_factory.mktemp("commands"), POLICIES) as started:
        yield started


@pytest.fixture
def connect(node):
    clients = []

    def connected(to=node, **headers):
        clients.append(
            Client(to.address("stomp"), headers={key.replace("_", "-"): value for key, value in headers.items()})
        )
        return clients[-1]

    yield connected
    for client in clients:
        client.close()


def text(node, *arguments, **options):
    done = node.command(*arguments, **options)
    assert done.returncode == 0, done.stderr
    return done.stdout


def ask(node, *arguments, **options):
    return json.loads(text(node, *arguments, "--json", **options))


def refusal(node, *arguments):
    done = node.command(*arguments)
    assert done.returncode == 1, done.stdout + done.stderr
    return done.stderr


def content(message):
    return message["body"]["text"].encode() or base64.b64decode(message["body"]["data"])


def bodies(node, queue, *options):
    return [content(message) for message in ask(node, "queue", "browse", queue, *options)]


def stall(node, name, code, kind="queue"):
    """Waits until this is the only stall, and returns its summary."""

    def only():
        found = ask(node, kind, "show", name)["stalls"]
        return found[0] if [one["code"] for one in found] == [code] else None

    found = until(f"{name} has the stall {code}", only)
    assert found["remedy"]
    return found["summary"]


def one_at_a_time(client, queue, **headers):
    client.subscribe(queue, ack="client-individual", **{"activemq.prefetchSize": "1"}, **headers)


@pytest.mark.long
def test_queues_are_searched_and_sorted(node, connect, name):
    client = connect()
    for suffix, depth in [("a", 1), ("b", 3), ("c", 2)]:
        for _ in range(depth):
            client.send(f"{name}.{suffix}", "x")

    def listed(*options):
        return "".join(one["name"][-1] for one in ask(node, "queue", "list", "--search", name.upper(), *options))

    assert [listed(), listed("--reverse"), listed("--sort", "depth"), listed("--sort", "depth", "--max", 1)] == [
        "abc",
        "cba",
        "bca",
        "b",
    ]
    assert listed("--sort", "oldest") == "abc"
    assert "ENQUEUED" in text(node, "queue", "list", "--sort", "enqueued")


def test_browsing_shows_every_message_and_consumes_none(node, connect, name):
    assert "does not exist" in refusal(node, "queue", "browse", name)
    assert ask(node, "queue", "list", "--search", name) == []
    client = connect()
    for number in range(4):
        client.send(
            name, f"m{number}", persistent=str(number % 2 == 1).lower(), priority=str(number), odd=str(number % 2)
        )
    client.subscribe(name, ack="client-individual", **{"activemq.prefetchSize": "2"})
    delivered = client.take(2)
    shown = ask(node, "queue", "browse", name)
    assert [(one["priority"], one["persistent"], one["is_in_flight"]) for one in shown] == [
        (0, False, True),
        (1, True, True),
        (2, False, False),
        (3, True, False),
    ]
    assert [one["id"] for one in shown[:2]] == [frame.headers["message-id"] for frame in delivered]
    assert bodies(node, name, "--selector", "odd = '1'") == [b"m1", b"m3"]
    assert bodies(node, name, "--from", shown[1]["position"], "--max", 2) == [b"m1", b"m2"]
    assert content(ask(node, "queue", "browse", name, "--id", shown[2]["id"])) == b"m2"
    assert "no such message" in refusal(node, "queue", "browse", name, "--id", "it's not there")
    assert "selector" in refusal(node, "queue", "browse", name, "--selector", "odd =")
    over_stomp = replicamq(
        "browse", name, "--selector", "odd = '0'", "--broker", "tcp://{}:{}".format(*node.address("stomp"))
    )
    assert over_stomp.stdout.split() == ["m0", "m2"], over_stomp.stderr


def test_a_large_body_is_cut_or_left_out(node, connect, name):
    body = bytes(range(256)) * 6_000
    connect().send(name, body)
    for limit in [0, 10, 600_000, len(body)]:
        [shown] = ask(node, "queue", "browse", name, "--body-bytes", limit)
        assert content(shown) == body[:limit]
        assert [shown["body"][key] for key in ("kind", "length", "is_truncated")] == [
            "bytes",
            len(body),
            limit < len(body),
        ]


@pytest.mark.long
def test_the_bodies_of_the_java_client_are_decoded(node, name):
    program, url = Path(__file__).with_name("SendBodies.java"), "tcp://{}:{}".format(*node.address("openwire"))
    subprocess.run([*java_command(program, CLASS_PATH), url, name], check=True, timeout=2 * WAIT_SECONDS)
    shown = [message["body"] for message in ask(node, "queue", "browse", name)]
    assert shown[:7] == shown[7:], "compression makes no difference"
    short, large, data, entries, stream, serialized, _ = shown[:7]
    assert (short["text"], base64.b64decode(data["data"])) == ("a\0é🍕", b"\0\xff\2")
    assert (large["text"][:6], len(large["text"]), large["length"]) == ("large ", 4096, 1_200_006)
    assert entries["entries"] == [{"name": "price", "type": "double", "value": "1.5"}]
    assert [(one["type"], one["value"]) for one in stream["entries"]] == [("int", "7"), ("string", "seven")]
    assert base64.b64decode(serialized["data"]).startswith(b"\xac\xed")
    left_out = [message["body"] for message in ask(node, "queue", "browse", name, "--body-bytes", 0)]
    assert [one["kind"] for one in left_out] == ["text", "text", "bytes", "map", "stream", "object", "empty"] * 2
    assert not any(one["text"] or one["data"] or one["entries"] for one in left_out)
    assert left_out[8]["length"] == large["length"]
    for message in ask(node, "queue", "browse", name, "--body-bytes", 2 << 20):
        if message["body"]["kind"] == "text":
            download = node.get(f"/api/v1/message-body?kind=queue&name={name}&position={message['position']}")
            assert download.text == message["body"]["text"]


@pytest.mark.parametrize("persistent", ["true", "false"])
def test_one_message_is_copied_moved_and_deleted(node, connect, name, persistent):
    client = connect()
    for body in "abcd":
        client.send(name, body, persistent=persistent)
    first, second, third, _ = ask(node, "queue", "browse", name)
    text(node, "queue", "copy", name, f"{name}.to", "--position", first["position"])
    text(node, "queue", "purge", name, "--position", first["position"])
    text(node, "queue", "move", name, f"{name}.to", "--position", third["position"])
    text(node, "queue", "purge", name, "--id", second["id"])
    assert (bodies(node, name), bodies(node, f"{name}.to")) == ([b"d"], [b"a", b"c"])


def test_a_sent_message_reaches_a_consumer_with_its_fields(node, connect, name):
    options = [
        "--property",
        "table:int=7",
        "--priority",
        9,
        "--correlation-id",
        "c",
        "--type",
        "t",
        "--time-to-live",
        "1h",
    ]
    login = ["--user", "admin", "--password", "admin"]
    sent = ask(node, "queue", "send", name, "--file", "-", *options, *login, stdin="zwei Pizzen 🍕")
    text(node, "queue", "send", name, "--entry", "count:long=2", "--entry", 'tags:list=["a",1]')
    entries = ask(node, "queue", "browse", name)[1]["body"]["entries"]
    assert entries == [
        {"name": "count", "type": "long", "value": "2"},
        {"name": "tags", "type": "list", "value": '["a",1]'},
    ]
    client = connect()
    client.subscribe(name, selector="table = 7")
    [frame] = client.take(1)
    assert frame.body.decode() == "zwei Pizzen 🍕"
    fields = [frame.headers[key] for key in ("message-id", "priority", "correlation-id", "type", "JMSXUserID")]
    assert fields == [sent["id"], "9", "c", "t", "admin"]
    assert int(frame.headers["expires"]) - int(frame.headers["timestamp"]) == 3_600_000


def test_a_send_that_cannot_be_done_stores_nothing(node, name):
    queue = f"small.{name}"
    assert "wildcard" in refusal(node, "queue", "send", "a.>", "x")
    assert "list" in refusal(node, "queue", "send", "a,b", "x")
    assert "type int" in refusal(node, "queue", "send", queue, "x", "--property", "n:int=seven")
    text(node, "queue", "send", queue, "first")
    assert "queue_messages_max" in refusal(node, "queue", "send", queue, "second")
    text(node, "queue", "purge", queue)
    assert ask(node, "queue", "show", queue)["status"]["enqueued"] == 1


def test_a_queue_says_why_it_is_not_moving(node, connect, name):
    producer, picky, slow = connect(), connect(), connect(client_id="slow-worker")
    for body in "abc":
        producer.send(name, body)
    assert "3 waiting messages" in stall(node, name, "no_consumer")
    picky.subscribe(name, selector="color = 'red'")
    assert "color = 'red'" in stall(node, name, "no_selector_matches")
    one_at_a_time(slow, name)
    assert "slow-worker" in stall(node, name, "prefetch_full")
    assert "slow-worker" in text(node, "queue", "show", name)
    text(node, "queue", "pause", name)
    stall(node, name, "paused")
    text(node, "queue", "resume", name)
    for _ in range(3):
        slow.ack(*slow.take(1))
    assert "Nothing is holding up" in text(node, "queue", "show", name)


def test_a_full_consumer_holds_up_its_group(node, connect, name):
    owner, other = connect(client_id="group-owner"), connect()
    one_at_a_time(owner, name)
    other.send(name, "a", JMSXGroupID="g")
    owner.take(1)
    other.subscribe(name)
    other.send(name, "b", JMSXGroupID="g")
    assert "group-owner" in stall(node, name, "group_held")
    assert 'group_dispatch = "ordered"' in text(node, "queue", "show", name)
    assert [one["is_in_flight"] for one in ask(node, "queue", "browse", name)] == [True, False]


def test_a_delayed_redelivery_and_a_blocked_producer_are_stalls(node, connect, name):
    client, patient, small = connect(), f"patient.{name}", f"small.{name}"
    one_at_a_time(client, patient)
    client.send(patient, "a")
    client.nack(*client.take(1))
    stall(node, patient, "redelivery_delay")
    assert [(one["redeliveries"], one["is_in_flight"]) for one in ask(node, "queue", "browse", patient)] == [(1, False)]
    one_at_a_time(client, small, id="2")
    producer = connect(client_id="blocked")
    producer.send(small, "a")
    producer.connection.send(small, "b", headers={"persistent": "true"})
    assert "queue_messages_max" in stall(node, small, "producers_blocked")
    assert [one["is_blocked"] for one in ask(node, "connection", "list", "--search", "blocked")] == [True]
    text(node, "queue", "purge", patient)
    client.ack(*client.take(1))


def test_a_topic_names_its_slow_subscriber_and_is_deleted_without_it(node, connect, name):
    topic = f"/topic/lossy.{name}"
    assert [ask(node, "topic", "create", topic)["count"] for _ in range(2)] == [1, 0]
    subscriber = connect(client_id="slow-reader")
    one_at_a_time(subscriber, topic)
    for _ in range(4):
        text(node, "topic", "send", topic, "x")
    assert "behind by 2 messages and has lost 1" in stall(node, topic, "slow_subscriber", "topic")
    assert [(one["enqueued"], one["dropped"]) for one in ask(node, "topic", "list", "--search", name)] == [(4, 1)]
    assert "has subscribers" in refusal(node, "topic", "delete", topic)
    subscriber.with_receipt(subscriber.connection.unsubscribe, "1")
    text(node, "topic", "delete", topic)
    assert "does not exist" in refusal(node, "topic", "show", topic)


def test_a_created_durable_subscription_collects_for_its_client(node, connect, name):
    create = ["durable", "create", "invoices", name, "--client-id", name]
    assert [ask(node, *create, "--selector", "paid = 'no'")["count"] for _ in range(2)] == [1, 0]
    assert "another topic or selector" in refusal(node, *create)
    client = connect(client_id=name)
    for paid in ["yes", "no"]:
        client.send(f"/topic/{name}", paid, paid=paid)
    assert "keeps 1 message" in stall(node, name, "inactive_durable", "topic")
    assert ask(node, "topic", "show", name)["status"]["oldest_age_ms"] > 0
    assert "durable subscriptions" in refusal(node, "topic", "delete", name)
    one_at_a_time(client, f"/topic/{name}", selector="paid = 'no'", **{"activemq.subscriptionName": "invoices"})
    assert client.bodies(1) == [b"no"]
    [consumer] = ask(node, "consumer", "list", f"/topic/{name}")
    [durable] = [one for one in ask(node, "durable", "list") if one["client_id"] == name]
    assert (consumer["durable"], durable["connection"], durable["in_flight"]) == ("invoices", consumer["connection"], 1)


def test_dead_letters_are_grouped_and_retried_by_group(node, connect, name):
    client, queue = connect(), f"failing.{name}"
    letters = f"DLQ.{queue}"
    one_at_a_time(client, queue)
    client.send(queue, "rejected")
    client.nack(*client.take(1))
    for cause in ["order 17 isn't 100% valid", "order 4711 isn't 100% valid", "it's empty"]:
        client.send(letters, cause, original_destination=f"/queue/{name}", dlqDeliveryFailureCause=cause)
    assert ask(node, "queue", "show", letters)["status"]["is_dead_letter_queue"]
    largest, *others = groups = ask(node, "queue", "dead-letters", letters)
    assert (largest["origin"], largest["cause"], largest["count"]) == (f"/queue/{name}", "order * isn't *% valid", 2)
    assert {one["origin"] for one in others} == {f"/queue/{name}", f"/queue/{queue}"}
    assert [len(bodies(node, letters, "--selector", one["selector"])) for one in groups] == [2, 1, 1]
    text(node, "queue", "retry", letters, "--selector", largest["selector"])
    text(node, "queue", "retry", letters, "--position", 0)
    assert client.bodies(1) == [b"rejected"]
    assert (len(bodies(node, name)), bodies(node, letters)) == (2, [b"it's empty"])


def test_scheduled_messages_are_listed_and_deleted(node, connect, name):
    client = connect()
    plan = {"AMQ_SCHEDULED_DELAY": "7200000", "AMQ_SCHEDULED_PERIOD": "60000", "AMQ_SCHEDULED_REPEAT": "3"}
    client.with_receipt(client.connection.send, name, "later", headers=plan)
    text(node, "queue", "send", name, "sooner", "--delay", "1h")
    text(node, "queue", "send", name, "last", "--delay", "3h")
    jobs = ask(node, "scheduled", "list")
    assert [(job["destination"], job["repeat"]) for job in jobs] == [(f"/queue/{name}", repeat) for repeat in (0, 3, 0)]
    assert ask(node, "scheduled", "list", "--max", 2) == jobs[:2]
    assert "3 more, every 1m" in text(node, "scheduled", "list")
    text(node, "scheduled", "delete", jobs[1]["id"])
    assert "does not exist" in refusal(node, "scheduled", "delete", jobs[1]["id"])
    assert ask(node, "scheduled", "list") == [jobs[0], jobs[2]]
    assert (ask(node, "scheduled", "delete", "--all"), ask(node, "scheduled", "list")) == ({"count": 2}, [])


def test_text_from_clients_cannot_control_the_terminal(node, connect, name):
    evil = "\x1b[2J\u202e"
    client = connect(client_id=f"{name}\u202e")
    client.send(name, evil, note=evil, original_destination="/queue/a\u202e", dlqDeliveryFailureCause=evil)
    client.subscribe(name, selector=f"note = 'x{evil}'")
    commands = [("queue", "browse", name), ("queue", "browse", name, "--position", 0), ("queue", "show", name)]
    for command in [*commands, ("queue", "dead-letters", name), ("connection", "list"), ("consumer", "list")]:
        for printed in [text(node, *command), text(node, *command, "--json")]:
            assert "\x1b" not in printed and "\u202e" not in printed, command
        assert "\\u202e" in text(node, *command), command


@pytest.mark.long
def test_a_replica_closes_a_connection_of_the_master(cluster, connect, name):
    replica = cluster.replica_node()
    client = connect(cluster.master_node(), client_id=name)
    text(replica, "queue", "send", name, "job")
    one_at_a_time(client, name)
    client.take(1)
    [connection] = ask(replica, "connection", "list", "--search", name)
    assert [connection[key] for key in ("protocol", "transport", "consumers", "in_flight")] == ["stomp", "tcp", 1, 1]
    [consumer] = ask(replica, "consumer", "list", "--connection", connection["id"])
    assert [consumer[key] for key in ("name", "prefetch", "dispatched")] == [name, 1, 1]
    assert "master changed" in refusal(replica, "connection", "close", connection["id"], "--epoch", 1 << 40)
    text(replica, "connection", "close", connection["id"])
    until("the client is disconnected", lambda: client.inbox.gone)
    assert [one["is_in_flight"] for one in ask(replica, "queue", "browse", name)] == [False]
    assert "does not exist" in refusal(replica, "connection", "close", connection["id"])


@pytest.mark.long
def test_a_new_master_knows_created_queues_and_the_age_of_old_messages(cluster, name):
    replica = cluster.replica_node()
    text(replica, "queue", "create", f"{name}.empty")
    text(replica, "queue", "send", name, "old")
    sent = time.time()
    text(replica, "cluster", "transfer")
    cluster.complete()
    waited_ms = (time.time() - sent) * 1000
    old, empty = ask(cluster.replica_node(), "queue", "list", "--search", name)
    assert old["oldest_age_ms"] >= int(waited_ms) > empty["oldest_age_ms"] == 0
