"""Finding, replaying and erasing finished messages, with the command line and the API."""

import shlex
import tarfile
from contextlib import closing
from pathlib import Path

import pytest

from support.brokers.nodes import Standalone, until
from support.clients.bulk import Bulk
from support.clients.defining import PASSWORD, users
from support.clients.stomp import Client
from support.failover.observe import metric, problems
from support.history import POLICY, entries, find, replay

ACCESS = 'security_token = "a-token-for-these-tests"\noperator_groups = "ops"\nmonitor_groups = "viewers"\n'
POLICIES = """redeliveries_max = 1
dead_letter_expired = false
[[policy]]
queue = "bare"
history_bodies = false
[[policy]]
queue = "off"
history = "0s"
"""
OTTO = "--user", "otto", "--password", PASSWORD
FIXTURE = Path(__file__).with_name("history-v8.tar.gz")


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    accounts = users("otto") + users("shop", group="viewers")
    with Standalone(tmp_path_factory.mktemp("history"), ACCESS + accounts + POLICY + POLICIES) as running:
        yield running


@pytest.fixture
def shop(node, name):
    with closing(Client(node.address("stomp"), headers={"client-id": name}, username="shop", passcode=PASSWORD)) as it:
        yield it


def run(node, *arguments):
    done = node.command(*arguments)
    assert done.returncode == 0, done.stderr
    return done.stdout


@pytest.mark.long
def test_the_timeline_follows_a_message_through_a_dead_letter_queue(node, shop, name):
    def states():
        return sorted(it["outcome"] or it["state"] for it in find(node, name))

    shop.send(f"/queue/{name}", "order", correlation_id=name)
    run(node, "queue", "send", name, "reminder", "--correlation-id", name, "--delay", "2h")
    assert states() == ["scheduled", "waiting"]
    shop.subscribe(f"/queue/{name}", ack="client-individual")
    shop.nack(shop.take_next())
    frame = shop.take_next()
    assert states() == ["in_flight", "scheduled"]
    shop.nack(frame)
    assert states() == ["dead_letter", "dead_lettered", "scheduled"]
    run(node, "queue", "retry", "ActiveMQ.DLQ", *OTTO)
    shop.ack(shop.take_next())
    copies = {it["outcome"]: it for it in find(node, frame.headers["message-id"])}
    assert {outcome: (it["ended_by"]["user"], it["to"], it["deliveries"]) for outcome, it in copies.items()} == {
        "dead_lettered": ("shop", "/queue/ActiveMQ.DLQ", 2),
        "moved": ("otto", f"/queue/{name}", 0),
        "acknowledged": ("shop", "", 1),
    }
    assert f"Sent by shop, client {name}, at 127.0.0.1" in run(node, "history", "find", name)
    miss = run(node, "history", "find", "unknown")
    assert miss.startswith("Not found. Searched ") and "goes back" in miss


@pytest.mark.parametrize("verb", ["purge", "delete"])
def test_the_printed_command_undoes_a_deletion_once(node, shop, name, verb):
    bodies = [b"small", b"x" * 3_000_000, b"last"]
    shop.send(f"/queue/{name}", "purged on purpose")
    run(node, "queue", "purge", name)
    for body in bodies:
        shop.send(f"/queue/{name}", body, expires="9000000000000")
    undo = shlex.split(run(node, "queue", verb, name).split("To restore them: replicamq")[1])
    originals = [it["message"]["id"] for it in entries(node, name, "--limit", 3)]
    assert run(node, *undo, "--dry-run").startswith("Would replay 3 ")
    assert run(node, *undo, *OTTO).startswith("Replayed 3 ")
    assert "Skipped 3: replayed before" in run(node, *undo)
    shop.subscribe(f"/queue/{name}")
    frames = shop.take(3)
    assert [it.body for it in frames] == bodies
    assert [it.headers["replayOf"] for it in reversed(frames)] == originals
    assert all(it.headers["message-id"] not in originals and it.headers.get("expires", "0") == "0" for it in frames)
    audited = ("otto", "replay history", name, "count=3")
    assert any(all(word in line for word in audited) for line in node.log().splitlines())


@pytest.mark.long
def test_filters_choose_the_entries(node, shop, name):
    for number in range(6):
        shop.send(f"/queue/{name}", "x", color="red" if number % 2 else "blue", expires=str(int(number < 2)))
    run(node, "queue", "purge", name)
    third = entries(node, name)[2]["locator"]["position"]
    counts = {"--outcome expired": 2, "--outcome purged --selector color='red'": 2, "--since 1h": 6, "--until 1h": 0}
    for flags, count in (counts | {f"--position {third}": 1, f"--from-position {third}": 3}).items():
        assert len(entries(node, name, *flags.split())) == count == replay(node, name, "--again", *flags.split())
    for flags, error in {"--outcome mislaid": "unknown outcome", "--since then": "not a time"}.items():
        assert error in node.command("history", "list", name, *flags.split()).stderr


