"""A broker does not fill its own volume, and survives one that another program fills."""

import contextlib
import itertools
import os
import random
import shutil
import socket
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from tempfile import TemporaryDirectory

import pytest
import stomp

from cluster_handle import binary, clean_environment
from load import Load
from support.brokers.nodes import WAIT_SECONDS, replicamq, until
from support.clients.bulk import Bulk
from support.clients.stomp import Bare
from support.failover.observe import metric
from support.networks.ledger import Worker
from support.networks.network import StreamingClient
from support.networks.traffic import numbered
from support.volume import Volume

MIB = 1 << 20
CLOSED = "The store is closed"
BALLAST = random.Random(1).randbytes(128 << 10)
# The ways in which a client notices that the broker has closed its connection.
DISCONNECTED = (AssertionError, AttributeError, OSError, stomp.exception.StompException)
FILE_SYSTEMS = ["tmpfs", pytest.param("ext4", marks=pytest.mark.long)]


class Keys(dict):
    """A store that is given by its configuration keys."""

    def settings(self):
        return self


def mount(groups, mebibytes, file_system="tmpfs"):
    return groups.beneath.enter_context(closing(Volume(groups.folder / "volume", mebibytes, file_system)))


def standalone(groups, volume, **keys):
    return groups.create(Keys(directory=str(volume.path / "data")), 1, lease=None, **keys)


@pytest.fixture(params=["standalone", "shared", pytest.param("journal", marks=pytest.mark.long)])
def on_volume(request, groups, servers):
    """Mounts a volume, and returns it with a group that keeps its files there."""

    def create(file_system="tmpfs"):
        volume = mount(groups, 128 if request.param == "journal" else 48, file_system)
        path = str(volume.path / "data")
        if request.param == "standalone":
            # `Load.check` sets a long lease, which must be shorter than this.
            return volume, standalone(groups, volume, suspicion="5m")
        if request.param == "shared":
            return volume, groups.create(Keys(store="shared", shared_directory=path))
        database = servers("postgres").create_database()
        groups.beneath.callback(database.drop)
        return volume, groups.create(database, 1, sql_journal=True, sql_journal_interval="1h", directory=path)

    return create


@contextlib.contextmanager
def churn(group):
    """Replaces a message again and again in transactions, which a shortage of space does not block."""
    group.send("/queue/churn", [BALLAST])

    def step():
        for broker in filter(lambda one: one.accepts_clients(), group.brokers):
            with contextlib.suppress(*DISCONNECTED), closing(StreamingClient(broker.address("stomp"))) as client:
                client.subscribe("/queue/churn", ack="client-individual")
                for _ in range(10):
                    (frame,) = client.take(1)
                    transaction = client.connection.begin()
                    client.connection.ack(frame.headers["ack"], transaction=transaction)
                    # The commit must not store more than it frees, and the new message's id may be longer.
                    client.connection.send("/queue/churn", frame.body[:-8], persistent="true", transaction=transaction)
                    client.with_receipt(client.connection.commit, transaction)

    worker = Worker(step)
    try:
        yield
    finally:
        worker.stop()
    assert group.depth("churn") == 1


def reports_full_volume(broker):
    """Every interface gives the cause. A journal is reopened once at first, so this is polled."""
    if not broker.passes("live"):
        return False
    ready = broker.get("/health/ready", login=False)
    if ready.status != 503 or "the volume is full" not in ready.text:
        return False
    metrics = set(broker.get("/metrics").text.splitlines())
    problems = [(one["code"], "No space left on device" in one["summary"]) for one in broker.status()["problems"]]
    return (
        problems == [("volume_full", True)]
        and metrics >= {"replicamq_volume_full 1", "replicamq_disk_short 1", "replicamq_master 0"}
        and not broker.accepts_clients()
    )


@pytest.mark.parametrize("file_system", FILE_SYSTEMS)
@pytest.mark.parametrize("resource", ["blocks", "inodes"])
@pytest.mark.matrix
def test_a_broker_waits_for_space_and_loses_nothing(groups, on_volume, resource, file_system):
    volume, group = on_volume(file_system)
    load = groups.enter_context(closing(Load(group.start())))
    witness = load.witness()
    with churn(group), volume.full(resource):
        until("the master closes its store", lambda: reports_full_volume(witness.broker))
        witness.dismissed()
    for broker in group.brokers:
        until("the same process is ready again", lambda broker=broker: broker.passes("ready"))
    load.progress()
    assert "replicamq_volume_full 0" in group.master().get("/metrics").text
    load.check()


