"""`replicamq site export` saves the messages that a former primary never sent to its standby site."""

import json
import random
import shutil
import subprocess
from pathlib import Path

import pytest

from released.support import CLASS_PATH, HERE, xid
from support.clients.mqtt import PUBCOMP, PUBREC, PUBREL, Client, Raw, publish_packet
from support.java.launch import java_command
from support.networks.traffic import Durable, remaining

# Written by tests/released/record_sites.py.
FIXTURES = [Path(__file__).with_name("sites-v7.tar.gz"), *sorted(HERE.glob("*/sites.tar.gz"))]
LARGE = random.Random(48).randbytes(1_200_000)
LATER = {"AMQ_SCHEDULED_DELAY": "3600000", "persistent": "true"}


@pytest.fixture
def file(tmp_path):
    (tmp_path / "out").mkdir()
    return tmp_path / "out/unreplicated.rmq"


def partition(pair):
    pair.sync()
    pair.wan.cut()


def supersede(pair):
    pair.promote()
    pair.wan.restore()
    pair.standby.wait(role="superseded")


def counts(site, *arguments):
    targets = json.loads(site.run(*arguments, "--json"))["targets"]
    return {one["name"] or one["client_id"] or one["kind"]: one["messages"] for one in targets}


def send_everywhere(site, text):
    site.send("/queue/orders", [text.encode(), LARGE])
    site.send("/topic/prices.tea", [text.encode()])
    producer = site.client()
    producer.with_receipt(producer.connection.send, "/queue/reminders", text, headers=LATER)
    with Client().connect(site.serving().mqtt) as client:
        client.publish("rooms", text, qos=2)
        client.publish("jobs", text)
        client.publish(f"state/{text}", text, retain=True)


def test_every_kind_of_message_is_exported_once_and_imported_at_the_new_primary(pair, file):
    east, west = pair.sites
    durable = Durable(east, "/topic/prices.*")
    for client_id, topic in [("display", "rooms"), ("worker", "$share/crew/jobs")]:
        with Client(client_id, clean=False).connect(east.serving().mqtt) as client:
            client.subscribe(topic, qos=2)
    send_everywhere(east, "old")
    partition(pair)
    send_everywhere(east, "new")
    east.send("/queue/consumed", [b"new"])
    east.drain("/queue/consumed")
    supersede(pair)
    # The export must not depend on what the new primary still holds.
    assert west.drain("/queue/orders") == [b"old", LARGE]
    assert east.command("site", "rejoin").returncode == 1

    expected = {"orders": 2, "audit": 1, "display": 1, "worker": 0, "crew/jobs": 1, "retained": 1, "scheduled": 1}
    everything = counts(east, "site", "export", "--all", "--output", file)
    assert everything == {name: 2 * count for name, count in expected.items()}
    assert counts(east, "site", "export", "--force", "--output", file) == expected
    assert list(file.parent.iterdir()) == [file]
    assert counts(west, "import", file) == expected

    east.run("site", "rejoin")
    pair.sync()
    pair.switchover()
    assert east.drain("/queue/orders") == [b"new", LARGE]
    assert remaining(durable.attach(), east, "/topic/prices.tea") == [b"old", b"new"]
    for client_id, topic in [("display", "rooms"), ("worker", "jobs")]:
        with Client(client_id, clean=False).connect(east.serving().mqtt) as client:
            assert client.drain_texts(topic) == ["old", "new"]
    totals = counts(east, "export", "--force", "--output", file)
    assert (totals["retained"], totals["scheduled"]) == (2, 2)


@pytest.mark.long
def test_a_trimmed_log_and_a_reused_queue_number_hide_no_message(new_pair, file):
    pair = new_pair('log_retention_bytes = "1MiB"\n').start()
    east = pair.east
    east.fill("/queue/kept", 3)
    east.fill("/queue/orders", 5)
    partition(pair)
    segments = set(east.master().directory.rglob("*.segment"))
    east.run("queue", "delete", "orders")
    east.fail_over()
    # The same bodies, under the same keys.
    lost = east.resume().fill("/queue/orders", 5)
    for _ in range(2):
        east.fill("/queue/filler", 30, size=100_000)
        east.run("queue", "purge", "filler")
        east.stop()
        east.start().resume()
    supersede(pair)
    assert segments
    assert not any(segment.exists() for segment in segments)
    assert counts(east, "site", "export", "--output", file) == {"orders": len(lost)}


