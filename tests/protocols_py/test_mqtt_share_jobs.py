"""A share keeps each job until a member has it."""

import pytest

from support.brokers.nodes import until
from support.clients.mqtt import PUBACK, V3_1_1, V5, packet, publish_packet

JOBS = [f"{number:02}" for number in range(20)]


def publish(client, topic, jobs=JOBS, qos=1):
    for job in jobs:
        assert client.publish(topic, job, qos) == 0


@pytest.mark.parametrize(("version", "restarts"), [(V3_1_1, False), (V5, True)])
def test_the_last_member_keeps_its_unfinished_jobs_after_unsubscribing(start_broker, paho, version, restarts):
    broker = start_broker()
    worker = paho("worker", version, clean=False, manual_ack=True).connect(broker.mqtt)
    worker.subscribe("$share/workers/jobs")
    publish(paho().connect(broker.mqtt), "jobs")
    received = [worker.receive() for _ in JOBS]
    worker.unsubscribe("$share/workers/jobs")
    for finished in received[::2]:
        worker.paho.ack(finished.mid, 1)
    worker.subscribe("own")
    worker.publish("own", "next")
    assert worker.texts(1) == ["next"]
    # Its answer follows the commit of the acknowledgements.
    worker.subscribe("unused")
    worker.drop()
    if restarts:
        broker.kill()
        broker.start()
    assert paho("worker", version, clean=False).connect(broker.mqtt).drain_texts("own") == [*JOBS[1::2], "next"]


def test_jobs_that_precede_the_first_persistent_member_survive_a_restart(start_broker, paho):
    broker = start_broker()
    passing = paho(manual_ack=True).connect(broker.mqtt)
    passing.subscribe("$share/workers/jobs")
    publish(passing, "jobs")
    paho("lasting", clean=False, manual_ack=True).connect(broker.mqtt).subscribe("$share/workers/jobs")
    broker.kill()
    assert paho("lasting", clean=False).connect(broker.start().mqtt).drain_texts("jobs") == JOBS


@pytest.mark.parametrize("clean", [True, False])
@pytest.mark.parametrize("window", [1, 3])
def test_a_departing_qos_2_member_takes_only_what_it_was_sent(broker, paho, raw_mqtt, name, window, clean):
    share = f"$share/workers/{name}"
    slow = raw_mqtt(broker.mqtt, name, clean=clean, block=b"\x21" + window.to_bytes(2)).subscribe(share, 2)
    steady = paho().connect(broker.mqtt)
    steady.subscribe(share, 2)
    publish(steady, name, qos=2)
    taken = [slow.receive().payload.decode() for _ in range(window)]
    slow.disconnect()
    assert sorted(taken + steady.texts(len(JOBS) - window)) == JOBS


@pytest.mark.parametrize("is_online", [True, False])
@pytest.mark.parametrize("qos", [1, 2])
def test_a_large_job_goes_to_the_member_that_can_take_it(broker, paho, name, qos, is_online):
    small = paho().connect(broker.mqtt, MaximumPacketSize=300)
    large = paho(name, clean=False).connect(broker.mqtt, ReceiveMaximum=1)
    for member in (small, large):
        member.subscribe(f"$share/workers/{name}", qos)
    if not is_online:
        large.disconnect()
    jobs = [job * 200 for job in JOBS]
    publish(small, name, jobs, qos)
    if not is_online:
        publish(small, name, ["small"], qos)
        assert small.texts(1) == ["small"]
        large.connect(broker.mqtt)
    assert sorted(large.texts(len(jobs))) == jobs


def test_acknowledging_the_jobs_around_a_withheld_one_leaves_it(broker, paho, raw_mqtt, name):
    share, publisher = f"$share/workers/{name}", paho().connect(broker.mqtt)
    busy = raw_mqtt(broker.mqtt, f"{name}-busy", block=b"\x21\0\1").subscribe(share, 1)
    publish(publisher, name, ["first"])
    first = busy.receive()
    small = raw_mqtt(broker.mqtt, name, block=b"\x27" + (300).to_bytes(4)).subscribe(share, 1)
    publish(publisher, name, ["a" * 400, "before", "b" * 400, "after"])
    acknowledgements = [packet(PUBACK, small.receive().packet_id.to_bytes(2)) for _ in range(2)]
    small.send(*acknowledgements, publish_packet("unused", b"", 1))
    small.expect_ack(PUBACK, 1)
    busy.ack(PUBACK, first.packet_id)
    assert [it.payload[:1] for it in busy.consume(2)] == [b"a", b"b"]


@pytest.mark.parametrize("prefix", ["", "$share/workers/"])
def test_a_message_that_nobody_can_take_is_counted(start_broker, paho, prefix):
    broker = start_broker()
    small = paho().connect(broker.mqtt, MaximumPacketSize=300)
    small.subscribe(prefix + "jobs")
    publish(small, "jobs", ["x" * 400, "small"])
    assert small.texts(1) == ["small"]
    until("it is counted", lambda: broker.command_json("status")["discarded"]["too_large"] == 1)