def test_each_durable_subscription_has_its_own_entry(node, shop, name):
    topic = f"/topic/{name}"
    for subscription in ("purged", "deleted", "waits"):
        run(node, "durable", "create", subscription, "--client-id", name, name)
    shop.send(topic, "price", correlation_id=name)
    run(node, "durable", "purge", "purged", "--client-id", name, *OTTO)
    run(node, "durable", "delete", "deleted", "--client-id", name)
    until("both have entries", lambda: len(entries(node, topic, "--outcome", "purged")) == 2)
    assert {it["subscription"].split(":")[1]: it["timeline"][1]["text"] for it in find(node, name)} == {
        "purged": "Purged by otto",
        "deleted": "Deleted with its subscription by admin",
        "waits": "Waiting",
    }
    assert "name a target queue" in node.command("history", "replay", topic).stderr
    assert replay(node, topic, "--subscription", "deleted", "--to", name) == 1
    shop.subscribe(f"/queue/{name}")
    assert shop.bodies(1) == [b"price"]


def test_bodies_replay_and_erasure_need_their_roles(node, shop, name):
    shop.send(f"/queue/{name}", "private text", correlation_id=name)
    run(node, "queue", "purge", name)
    viewer, operator = ({"login": (user, PASSWORD)} for user in ("shop", "otto"))
    found = node.get(f"/api/v1/message-history/find?id={name}", **viewer)
    body = f"/api/v1/message-body?kind=history&name={name}&position={found.json()['copies'][0]['locator']['position']}"
    assert "private text" not in found.text and node.get(body, **viewer).status == 403
    assert node.get(body, **operator).text == "private text"
    request = {"filter": {"destination": name}}
    for path, statuses in {"list": [200, 200], "replay": [403, 200], "erase": [403, 403]}.items():
        assert [
            node.request("POST", f"/api/v1/message-history/{path}", request, **it).status for it in (viewer, operator)
        ] == statuses
    while request:
        request = node.request("POST", "/api/v1/message-history/erase", request).json()["next"]
    assert find(node, name) == [] and node.get(body).status == 404


def test_nothing_promises_a_restore_without_bodies(node, shop):
    for queue in ("bare", "off"):
        shop.send(f"/queue/{queue}", "x")
        purge = node.command("queue", "purge", queue, "--selector", "JMSPriority >= 0")
        assert "Deleted 1 " in purge.stdout and "restore" not in purge.stdout
        assert "cannot be undone, because of the policy" in purge.stderr
    assert "Skipped 1: recorded without a body" in run(node, "history", "replay", "bare")
    assert "has no history" in node.command("history", "replay", "off").stderr


def test_a_replay_stops_at_a_full_queue_and_continues_later(start_broker):
    node = start_broker(POLICY + '[[policy]]\nqueue = "small"\nqueue_messages_max = 6')
    with Bulk(node.address("stomp")) as client:
        client.send(["/queue/q"] * 10)
    run(node, "queue", "purge", "q")
    error = node.command("history", "replay", "q", "--to", "small").stderr
    assert "Replayed 6 " in error and "full" in error
    assert replay(node, "q") == 4


@pytest.mark.long
@pytest.mark.parametrize("limits", [POLICY + 'history_bytes_max = "4MiB"', 'store_bytes_max = "4MiB"\n' + POLICY])
def test_the_oldest_entries_yield_to_new_messages(start_broker, limits):
    node = start_broker(limits)
    for number in range(12):
        with Bulk(node.address("stomp")) as client:
            client.send([f"/queue/q\ncorrelation-id:{number}"] * 10, "x" * 100_000)
        run(node, "queue", "purge", "q")
    until("history is trimmed", lambda: metric(node, "history_bytes") <= 4 << 20)
    assert (len(find(node, "0")), len(find(node, "11"))) == (0, 10)
    assert "/queue/q" in until("status reports it", lambda: problems(node).get("history_short"))


def test_a_message_from_before_history_has_no_sender_and_its_entry_expires(start_broker):
    node = start_broker()
    plain = node.configuration.read_text()
    run(node, "queue", "send", "q", "old")
    node.configuration.write_text(plain + POLICY)
    node.reload()
    run(node, "queue", "purge", "q")
    assert "unknown sender" in entries(node, "q")[0]["timeline"][0]["text"]
    node.configuration.write_text(plain + POLICY.replace("24h", "1s"))
    node.reload()
    until("the entry has expired", lambda: entries(node, "q") == [])
    assert "history_short" not in problems(node)


def test_a_backup_of_keyspace_8_has_its_history(tmp_path):
    """It has the purged messages "small" and a million x, which ann sent. The first was replayed to another queue."""
    with tarfile.open(FIXTURE) as archive:
        archive.extractall(tmp_path)
    node = Standalone(tmp_path / "node", POLICY.replace("24h", "36500d"))
    run(node, "restore", tmp_path / "backup")
    with node, closing(Client(node.address("stomp"))) as client:
        assert [it["sender"]["user"] for it in find(node, "order") if it["outcome"] == "purged"] == ["ann"] * 2
        assert replay(node, "q") == 1
        client.subscribe("/queue/q")
        assert client.bodies(1) == [b"x" * 1_000_000]