@pytest.mark.parametrize("resource", ["blocks", pytest.param("inodes", marks=pytest.mark.long)])
def test_a_broker_that_starts_on_a_full_volume_waits_and_obeys_signals(groups, on_volume, resource):
    volume, group = on_volume()
    broker = group.brokers[0]
    manager = groups.enter_context(socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM))
    broker.environment["NOTIFY_SOCKET"] = groups.enter_context(TemporaryDirectory()) + "/notify"
    manager.bind(broker.environment["NOTIFY_SOCKET"])
    manager.settimeout(WAIT_SECONDS)
    with volume.full(resource):
        broker.spawn()
        until("the broker waits", lambda: reports_full_volume(broker))
        until("systemd is told why", lambda: b"STATUS=the volume is full" in manager.recv(4096))
        manager.close()
        until("the console shows why", lambda: "has closed its store" in broker.get("/admin/").text)
        broker.reload()
        broker.stop()
        broker.environment.clear()
        broker.spawn()
        until("the broker waits again", lambda: reports_full_volume(broker))
    group.send("/queue/orders", numbered(3))
    assert group.contents("/queue/orders") == numbered(3)


def test_a_background_broker_survives_with_its_log_on_the_full_volume(groups):
    volume = mount(groups, 32)
    group = standalone(groups, volume, log="debug")
    (broker,) = group.brokers
    log, pid_file = volume.path / "broker.log", volume.path / "broker.pid"
    start = ("start", "--log-file", log, "--pid-file", pid_file)
    groups.callback(replicamq, "stop", "--pid-file", pid_file, "--force")
    with volume.full():
        assert "--pid-file: No space left on device" in broker.command(*start).stderr
    broker.run(*start, "--log-file-bytes-max", "1KiB", "--log-files-kept", "200")
    for resource in ("blocks", "inodes"):
        with volume.full(resource):
            for _ in range(20):
                StreamingClient(broker.address("stomp")).close()
            assert broker.get("/health/live").status == 200
        until("the broker serves", lambda: broker.get("/health/master").status == 200)
    assert "Stopped the broker" in broker.run("stop", "--pid-file", pid_file)
    assert "stopped" in log.read_text()


def test_a_broker_survives_with_its_standard_error_on_the_full_volume(groups):
    volume = mount(groups, 32)
    group = standalone(groups, volume)
    (broker,) = group.brokers
    path = volume.path / "broker.log"
    with path.open("ab") as log, volume.full():
        command = [binary(), "serve", "--config", broker.configuration]
        broker.process = subprocess.Popen(command, env=clean_environment(), stdout=log, stderr=log)
        until("the broker waits", lambda: reports_full_volume(broker))
    group.send("/queue/orders", numbered(1))
    assert "listening for STOMP" in path.read_text()


@pytest.mark.parametrize("resource", ["blocks", "inodes"])
def test_a_backup_of_a_full_volume_fails_and_the_broker_continues(groups, tmp_path, resource):
    volume = mount(groups, 32)
    group = standalone(groups, volume).start()
    (broker,) = group.brokers
    group.send("/queue/orders", numbered(5))
    with volume.full(resource):
        if resource == "blocks":
            # A shortage makes the broker delete its spare segment, which leaves room for a backup for a moment.
            until("the broker notices", lambda: "short of disk space" in broker.log())
            until("the spare segment is gone", lambda: not any(volume.path.rglob("*.spare")))
            until("the volume is full again", lambda: shutil.disk_usage(volume.path).free == 0)
        failed = broker.command("backup", tmp_path / "first")
        assert failed.returncode == 1 and "space" in failed.stderr, failed.stderr
    until("a backup succeeds", lambda: group.master().command("backup", tmp_path / "second").returncode == 0)
    assert group.contents("/queue/orders") == numbered(5)


