"""A topic per device, with default settings."""

import pytest

from support.clients.mqtt import PUBACK, packet, publish_packet, string

BATCH = 500


def publish_all(publisher, topics, qos, flags=0):
    for start in range(0, len(topics), BATCH):
        batch = list(enumerate(topics[start : start + BATCH], 1))
        publisher.send(*(publish_packet(topic, topic.encode(), qos, number, flags) for number, topic in batch))
        if qos:
            assert [publisher.expect_ack(PUBACK, number) for number, _ in batch] == [0] * len(batch)
        yield len(batch)


def payloads(subscriber, count):
    return [message.payload.decode() for message in subscriber.consume(count)]


@pytest.mark.long
def test_a_topic_per_device(start_broker, raw_mqtt, long):
    """The long run also takes a session's packet ids past their end."""
    broker = start_broker()
    topics = [f"devices/{number}/state" for number in range(100_000 if long else 1_000)]
    raw_mqtt(broker.mqtt, "archive", clean=False).subscribe("devices/#", 1).disconnect()
    live, received = raw_mqtt(broker.mqtt, "live").subscribe("devices/+/state", 0), []
    for count in publish_all(raw_mqtt(broker.mqtt, "gateway"), topics, 1, flags=1):
        received += payloads(live, count)
    assert received == topics

    broker.kill()
    broker.start()
    assert payloads(raw_mqtt(broker.mqtt, "archive", clean=False), len(topics)) == topics
    for qos in (0, 1):
        late = raw_mqtt(broker.mqtt, "").subscribe("devices/+/state", qos)
        assert sorted(payloads(late, len(topics))) == sorted(topics)
    one = raw_mqtt(broker.mqtt, "").subscribe(topics[-1], 1).receive()
    assert (one.topic, one.retain) == (topics[-1], True)


@pytest.mark.long
def test_a_subscription_per_device(start_broker, raw_mqtt):
    broker, per_session = start_broker(), 100
    topics = [f"devices/{number}/command" for number in range(100_000)]
    groups = [topics[start : start + per_session] for start in range(0, len(topics), per_session)]
    for number, group in enumerate(groups):
        session = raw_mqtt(broker.mqtt, f"gateway-{number}", clean=False)
        session.send(packet(0x82, b"\0\1\0", *(string(topic) + b"\1" for topic in group)))
        assert session.expect(0x90) == b"\0\1\0" + b"\1" * per_session
        session.disconnect()
    assert sum(publish_all(raw_mqtt(broker.mqtt, "control"), topics, 1)) == len(topics)
    broker.kill()
    broker.start()
    for number, group in enumerate(groups):
        with raw_mqtt(broker.mqtt, f"gateway-{number}", clean=False) as session:
            assert payloads(session, per_session) == group
