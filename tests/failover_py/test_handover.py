"""Consumers finish their work before a planned handover."""

import os
import signal
from contextlib import closing

import pytest

from support.brokers.nodes import until
from support.brokers.resizable import finish
from support.brokers.servers import Broker
from support.clients import mqtt
from support.clients.amqp import Amqp
from support.clients.stomp import Client
from support.failover.shop import run_shop


def subscriber(stack, node, queue, **headers):
    client = stack.enter_context(closing(Client(node.stomp)))
    client.subscribe(queue, "client-individual", **headers)
    return client


def await_drain(node):
    until("the drain begins", lambda: "waiting for clients to finish" in node.log())


def test_a_transfer_waits_for_every_protocol_and_keeps_serving_senders_and_replies(new_cluster, stack):
    cluster = new_cluster().start()
    master = cluster.serving()
    worker, requester = (subscriber(stack, master, queue) for queue in ("/queue/jobs", "/queue/replies"))
    amqp = Amqp(master.amqp_url)
    device = stack.enter_context(mqtt.Raw(master.mqtt, "device", clean=False).subscribe("news", 1))
    requester.send("/queue/jobs", "request", reply_to="/queue/replies")
    requester.send("/queue/amqp", "job")
    requester.send("/topic/news", "job")
    (request,), (delivery,), publication = worker.take(1), amqp.receiver("amqp").take(), device.receive()
    transfer = cluster.spawn("cluster", "transfer", "--drain", "100s")
    await_drain(master)
    worker.send("/queue/replies", "reply")
    worker.ack(request)
    requester.ack(requester.take(1)[0])
    requester.send("/queue/jobs", "volatile", persistent="false")
    worker.ack(worker.take(1)[0])
    requester.send("/queue/jobs", "later")
    worker.connection.begin("open")
    worker.send("/queue/results", "result", transaction="open")
    # Proton cannot close a connection that the broker has closed.
    with amqp:
        delivery.settle()
        amqp.sync()
    device.ack(mqtt.PUBACK, publication.packet_id)
    device.ping()
    assert cluster.master() is master
    worker.with_receipt(worker.connection.commit, "open")
    assert "remained" not in finish(transfer)
    assert [frame.body for frame in worker.inbox.frames] == [b"request", b"volatile"]
    left = {name: cluster.drain(f"/queue/{name}") for name in ("jobs", "amqp", "replies", "results")}
    assert left == {"jobs": [b"later"], "amqp": [], "replies": [], "results": [b"result"]}
    assert "quorum lost" not in master.log().partition("waiting for clients")[2]


@pytest.mark.timing
def test_the_deadline_reports_what_remained_and_the_backlog_is_spread(new_cluster, stack):
    cluster = new_cluster().start()
    cluster.fill("/queue/jobs", 500)
    subscriber(stack, cluster.serving(), "/queue/jobs").take(500)
    assert "500 unacknowledged message(s)" in finish(cluster.spawn("cluster", "transfer", "--drain", "200ms"))
    master = cluster.serving()
    inboxes = [subscriber(stack, master, "/queue/jobs").inbox for _ in range(5)]
    until("the backlog is dispatched", lambda: sum(len(inbox.frames) for inbox in inboxes) == 500)
    assert [len(inbox.frames) for inbox in inboxes] == [100] * 5


@pytest.mark.timing
def test_a_transfer_flags_only_dispatched_messages(new_cluster, stack):
    cluster = new_cluster().start()
    sent = cluster.fill("/queue/jobs", 10)
    subscriber(stack, cluster.serving(), "/queue/jobs", prefetch_count="2").take(2)
    finish(cluster.spawn("cluster", "transfer", "--drain", "200ms"))
    frames = subscriber(stack, cluster.serving(), "/queue/jobs").take(10)
    assert [frame.body for frame in frames if frame.headers.get("redelivered") == "true"] == sent[:2]


@pytest.mark.timing
@pytest.mark.parametrize("event", ["stop", "switchover"])
def test_a_stop_and_a_switchover_wait_too(new_pair, stack, event):
    pair = new_pair().start()
    master = pair.east.serving()
    sent = pair.east.fill("/queue/jobs", 2)
    worker = subscriber(stack, master, "/queue/jobs")
    finished, _ = worker.take(2)
    switchover = pair.east.spawn("site", "switchover") if event == "switchover" else master.process.terminate()
    await_drain(master)
    worker.ack(finished)
    if switchover:
        assert "1 unacknowledged message(s)" in finish(switchover)
        pair.swap()
    else:
        assert master.process.wait(10) == 0
        master.start()
    assert "1 unacknowledged message(s)" in master.log()
    assert pair.primary.drain("/queue/jobs") == sent[1:]


@pytest.mark.timing
def test_a_stop_flags_only_dispatched_messages(tmp_path, stack):
    with Broker(tmp_path) as broker:
        worker = subscriber(stack, broker, "/queue/jobs", prefetch_count="2")
        for number in range(10):
            worker.send("/queue/jobs", str(number))
        worker.take(2)
        broker.stop()
        frames = subscriber(stack, broker.start(), "/queue/jobs").take(10)
    assert [frame.body for frame in frames if frame.headers.get("redelivered") == "true"] == [b"0", b"1"]


@pytest.mark.long
@pytest.mark.timing
def test_a_master_serves_again_if_its_successor_cannot_be_elected(new_cluster, stack):
    cluster = new_cluster().configure(zk_session_timeout="10s").start()
    master = cluster.serving()
    sent = cluster.fill("/queue/jobs", 20)
    subscriber(stack, master, "/queue/jobs").take(20)
    zookeeper = int((cluster.folder / "keeper/zookeeper.pid").read_text())
    os.kill(zookeeper, signal.SIGSTOP)
    try:
        transfer = cluster.spawn("cluster", "transfer", "--drain", "0s")
        until("the handover is abandoned", lambda: "stays master" in master.log())
        assert subscriber(stack, cluster.serving(), "/queue/jobs").bodies(20) == sent
    finally:
        os.kill(zookeeper, signal.SIGCONT)
    assert "stays master" not in transfer.communicate()[0]


@pytest.mark.long
@pytest.mark.parametrize("is_pooled", [False, True])
def test_spring_and_camel_do_not_notice_transfers(new_cluster, is_pooled):
    cluster = new_cluster().start()
    url = "failover:({})".format(",".join("tcp://{}:{}".format(*address) for address in cluster.addresses))
    counts = run_shop(url, [lambda: cluster.run("cluster", "transfer", "--drain", "15s")] * 8, 40, is_pooled)
    assert counts.pop("sent") > 1000
    del counts["pause_ms"]
    assert not any(counts.values()), counts
