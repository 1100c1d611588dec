"""`replicamq migrate` is exact, or fails and names what is uncertain, when ActiveMQ's answers are ambiguous."""

import contextlib
import os
import shutil
import socket
import subprocess
import threading
from contextlib import closing

import pytest

from old_broker import Gate, Migration, activemq, activemq_with_store, is_acknowledgement, url
from support.brokers.nodes import WAIT_SECONDS, until
from support.clients.jms import Jms, java_shell
from support.lacking import not_tested
from support.networks.link import CHUNK_BYTES, Link, pump, shut_down
from support.networks.network import Network
from support.networks.traffic import numbered

HOUR_MS = 3_600_000
SMALL_MEMORY = """<systemUsage><systemUsage>
<memoryUsage><memoryUsage limit="4 mb"/></memoryUsage>
</systemUsage></systemUsage>"""


@pytest.fixture
def network(tmp_path):
    with Network(tmp_path) as members:
        yield members


@pytest.fixture(scope="module")
def shell():
    with java_shell() as process:
        yield process


def scheduled(new):
    return sorted(job["destination"] for job in new.api("scheduled?limit=1000")["jobs"])


def is_removal(frame):
    return b"REMOVE" in frame


def schedule_with_same_ids(old, shell, before, after):
    """ActiveMQ numbers a producer's jobs from 1 after each start. A job is a queue, a delay and a time to live."""
    with closing(Jms(shell, f"failover:({url(old)})?maxReconnectDelay=500")) as producer:
        for jobs in (before, after):
            for queue, delay_ms, ttl_ms in jobs:
                producer("send-delayed", queue, "text", str(delay_ms), str(ttl_ms))
            if jobs is before:
                old.stop()
                old.start()


def subscribe(shell, old, topic, name, selector=""):
    with closing(Jms(shell, url(old, "shop"))) as subscriber:
        subscriber("subscribe-durable", topic, name, selector, "false")


def send(shell, old, destination, count, *options):
    with closing(Jms(shell, old)) as producer:
        for first in range(0, count, 50):
            producer("send-numbers", destination, str(first), str(min(first + 50, count)), *options)


@pytest.mark.long
def test_hidden_and_unselected_jobs_survive_the_removal_of_jobs_with_their_ids(network, shell):
    old, new = activemq(network), network.broker("new")
    network.start()
    before = [("/queue/hidden", HOUR_MS, 1), ("/queue/a", 2 * HOUR_MS, 0), ("/queue/b", 3 * HOUR_MS, 0)]
    schedule_with_same_ids(old, shell, before, [("/queue/a", 4 * HOUR_MS, 0), ("/queue/b", 5 * HOUR_MS, 0)])

    Migration(old, new, "--destination", "a").finish()
    assert scheduled(new) == ["/queue/a"] * 2
    assert "does not show 1 " in Migration(old, new).finish(1).errors
    assert scheduled(new) == ["/queue/a"] * 2 + ["/queue/b"] * 2


@pytest.mark.long
@pytest.mark.parametrize("is_removed", [False, True])
def test_equal_jobs_with_one_id_survive_an_interruption(network, shell, is_removed):
    old, new = activemq(network), network.broker("new")
    network.start()
    schedule_with_same_ids(old, shell, [("/queue/a", HOUR_MS, 9 * HOUR_MS)], [("/queue/a", 2 * HOUR_MS, 9 * HOUR_MS)])
    with closing(Gate(old, is_removal, responses=is_removed)) as gate:
        killed = Migration(gate, new)
        gate.wait()
        if is_removed:
            until(
                "one job is removed",
                lambda: Migration(old, new, "--dry-run").finish().column("messages")["scheduled"] < 2,
            )
        killed.kill()

    Migration(old, new).finish()

    assert scheduled(new) == ["/queue/a"] * 2


class AdminGate(Link):
    """Holds back the admin requests from the first one that contains `marker`, until `restore`."""

    def __init__(self, new, marker):
        self.marker, self.reached = marker, threading.Event()
        super().__init__([new.node.address("admin")])

    def relay(self, dialer, target):
        with contextlib.suppress(OSError), dialer, socket.create_connection(target) as acceptor:
            threading.Thread(target=pump, args=(acceptor, dialer, self.inbound), daemon=True).start()
            while data := dialer.recv(CHUNK_BYTES):
                if self.marker in data and not self.reached.is_set():
                    self.freeze(inbound=False)
                    self.reached.set()
                    self.outbound.wait()
                acceptor.sendall(data)
            shut_down(acceptor)


