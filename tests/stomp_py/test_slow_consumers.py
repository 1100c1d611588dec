"""Subscribers of a topic who take less than comes, and consumers who keep what others could have."""

SLOW = {"activemq.prefetchSize": "1", "activemq.maximumPendingMessageLimit": "2"}


def test_a_slow_subscriber_loses_the_oldest_and_holds_up_nobody(client, topic):
    slow, quick, producer = client(), client(), client()
    slow.subscribe(topic, ack="client-individual", **SLOW)
    quick.subscribe(topic)
    bodies = [str(number).encode() for number in range(6)]
    for body in bodies:
        producer.send(topic, body)
    assert quick.bodies(6) == bodies
    for expected in (b"0", b"4", b"5"):
        frame = slow.take(1)[0]
        assert frame.body == expected
        slow.ack(frame)


def test_who_stays_slow_is_cut_off_where_a_policy_says_so(client, topic_with):
    topic = topic_with("impatient")
    slow, producer = client(), client()
    slow.subscribe(topic, ack="client-individual", **SLOW)
    for _ in range(6):
        producer.send(topic, b"x")
    assert "its consumer was too slow" in slow.expect_error()


def test_who_keeps_a_message_of_a_queue_loses_it_to_others_where_a_policy_says_so(
    client, queue_with
):
    queue = queue_with("impatient")
    stuck, other, producer = client(), client(), client()
    stuck.subscribe(queue, ack="client-individual", **{"activemq.prefetchSize": "1"})
    producer.send(queue, b"work")
    assert stuck.take(1)[0].body == b"work"
    other.subscribe(queue)
    assert "did not acknowledge a message" in stuck.expect_error()
    (frame,) = other.take(1)
    assert (frame.body, frame.headers["redelivered"]) == (b"work", "true")
