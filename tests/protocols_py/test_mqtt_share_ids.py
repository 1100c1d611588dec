"""A PUBACK that a member of a share sends after reconnecting removes its own message or none."""

import pytest

from support.clients.matrix_peers import Note, peers
from support.clients.mqtt import PUBACK, V3_1_1, V5, publish_packet

SHARED_IDS = 0x3FFF


def packet_ids(worker, count):
    return {message.payload.decode(): message.mid for message in (worker.receive() for _ in range(count))}


def acknowledge(worker, packet_id):
    """Returns when a later request has been committed."""
    worker.paho.ack(packet_id, 1)
    worker.subscribe("unused")


@pytest.mark.parametrize(("version", "restarts"), [(V3_1_1, False), (V5, True)])
def test_jobs_keep_their_packet_ids(start_broker, paho, version, restarts):
    broker = start_broker()

    def resume():
        return paho("worker", version, clean=False, manual_ack=True).connect(broker.mqtt)

    worker, publisher = resume(), paho().connect(broker.mqtt)
    for topic in "ab":
        worker.subscribe(f"$share/workers/{topic}")
        for number in range(3):
            publisher.publish(topic, f"{topic}{number}")
    ids = packet_ids(worker, 6)
    for finished in ("a0", "a1", "b1"):
        acknowledge(worker, ids.pop(finished))
        worker.drop()
        if restarts:
            broker.kill()
            broker.start()
        worker = resume()
        assert packet_ids(worker, len(ids)) == ids


def test_an_id_stays_reserved_while_others_go_through_all_ids(broker, raw_mqtt, name):
    share, publisher = f"$share/workers/{name}", raw_mqtt(broker.mqtt, f"{name}-publisher")
    slow = raw_mqtt(broker.mqtt, name, clean=False).subscribe(share, 1)
    publisher.send(publish_packet(name, b"old", 1))
    old = slow.receive()
    slow.disconnect()
    other = raw_mqtt(broker.mqtt, f"{name}-other").subscribe(share, 1)
    assert not next(other.consume(1)).dup
    for first in range(1, SHARED_IDS, 1_000):
        numbers = range(first, min(first + 1_000, SHARED_IDS))
        publisher.send(*(publish_packet(name, b"", 1, number + 1) for number in numbers))
        list(other.consume(len(numbers)))
    other.disconnect()

    slow = raw_mqtt(broker.mqtt, name, clean=False)
    publisher.send(publish_packet(name, b"new", 1))
    new = slow.receive()
    assert new.packet_id != old.packet_id
    slow.ack(PUBACK, old.packet_id)
    slow.disconnect()
    again = raw_mqtt(broker.mqtt, name, clean=False).receive()
    assert (again.payload, again.packet_id, again.dup) == (b"new", new.packet_id, True)


def test_a_restart_does_not_reuse_the_id_of_a_non_persistent_job(start_broker, raw_mqtt):
    broker, ids = start_broker(), set()
    for is_persistent in (False, False, True):
        worker = raw_mqtt(broker.mqtt, "worker", clean=False).subscribe("$share/workers/jobs", 1)
        with peers() as connect:
            connect("stomp", broker).send("/topic/jobs", Note("job", {"persistent": is_persistent}))
        ids.add(worker.receive().packet_id)
        broker.kill()
        broker.start()
    assert len(ids) == 3
