"""`backup`, `backup verify` and `restore` against running brokers, with stomp.py and the JMS client."""

import hashlib
import json
import random
import re
import shutil
import stat
import subprocess
import tarfile
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from threading import Event

import pytest

from cluster_handle import binary, clean_environment
from support.brokers import standbys
from support.brokers.nodes import WAIT_SECONDS, replicamq, until
from support.brokers.resizable import Resizable
from support.clients.jms import Jms, java_shell
from support.clients.logins import add_user
from support.clients.stomp import Client
from support.networks.network import Network
from support.networks.stranded import strand
from support.services.databases import Server

FIXTURE = Path(__file__).with_name("backup-v1.tar.gz")
LARGE = random.Random(1).randbytes(3 << 20)
DURABLE = {"activemq.subscriptionName": "all"}


def numbered(start, end):
    return [str(number).encode() for number in range(start, end)]


def output(done):
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def refusal(done):
    assert done.returncode == 1, done.stdout + done.stderr
    return done.stderr


def digests(folder):
    return {path: hashlib.sha256(path.read_bytes()).digest() for path in folder.rglob("*") if path.is_file()}


def back_up(node, to):
    return json.loads(output(node.command("backup", to, "--json")))


def restored(network, backup, name="restored"):
    broker = network.broker(name)
    output(broker.node.command("restore", backup))
    return broker.start()


def checkpoints(broker):
    return list(Path(broker.node.key("directory")).glob("outgoing/backups/*"))


@contextmanager
def slow_backup(broker, to, rate="64KiB"):
    """A backup that has begun to write, of a broker with more data than the connection buffers."""
    command = [binary(), "backup", to, "--config", broker.node.configuration, "--rate", rate]
    with subprocess.Popen(command, env=clean_environment(), stderr=subprocess.PIPE, text=True) as process:
        try:
            until("the download has begun", lambda: any(to.glob("store/*")))
            yield process
        finally:
            process.kill()


def bulky(network):
    broker = network.broker("bulky").start()
    broker.send("/queue/bulk", [random.Random(seed).randbytes(4 << 20) for seed in range(4)])
    return broker


@pytest.fixture
def network(tmp_path):
    with Network(tmp_path) as members:
        yield members


@pytest.fixture
def backup(tmp_path):
    """Format version 1. Since then, the message in `offers` has expired and the job for `due` has fallen due."""
    with tarfile.open(FIXTURE) as archive:
        archive.extractall(tmp_path, filter="data")
    return tmp_path / "backup-v1"


def test_a_restored_broker_has_everything_that_was_confirmed_and_a_new_id(network, tmp_path):
    source = network.broker("source").start()
    with closing(source.client("billing")) as subscriber:
        subscriber.subscribe("/topic/prices", **DURABLE)
    source.send("/topic/prices", [b"price"])
    source.send("/queue/large", [LARGE])
    source.send("/queue/orders", numbered(0, 20))
    with closing(source.consumer("/queue/orders", ack="client")) as consumer:
        consumer.ack(consumer.take(5)[-1])
    to = tmp_path / "nested/backup"
    report = back_up(source.node, to)
    source.send("/queue/orders", [b"after the backup"])

    assert (report["messages"], report["durable_subscriptions"], report["broker_name"]) == (17, 1, "source")
    assert all(stat.S_IMODE(path.stat().st_mode) & 0o077 == 0 for path in (to, *to.rglob("*")))
    until("the checkpoint is deleted", lambda: not checkpoints(source))
    assert re.search(r'done.*action="back up"', source.log())
    before = digests(to)
    assert re.search(r"/queue/orders +15\n", output(replicamq("backup", "verify", to, "--list")))

    copy = restored(network, to)
    assert digests(to) == before
    assert copy.depth("orders") == 15
    assert copy.consumer("/queue/orders").bodies(15) == numbered(5, 20)
    assert copy.consumer("/queue/large").bodies(1) == [LARGE]
    subscriber = copy.client("billing")
    subscriber.subscribe("/topic/prices", **DURABLE)
    assert subscriber.bodies(1) == [b"price"]
    copy.send("/queue/orders", [b"new"])
    assert back_up(copy.node, tmp_path / "second")["broker_id"] not in (None, report["broker_id"])