def test_a_primary_that_came_back_older_exports_all_its_messages(pair, file, tmp_path):
    east = pair.east
    east.fill("/queue/orders", 2)
    east.stop()
    directory = east.nodes[0].directory
    shutil.copytree(directory, tmp_path / "copy", ignore=shutil.ignore_patterns("RESERVE"))
    east.start().fill("/queue/orders", 5)
    partition(pair)
    east.erase()
    shutil.move(tmp_path / "copy", directory)
    # This message reuses an epoch and a write stamp that the standby site has seen.
    east.start().resume().fill("/queue/orders", 1)
    supersede(pair)
    summary = json.loads(east.run("site", "export", "--output", file, "--json"))
    assert summary["messages"] == 3
    assert "holds all of them" in summary["warnings"][0]


def test_a_refused_export_changes_nothing(pair, file):
    def refusal(site, output):
        result = site.command("site", "export", "--output", output)
        assert result.returncode == 1
        return result.stderr

    for site in pair.sites:
        assert "superseded site" in refusal(site, file)
    partition(pair)
    supersede(pair)
    file.write_text("precious")
    assert "--force" in refusal(pair.east, file)
    assert "No such file" in refusal(pair.east, file.parent / "missing/file")
    for output in ("-", file.parent):
        assert "not a regular file" in refusal(pair.east, output)
    assert [path.read_text() for path in file.parent.iterdir()] == ["precious"]
    assert pair.east.command("site", "rejoin").returncode == 1


def test_mqtt_packet_ids_of_the_former_primary_suppress_no_message(pair):
    with Raw(pair.east.serving().mqtt, "meter", clean=False) as meter:
        meter.send(publish_packet("unread", b"first", 2, 7))
        meter.expect_ack(PUBREC, 7)
        with Raw(pair.east.serving().mqtt, "display", clean=False).subscribe("readings", 2) as display:
            partition(pair)
            meter.ack(PUBREL, 7)
            meter.expect_ack(PUBCOMP, 7)
            meter.send(publish_packet("readings", b"unreplicated", 2, 8))
            held = display.receive().packet_id
    pair.promote()
    address = pair.west.serving().mqtt
    with Raw(address, "meter", clean=False) as meter, Raw(address, "display", clean=False) as display:
        meter.send(publish_packet("readings", b"new", 2, 7))
        delivery = display.receive()
        assert delivery.payload == b"new"
        assert abs(delivery.packet_id - held) > 10_000


@pytest.mark.parametrize("fixture", FIXTURES, ids=lambda path: path.parent.name)
def test_the_fixture_of_two_diverged_sites_is_exported_and_rejoined(new_pair, file, fixture):
    pair = new_pair()
    for site in pair.sites:
        directory = site.nodes[0].directory
        directory.mkdir(parents=True, exist_ok=True)
        subprocess.run(["tar", "-xzf", fixture, "-C", directory, "--strip-components=1", site.name], check=True)
    pair.west.start().wait(role="standby")
    pair.promote()
    pair.east.start().wait(role="superseded")
    assert counts(pair.east, "site", "export", "--output", file) == {"orders": 1}
    pair.west.run("import", file)
    pair.east.run("site", "rejoin")
    pair.sync()
    assert pair.west.drain("/queue/orders") == [b"from east", b"from west", b"unreplicated"]


@pytest.mark.long
def test_the_sends_of_an_unreplicated_prepared_transaction_wait_for_an_operator(pair, file):
    pair.east.send("/queue/late.xa.one.in", [b"input"])
    partition(pair)
    url = "tcp://{}:{}".format(*pair.east.addresses[0])
    subprocess.run([*java_command(HERE / "RecordJms.java", CLASS_PATH), url, "late", "one"], check=True, timeout=120)
    supersede(pair)
    assert "need a decision" in pair.east.command("site", "export", "--output", file).stderr
    assert counts(pair.west, "import", file) == {"late.openwire": 4, "InDoubt.Queue.late.xa.one.out": 1}
    assert xid("late", "one") in pair.west.run("queue", "browse", "InDoubt.Queue.late.xa.one.out", "--json")
    pair.west.run("queue", "move", "InDoubt.Queue.late.xa.one.out", "late.xa.one.out")
    assert pair.west.drain("/queue/late.xa.one.out") == [b"output"]


@pytest.mark.long
def test_a_cluster_exports_through_a_replica_after_failovers(new_pair, file):
    pair = new_pair(nodes=(3, 1)).start()
    sent = pair.east.fill("/queue/orders", 500)
    partition(pair)
    sent += pair.east.fill("/queue/orders", 500, first=500)
    pair.east.fail_over()
    sent += pair.east.fill("/queue/orders", 500, first=1_000)
    supersede(pair)
    pair.east.fail_over()
    assert pair.east.replica().command_json("site", "export", "--output", file)["messages"] == 1_000
    pair.west.run("import", file)
    assert pair.west.drain("/queue/orders") == sent
