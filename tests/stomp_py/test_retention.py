"""What the broker keeps for absent consumers through a failover, and what it drops to make room."""

import json

import pytest

from support.clients.stomp import tool


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, new_cluster):
    """A separate cluster: these tests kill its master and fill its table of destinations."""
    own = new_cluster(tmp_path_factory.mktemp("retention"))
    own.run("start")
    yield own
    own.run("stop")


def operate(cluster, *arguments):
    result = tool(*arguments, "--config", cluster.folder / "node-1.toml")
    assert result.returncode == 0, result.stderr
    return result.stdout


@pytest.mark.restarts_broker
def test_absent_consumers_get_exactly_their_messages_after_a_failover(cluster, client):
    wildcard = "/queue/Consumer.a.VirtualTopic.shop.>"
    absent = client(headers={"client-id": "absent"})
    absent.subscribe(wildcard)
    absent.subscribe("/topic/events", id="2", selector="kind = 'alarm'", durable_subscription_name="alarms")
    absent.close()
    producer = client()
    for kind in ["alarm"] + ["noise"] * 20:
        producer.send("/topic/events", kind.encode(), kind=kind)

    master = cluster.complete()["master"]
    cluster.kill(master)
    cluster.master(besides=master)
    cluster.restart(master)
    cluster.complete()

    listed = json.loads(operate(cluster, "durable", "list", "--json"))
    assert [one["depth"] for one in listed] == [1]
    client().send("/topic/VirtualTopic.shop.refunds", b"refund")
    consumer = client()
    consumer.subscribe(wildcard)
    assert consumer.bodies(1) == [b"refund"]
    consumer.with_receipt(consumer.connection.unsubscribe, "1")
    operate(cluster, "queue", "delete", wildcard)
    assert wildcard.removeprefix("/queue/") not in operate(cluster, "queue", "list")


@pytest.mark.long
def test_single_use_names_do_not_lock_out_new_destinations(client):
    requester = client()
    for number in range(10_500):
        requester.connection.subscribe(f"/topic/reply/{number}", id="1")
        requester.connection.unsubscribe("1")
    requester.subscribe("/queue/new")
    client().send("/queue/newer", b"accepted")
    client().send("/queue/new", b"delivered")
    assert requester.bodies(1) == [b"delivered"]