def test_a_backup_of_format_version_1_is_restored(network, backup):
    report = json.loads(output(replicamq("backup", "verify", backup, "--json")))
    assert (report["messages"], report["durable_subscriptions"], report["scheduled"]) == (5, 1, 2)
    copy = restored(network, backup)
    assert copy.consumer("/queue/orders").bodies(3) == [b"first", b"second", b"third"]
    assert "/queue/reminders" in output(copy.node.command("scheduled", "list"))


def test_one_queue_comes_back_from_a_backup(network, tmp_path, monkeypatch):
    broker, to, file = network.broker("shop").start(), tmp_path / "backup", tmp_path / "orders.rmq"
    broker.send("/queue/orders", [b"first", LARGE, b"third"])
    broker.send("/queue/other", [b"x"])
    back_up(broker.node, to)
    before = digests(to)
    output(broker.node.command("queue", "purge", "orders"))
    (scratch := tmp_path / "scratch").mkdir()
    monkeypatch.setenv("TMPDIR", str(scratch))

    assert "backup verify --list" in refusal(replicamq("export", "--from-backup", to, "--output", file, "odrers"))
    output(replicamq("export", "--from-backup", to, "--output", file, "/queue/orders"))
    assert digests(to) == before
    assert not any(scratch.iterdir())
    output(broker.node.command("import", file))
    assert (broker.depth("orders"), broker.depth("other")) == (3, 1)
    assert broker.consumer("/queue/orders").bodies(3) == [b"first", LARGE, b"third"]


def test_nothing_expires_or_falls_due_during_an_export(backup, tmp_path):
    report = output(replicamq("export", "--from-backup", backup, "--output", tmp_path / "all.rmq", "--json"))
    counts = {target["name"] or target["kind"]: target["messages"] for target in json.loads(report)["targets"]}
    assert counts == {"offers": 1, "orders": 3, "all": 1, "scheduled": 2}


def largest_table(backup):
    return max(backup.glob("store/*.sst"), key=lambda path: path.stat().st_size)


def edit_manifest(backup, edit):
    manifest = json.loads((backup / "manifest.json").read_text())
    edit(manifest)
    (backup / "manifest.json").write_text(json.dumps(manifest))


def flip_a_bit(backup):
    data = bytearray(largest_table(backup).read_bytes())
    data[20] ^= 1
    largest_table(backup).write_bytes(data)


def corrupt_at_the_source(backup):
    """The manifest has the checksum of the corrupt file."""
    flip_a_bit(backup)

    def update(manifest):
        for file in manifest["files"]:
            file["sha256"] = hashlib.sha256((backup / "store" / file["name"]).read_bytes()).hexdigest()

    edit_manifest(backup, update)


@pytest.mark.parametrize(
    ("damage", "message"),
    [
        (flip_a_bit, "does not match its checksum"),
        (corrupt_at_the_source, "checksum mismatch"),
        (lambda backup: largest_table(backup).write_bytes(b"short"), "has 5 bytes instead of"),
        (lambda backup: largest_table(backup).unlink(), "No such file"),
        (lambda backup: (backup / "manifest.json").unlink(), "is not a backup"),
        (lambda backup: (backup / "manifest.json").write_text("{"), "malformed"),
        (lambda backup: edit_manifest(backup, lambda it: it.update(version=2)), "format version 2"),
        (lambda backup: edit_manifest(backup, lambda it: it.update(sequence=999)), "the manifest says"),
        (lambda backup: edit_manifest(backup, lambda it: it["files"].pop(0)), "cannot be used"),
        (lambda backup: edit_manifest(backup, lambda it: it["files"][0].update(name="../x")), "invalid"),
    ],
)
def test_a_damaged_backup_is_refused_by_every_command(backup, tmp_path, damage, message):
    damage(backup)
    assert message in refusal(replicamq("backup", "verify", backup))
    assert message in refusal(replicamq("restore", backup, "--directory", tmp_path / "data"))
    assert message in refusal(replicamq("export", "--from-backup", backup, "--output", tmp_path / "all.rmq"))


