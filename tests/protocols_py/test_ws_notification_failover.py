"""WS-Notification on a cluster of three."""

import itertools
import signal
import threading
from datetime import UTC, datetime, timedelta

import pytest
import zeep

import requests
from cluster_handle import free_ports
from support.brokers.nodes import WAIT_SECONDS, until
from support.brokers.servers import ProtocolCluster, accepts
from support.clients.soap import Client, Receiver, fault, listed, path_of


@pytest.fixture
def receiver():
    with Receiver() as one:
        yield one


@pytest.fixture
def cluster(tmp_path, receiver):
    cluster = ProtocolCluster(tmp_path, f'ws_notification_push_allow = "{receiver.url}"')
    for node, port in zip(cluster.members.values(), free_ports(3), strict=True):
        node.configuration.write_text(f'ws_notification = "http://127.0.0.1:{port}"\n' + node.configuration.read_text())
    with cluster:
        yield cluster


def client_of(cluster, master):
    until("the master listens", lambda: accepts(master.address("ws_notification")))
    others = [node for node in cluster.members.values() if node is not master]
    assert not any(accepts(node.address("ws_notification")) for node in others)
    return Client(master.key("ws_notification"))


def test_subscriptions_and_confirmed_notifications_survive_a_failover(cluster, receiver):
    cluster.complete()
    client = client_of(cluster, cluster.master_node())
    point, paused_point = client.pull_point("a"), client.pull_point()
    paused, removed = client.subscribe("a", paused_point), client.subscribe("a", paused_point)
    client.subscribe("a", receiver.url)
    client.at(paused).PauseSubscription()
    ends = client.at(paused).Renew("P1D").TerminationTime
    client.at(removed).Unsubscribe()
    confirmed = []

    def publish():
        try:
            for text in map(str, itertools.count()):
                client.notify("a", text)
                confirmed.append(text)
        except (requests.RequestException, zeep.exceptions.Error):
            pass

    publisher = threading.Thread(target=publish, daemon=True)
    publisher.start()
    until("notifications flow", lambda: len(confirmed) >= 50)
    master = cluster.kill_master()
    publisher.join(WAIT_SECONDS)
    client = client_of(cluster, master)
    client.notify("a", "last")

    def check(texts):
        # The request that the failure interrupted may have been stored.
        assert texts in (confirmed, [*confirmed, str(len(confirmed))])

    check(list(dict.fromkeys(iter(lambda: receiver.take().text, "last"))))
    check(list(iter(lambda: client.texts(point, 1)[0], "last")))
    assert client.at(paused_point).GetMessages() == []
    (record,) = (one for one in listed(master, "durable") if one["name"] == path_of(paused))
    assert f'"ends_ms":{(ends - datetime.fromtimestamp(0, UTC)) // timedelta(milliseconds=1)}' in record["selector"]
    client.at(paused).ResumeSubscription()
    check(list(iter(lambda: client.texts(paused_point, 1)[0], "last")))
    with fault("ResourceUnknownFault"):
        client.at(removed).Renew("PT1H")

    # With one node killed and another stopped, the master has no quorum.
    replica = next(one["node"] for one in cluster.master()["members"] if one["role"] == "replica")
    cluster.signal(replica, signal.SIGSTOP)
    try:
        with pytest.raises((requests.RequestException, zeep.exceptions.Error)):
            client.notify("a", "unconfirmed")
    finally:
        cluster.signal(replica, signal.SIGCONT)
