"""History across a failover, a switchover and a bridge."""

import shlex
import subprocess

import pytest

from cluster_handle import binary
from support.brokers.nodes import WAIT_SECONDS, until
from support.clients.bulk import Bulk
from support.failover.observe import metric
from support.history import POLICY, entries, replay
from support.networks.network import Network

COUNT = 40_000


@pytest.mark.long
@pytest.mark.parametrize("asked", ["replica", "master"])
def test_a_replay_continues_on_the_next_master(new_cluster, asked):
    cluster = new_cluster(POLICY).start()
    master = cluster.serving()
    node = master if asked == "master" else cluster.replica()
    with Bulk(master.stomp) as client:
        client.send(["/queue/q"] * COUNT)
    cluster.run("queue", "delete", "q")
    command = [binary(), "history", "replay", "q", "--outcome", "purged", "--yes", "--config", node.configuration]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as replaying:
        until("the replay has begun", lambda: metric(master, "messages"))
        master.kill()
        assert replaying.communicate(timeout=2 * WAIT_SECONDS)[0].startswith(f"Replayed {COUNT} messages")
    assert cluster.depth("/queue/q") == COUNT


@pytest.mark.long
@pytest.mark.parametrize("asked", ["replica", "master"])
def test_a_purge_keeps_its_number_on_the_next_master(new_cluster, asked):
    cluster = new_cluster(POLICY).start()
    master = cluster.serving()
    node = master if asked == "master" else cluster.replica()
    with Bulk(master.stomp) as client:
        client.send(["/queue/q"] * COUNT)
    command = [binary(), "queue", "purge", "q", "--config", node.configuration]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as purging:
        until("the purge has begun", lambda: metric(master, "history_entries"))
        master.kill()
        output = purging.communicate(timeout=2 * WAIT_SECONDS)[0]
    assert output.startswith(f"Deleted {COUNT} messages")
    cluster.run(*shlex.split(output.split("To restore them: replicamq")[1]))
    assert cluster.depth("/queue/q") == COUNT


def test_the_standby_site_has_the_history(new_pair):
    pair = new_pair(POLICY, (1, 1)).start()
    sent = pair.east.fill("/queue/q", 20)
    pair.east.run("queue", "purge", "q")
    pair.switchover()
    assert replay(pair.west.serving(), "q") == len(sent)
    assert pair.west.drain("/queue/q") == sent


def test_an_entry_names_the_broker_that_got_the_message(tmp_path):
    with Network(tmp_path) as network:
        near, far = network.brokers(["near", "far"], POLICY)
        near.dial(far)
        network.start()
        consumer = far.consumer("/queue/q")
        near.send("/queue/q", [b"order"])
        consumer.take(1)
        [entry] = until("the message has left", lambda: entries(near.master(), "q"))
        assert (entry["outcome"], entry["to"]) == ("forwarded", "far")
        [arrived, *_] = until("the far broker has an entry", lambda: entries(far.master(), "q"))
        assert arrived["timeline"][0]["text"] == "Received from the broker near"