def test_a_broker_refuses_a_failed_restore_until_it_is_repeated(network, backup, tmp_path):
    damaged = shutil.copytree(backup, tmp_path / "damaged")
    flip_a_bit(damaged)
    broker = network.broker("restored")
    refusal(broker.node.command("restore", damaged))
    assert "unfinished restore" in refusal(broker.node.command("serve"))
    output(broker.node.command("restore", backup))
    assert broker.start().depth("orders") == 3


def test_nothing_is_overwritten(network, backup):
    broker = restored(network, backup)
    before = digests(backup)
    assert "is not empty" in refusal(broker.node.command("backup", backup))
    assert "is not empty" in refusal(replicamq("restore", backup, "--directory", backup))
    assert "is not empty" in refusal(broker.node.command("restore", backup))
    assert digests(backup) == before
    assert broker.depth("orders") == 3


def test_a_killed_backup_is_incomplete_and_can_be_repeated(network, tmp_path):
    broker, to = bulky(network), tmp_path / "backup"
    with slow_backup(broker, to):
        assert checkpoints(broker)
        assert "another backup is being written" in refusal(broker.node.command("backup", to))
        broker.send("/queue/orders", [b"clients are served meanwhile"])
    until("the checkpoint is deleted", lambda: not checkpoints(broker))
    assert "the client disconnected" in broker.log()
    assert "is incomplete" in refusal(replicamq("backup", "verify", to))
    assert "is incomplete" in refusal(replicamq("restore", to, "--directory", tmp_path / "data"))
    assert back_up(broker.node, to)["messages"] == 5


@pytest.mark.long
@pytest.mark.parametrize("end", ["kill", "stop"])
def test_a_broker_that_ends_during_a_backup_leaves_nothing_behind(network, tmp_path, end):
    broker, to = bulky(network), tmp_path / "backup"
    with slow_backup(broker, to, "512KiB") as process:
        getattr(broker, end)()
        assert "interrupted" in process.communicate(timeout=WAIT_SECONDS)[1]
        assert process.returncode == 1
    assert not to.exists()
    assert not checkpoints(broker.start())


@pytest.mark.long
def test_a_fifth_backup_is_refused_until_one_has_ended(network, tmp_path):
    broker, to = bulky(network), tmp_path / "backup"
    with ExitStack() as stack:
        processes = [stack.enter_context(slow_backup(broker, tmp_path / str(number))) for number in range(4)]
        assert "4 backups are in progress" in refusal(broker.node.command("backup", to))
        processes[0].kill()
        until("a slot is free", lambda: broker.node.command("backup", to).returncode == 0)


def test_a_backup_needs_the_admin_role(network, tmp_path):
    users, to = tmp_path / "users", tmp_path / "backup"
    add_user(users, "olga", "secret", "--groups", "operators")
    add_user(users, "adam", "secret", "--groups", "admins")
    node = (
        network.broker("guarded", f'users_file = "{users}"\noperator_groups = ["operators"]\nadmin_groups = ["admins"]')
        .start()
        .node
    )
    assert "a login is required" in refusal(node.command("backup", to))
    assert "needs the role admin" in refusal(node.command("backup", to, "--user", "olga", "--password", "secret"))
    assert not to.exists()
    output(node.command("backup", to, "--user", "adam", "--password", "secret"))


def test_the_memory_store_points_to_export(network, backup, tmp_path):
    node = network.broker("volatile", 'store = "memory"').start().node
    assert "replicamq export" in refusal(node.command("backup", tmp_path / "new"))
    assert "--from-backup" in refusal(node.command("restore", backup))


@pytest.mark.long
def test_the_sql_store_points_to_export(tmp_path):
    with Server("postgres") as server, standbys.Groups(tmp_path) as groups:
        master = groups.start(server.create_database(), 1).master()
        assert "replicamq export" in refusal(master.command("backup", tmp_path / "backup"))