@pytest.mark.long
def test_no_job_stays_on_both_brokers_when_the_target_fills_up_within_a_batch(network, shell, tmp_path):
    volume = tmp_path / "volume"
    volume.mkdir()
    if subprocess.run(["mount", "-t", "tmpfs", "-o", "size=128m", "tmpfs", volume], check=False).returncode:
        not_tested("a tmpfs cannot be mounted")
    network.callback(subprocess.run, ["umount", volume], check=True)
    old, new = activemq(network), network.broker("new", f'directory = "{volume}/data"')
    network.start()
    send(shell, old, "/queue/small", 3, f"AMQ_SCHEDULED_DELAY={HOUR_MS}")
    # A large message gets a request of its own.
    send(shell, old, "/queue/large", 1, f"AMQ_SCHEDULED_DELAY={2 * HOUR_MS}", "padding=600000")

    with closing(AdminGate(new, b"/queue/large")) as gate:
        migration = Migration(old, new, admin=gate.addresses[0])
        assert gate.reached.wait(WAIT_SECONDS)
        with (volume / "filler").open("wb") as filler:
            os.posix_fallocate(filler.fileno(), 0, shutil.disk_usage(volume).free - (10 << 20))
        until("the target is short of space", lambda: "short of disk space" in new.log())
        gate.restore()
        migration.finish(1)

    assert scheduled(new) == ["/queue/small"] * 3
    assert Migration(old, new, "--dry-run").finish().column("messages")["scheduled"] == 1
    assert migration.column("moved")["scheduled"] == 3
    (volume / "filler").unlink()
    Migration(old, new).finish()
    assert scheduled(new) == ["/queue/large"] + ["/queue/small"] * 3


@pytest.mark.parametrize("store", ["kahadb", pytest.param("jdbc", marks=pytest.mark.long)])
def test_a_backlog_that_activemq_has_no_memory_to_load_is_not_done(network, shell, store):
    old, new = activemq_with_store(network, store, SMALL_MEMORY), network.broker("new")
    network.start()
    subscribe(shell, old, "/topic/a", "withheld")
    subscribe(shell, old, "/topic/z", "cached")
    send(shell, old, "/topic/a", 5)
    old.send("/topic/z", [bytes(400_000)] * 10)
    # The topic's cache stops just below the high-water mark, and this passes it.
    old.send("/queue/cached", [bytes(400_000)])
    send(shell, old, "/topic/a", 100)

    partial = Migration(old, new, "--destination", "/topic/a").finish(1)

    assert "may be withholding messages" in partial.column("problem")["withheld"]
    assert "counts may be too low" in Migration(old, new, "--dry-run", "--destination", "cached").finish().errors
    assert Migration(old, new).finish().column("total").items() >= {"withheld": 105, "cached": 10}.items()


@pytest.mark.long
@pytest.mark.parametrize("store", ["kahadb", "jdbc"])
def test_a_backlog_that_activemq_miscounts_is_not_done(network, shell, store):
    old, new = activemq_with_store(network, store, SMALL_MEMORY), network.broker("new")
    network.start()
    subscribe(shell, old, "/topic/prices", "audit")
    old.send("/topic/prices", [bytes(400_000)] * 10)
    old.send("/queue/cached", [bytes(400_000)])
    # This returns the cached messages unacknowledged.
    Migration(old, new, "--dry-run").finish()

    assert "messages twice" in Migration(old, new).finish(1).column("problem")["audit"]

    old.server.stop()
    old.start()
    assert Migration(old, new).finish().column("total")["audit"] == 10


@pytest.mark.long
def test_a_selector_is_followed_past_many_other_messages_on_jdbc(network, shell):
    old, new = activemq_with_store(network, "jdbc"), network.broker("new")
    network.start()
    subscribe(shell, old, "/topic/prices", "rare", "number = 0 OR number = 5999")
    send(shell, old, "/topic/prices", 6000)
    old.server.stop()
    old.start()

    assert Migration(old, new).finish().column("moved")["rare"] == 2


@pytest.mark.long
def test_a_broker_with_the_same_name_does_not_disturb_an_interrupted_migration(network, shell):
    old, namesake, new = activemq(network), network.activemq("namesake"), network.broker("new")
    xml = namesake.configuration.read_text()
    namesake.configuration.write_text(xml.replace('brokerName="namesake"', 'brokerName="old"'))
    network.start()
    old.send("/queue/orders", numbered(20))
    send(shell, old, "/queue/later", 3, f"AMQ_SCHEDULED_DELAY={HOUR_MS}")
    for point in (is_removal, is_acknowledgement):
        with closing(Gate(old, point)) as gate:
            killed = Migration(gate, new)
            gate.wait()
            killed.kill()
        namesake.send("/queue/orders", numbered(5))
        assert Migration(namesake, new).finish().column("moved") == {"/queue/orders": 5}

    Migration(old, new).finish()

    assert (new.depth("orders"), len(scheduled(new))) == (30, 3)
