"""Importing a site's export neither doubles a backlog nor omits a message that only one site has."""

import json
import random

import pytest

from support.brokers.nodes import until
from support.clients.mqtt import Client
from support.networks.traffic import Durable, remaining

QUEUE = "/queue/orders"
LARGE = random.Random(48).randbytes(1_200_000)


def summary(site, *arguments):
    return json.loads(site.run(*arguments, "--json"))


def send(site, queue, text, headers):
    producer = site.client()
    producer.with_receipt(producer.connection.send, queue, text, headers={"persistent": "true", **headers})


def schedule(site, text):
    send(site, "/queue/reminders", text, {"AMQ_SCHEDULED_DELAY": "3600000"})


def scheduled(site):
    targets = summary(site, "export", "--force", "--output", site.folder / "state.rmq")["targets"]
    return sum(one["messages"] for one in targets if one["kind"] == "scheduled")


def export(site, name, *arguments):
    site.run("site", "export", "--output", site.folder / name, *arguments)
    return site.folder / name


def supersede(pair):
    pair.promote()
    pair.wan.restore()
    pair.standby.wait(role="superseded")


def test_equal_exports_are_imported_once_and_a_different_one_is_not_skipped(pair):
    east, west = pair.sites
    east.send(QUEUE, [b"old"])
    pair.sync()
    pair.wan.cut()
    east.send(QUEUE, [b"new"])
    schedule(east, "new")
    supersede(pair)
    assert summary(west, "import", export(east, "first"))["messages"] == 2
    assert west.drain(QUEUE) == [b"old", b"new"]
    again = summary(west, "import", export(east, "second"))
    assert (again["messages"], again["already_imported"]) == (0, 2)

    everything = summary(west, "import", export(east, "all", "--all"))
    assert "already delivered" in everything["warnings"][0]
    assert west.drain(QUEUE) == [b"old", b"new"]
    assert scheduled(west) == 1


@pytest.mark.parametrize("kept", ["west", pytest.param("east", marks=pytest.mark.long)])
def test_an_import_after_a_restore_adds_only_the_missing_messages(pair, kept):
    east, west = pair.sites

    def send_everywhere(text):
        east.send(QUEUE, [text.encode(), LARGE])
        east.send("/topic/prices", [text.encode()])
        schedule(east, text)
        with Client().connect(east.serving().mqtt) as client:
            client.publish("rooms", text, qos=2)
            client.publish("jobs", text)

    durable = Durable(east, "/topic/prices")
    for client_id, topic in [("display", "rooms"), ("worker", "$share/crew/jobs")]:
        with Client(client_id, clean=False).connect(east.serving().mqtt) as client:
            client.subscribe(topic, qos=2)
    send_everywhere("both")
    east.run("backup", east.folder / "backup")
    send_everywhere("west")
    pair.sync()
    east.erase()
    east.run("restore", east.folder / "backup")
    east.start()
    send_everywhere("east")
    west.wait(state="blocked")
    if kept == "west":
        supersede(pair)
    target, source = (west, east) if kept == "west" else (east, west)

    file = export(source, "all")
    imported = summary(target, "import", file)
    # The restored site leaves out the messages of its backup.
    assert (imported["messages"], imported.get("already_present")) == (6, 6 if kept == "east" else None)
    texts = ["both", target.name, source.name]
    assert target.drain(QUEUE) == [body for text in texts for body in (text.encode(), LARGE)]
    for client_id, topic in [("display", "rooms"), ("worker", "jobs")]:
        with Client(client_id, clean=False).connect(target.serving().mqtt) as client:
            assert client.drain_texts(topic) == texts
    assert scheduled(target) == 3
    if kept == "east":
        assert remaining(durable.attach(), east, "/topic/prices") == [text.encode() for text in texts]
    assert summary(target, "import", file)["messages"] == 0


def test_delivery_state_is_ignored_but_an_equal_id_is_not_enough(pair):
    east, west = pair.sites
    east.send("/queue/delivered", [b"both"])
    send(east, "/queue/ticks", "tick", {"AMQ_SCHEDULED_PERIOD": "200", "AMQ_SCHEDULED_REPEAT": "1000"})
    pair.sync()
    pair.wan.cut()
    send(east, QUEUE, "east", {"message-id": "reused"})
    supersede(pair)
    send(west, QUEUE, "west", {"message-id": "reused"})
    west.consumer("/queue/delivered", ack="client-individual").take(1)
    ticks = west.depth("/queue/ticks")
    until("the job fires at west", lambda: west.depth("/queue/ticks") > ticks)
    file = export(east, "all", "--all")
    assert "ALREADY PRESENT" in west.run("import", file)
    assert (west.depth("/queue/delivered"), scheduled(west)) == (1, 1)
    assert west.drain(QUEUE) == [b"west", b"east"]


def test_each_existing_copy_matches_one_entry_even_if_the_import_is_interrupted(new_pair, tmp_path):
    site = new_pair('[[policy]]\nqueue = "small"\nqueue_messages_max = 2\n').start().east
    one, four = tmp_path / "one.rmq", tmp_path / "four.rmq"
    site.send(QUEUE, [b"copy"])
    site.run("export", "--output", one)
    for label in "abc":
        site.run("import", one, "--label", label)
    site.run("export", "--output", four)
    site.run("import", one, "--to", "small")

    command = ("import", four, "--to", "small", "--skip-existing", "--wait", "1ms")
    for _ in range(2):
        assert "queue_messages_max" in site.command(*command).stderr
    assert site.drain("/queue/small") == [b"copy"] * 2
    site.run(*command)
    assert site.drain("/queue/small") == [b"copy"] * 2


def test_skipped_messages_do_not_return_after_they_are_consumed(pair, tmp_path):
    site, file = pair.east, tmp_path / "all.rmq"
    sent = site.fill(QUEUE, 1_100)
    site.run("export", "--output", file)
    assert summary(site, "import", file, "--skip-existing")["already_present"] == len(sent)
    assert site.drain(QUEUE) == sent
    site.run("import", file, "--skip-existing")
    assert site.depth(QUEUE) == 0