def test_a_shared_directory_is_backed_up_through_a_standby_and_restored(tmp_path):
    with standbys.Groups(tmp_path) as groups:
        old = groups.start(standbys.Directory(tmp_path / "shared"))
        old.send("/queue/orders", numbered(0, 10))
        assert back_up(old.brokers[1], tmp_path / "backup")["node"] == "one"
        new = groups.create(standbys.Directory(tmp_path / "new"), 1)
        output(new.brokers[0].command("restore", tmp_path / "backup"))
        assert new.start().contents("/queue/orders") == numbered(0, 10)


@pytest.mark.long
def test_a_backup_of_a_busy_cluster_holds_whole_transactions(network, tmp_path):
    cluster = network.group("cluster").start()
    committed, stop = [], Event()

    def produce(client):
        while not stop.is_set():
            transaction = client.connection.begin()
            for queue in ("/queue/left", "/queue/right"):
                client.connection.send(queue, str(len(committed)), persistent="true", transaction=transaction)
            client.with_receipt(client.connection.commit, transaction)
            committed.append(transaction)

    confirmed = []
    with ThreadPoolExecutor() as pool:
        producer = pool.submit(produce, cluster.client())
        try:
            for number, node in enumerate(cluster.nodes):
                until("more transactions", lambda number=number: len(committed) > 50 * (number + 1))
                confirmed.append(len(committed))
                back_up(node, tmp_path / f"backup-{number}")
        finally:
            stop.set()
        producer.result()
    for number, count in enumerate(confirmed):
        copy = restored(network, tmp_path / f"backup-{number}", f"restored-{number}")
        depth = copy.depth("left")
        assert count <= depth == copy.depth("right")
        assert copy.consumer("/queue/left").bodies(depth) == numbered(0, depth)


@pytest.mark.long
def test_a_backup_of_a_resized_cluster_founds_a_new_one_with_other_nodes(network, tmp_path):
    with Resizable(tmp_path / "old") as old:
        old.join("n1", "n2", "n3")
        old.master(3).send(50)
        old.add("n4")
        back_up(old.master(4), tmp_path / "backup")
    assert restored(network, tmp_path / "backup").depth("kept") == 50

    with Resizable(tmp_path / "new") as new:
        founder = new.nodes["n5"].configure(new.zookeeper)
        assert "cluster add" in output(founder.command("restore", tmp_path / "backup"))
        founder.join()
        new.master(1)
        new.add("n6")
        new.add("n1")
        new.master(3)
        assert set(new.view()) == {"n1", "n5", "n6"}
        founder.kill()
        with closing(Client(new.master(3).address("stomp"))) as consumer:
            consumer.subscribe("/queue/kept")
            assert consumer.bodies(50) == numbered(0, 50)


@pytest.mark.long
def test_jms_messages_of_every_type_survive(network, tmp_path):
    source = network.broker("source").start()
    with java_shell() as shell:
        with closing(Jms(shell, source)) as producer:
            sent = producer("send-samples", "/queue/samples").split("\t")
        back_up(source.node, tmp_path / "backup")
        with closing(Jms(shell, restored(network, tmp_path / "backup"))) as consumer:
            consumer("subscribe", "/queue/samples")
            assert [consumer("describe") for _ in sent] == sent


def test_a_restored_broker_completes_its_unconfirmed_transfers(network, tmp_path):
    source, remote = network.brokers(["source", "remote"])
    link = network.link(remote)
    source.dial(link)
    network.start()
    strand(source, remote, link, "/queue/orders", 3)
    back_up(source.node, tmp_path / "backup")
    source.stop()
    remote.close_clients()

    copy = network.broker("restored").dial(remote)
    output(copy.node.command("restore", tmp_path / "backup"))
    copy.start()
    assert remote.consumer("/queue/orders").bodies(3) == numbered(0, 3)
    copy.counts(remote, unconfirmed=0)