def drain_large(group, body):
    """Yields the number of each message. stomp.py needs minutes to receive frames of this size."""
    with Bare(group.stomp_address()) as bare, bare.socket.makefile("rb") as stream:
        bare.send(b"CONNECT\naccept-version:1.2\nhost:test\n\n\0")
        bare.frame()
        bare.send(b"SUBSCRIBE\nid:1\ndestination:/queue/large\nack:client-individual\nactivemq.prefetchSize:1\n\n\0")
        is_drained = False
        while not is_drained:
            command = next(line for line in stream if line != b"\n")
            headers = dict(line.strip().split(b":", 1) for line in iter(stream.readline, b"\n"))
            is_intact = stream.read(int(headers.get(b"content-length", 0)) + 1)[:-1] == body
            if command == b"RECEIPT\n":
                is_drained = group.depth("large") == 0
            else:
                assert is_intact, headers
                yield headers[b"number"].decode()
                bare.send(b"ACK\nid:%s\nreceipt:acknowledged\n\n\0" % headers[b"ack"])


@pytest.mark.long
@pytest.mark.parametrize("file_system", FILE_SYSTEMS)
@pytest.mark.parametrize("limit", [None, "0"])
def test_impatient_producers_of_large_messages_do_not_fill_the_volume(groups, file_system, limit):
    """Each producer gives up on a blocked send and starts another, while the first one's body is still stored."""
    volume = mount(groups, 256, file_system)
    group = standalone(groups, volume, store_bytes_max=limit).start()
    (broker,) = group.brokers
    body = random.Random(2).randbytes(20 * MIB)
    numbers, confirmed = itertools.count(), set()

    def produce(_):
        for _ in range(12):
            number = str(next(numbers))
            with contextlib.suppress(*DISCONNECTED), closing(StreamingClient(broker.address("stomp"))) as client:
                client.connection.send("/queue/large", body, persistent="true", receipt=number, number=number)
                with client.inbox.arrived:
                    client.inbox.arrived.wait_for(lambda: client.inbox.receipts or client.inbox.gone, 1)
                    confirmed.update(client.inbox.receipts)

    group.send("/queue/large", [body], number="first")
    confirmed.add("first")
    with ThreadPoolExecutor(4) as producers:
        list(producers.map(produce, range(4)))
    received = list(drain_large(group, body))
    assert confirmed <= set(received) and len(received) == len(set(received))

    def is_accepted():
        with contextlib.suppress(*DISCONNECTED):
            group.send("/queue/later", [body])
            return True

    until("the space of the consumed messages is reused", is_accepted)
    assert CLOSED not in broker.log()


def await_settled_limit(broker, queue):
    """The limit changes until the store has applied the backlog and measured the volume, as it does every 200 ms."""
    limits = []

    def is_settled():
        (member,) = broker.status()["members"]
        shown = broker.get(f"/api/v1/queues/{queue}").json()["limits"]
        (limit,) = (one["max"] for one in shown if one["key"] == "queue_bytes_max")
        limits.append(limit if member["applied"] == member["appended"] else None)
        return limits[-3:] == [limit] * 3

    until("the queue's limit has settled", is_settled, pause=0.5)


def test_unread_queues_leave_space_on_a_volume_that_other_files_nearly_fill(groups):
    # The space for a short queue is proportional to the volume. Here it is about 30 small messages.
    volume = mount(groups, 1024)
    with (volume.path / "other").open("wb") as other:
        os.posix_fallocate(other.fileno(), 0, 680 * MIB)
    group = standalone(groups, volume).start()
    (broker,) = group.brokers
    body = random.Random(3).randbytes(32 << 10).hex()

    def produce(number):
        with Bulk(broker.address("stomp")) as client, contextlib.suppress(OSError):
            clients.append(client)
            client.send(itertools.repeat(f"/queue/unread.{number}", 1_000), body)

    clients = []
    with ThreadPoolExecutor() as producers:
        for number in range(4):
            producers.submit(produce, number)
        try:
            until("the producers are blocked", lambda: metric(broker, "blocked_producers") == 4)
            assert not metric(broker, "disk_short")
            group.send("/queue/healthy", ["x"] * 20)
            await_settled_limit(broker, "healthy")
            assert not metric(broker, "disk_short")
            group.send("/queue/later", ["x"] * 20)
        finally:
            for client in clients:
                client.socket.shutdown(socket.SHUT_RDWR)
