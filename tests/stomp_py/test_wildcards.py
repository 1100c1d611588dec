"""Subscriptions to several destinations: lists and wildcards."""


def test_a_wildcard_gets_what_is_there_and_what_comes_later(client, queue):
    producer, consumer = client(), client()
    producer.send(f"{queue}.a", b"1")
    consumer.subscribe(f"{queue}.*", ack="client")
    assert consumer.bodies(1) == [b"1"]
    producer.send(f"{queue}.b", b"2")
    producer.send(f"{queue}.b.deeper", b"not for it")
    producer.send(f"{queue}.c", b"3")
    frames = consumer.take(2)
    assert [frame.body for frame in frames] == [b"2", b"3"]
    assert [frame.headers["destination"] for frame in frames] == [f"{queue}.b", f"{queue}.c"]
    # One acknowledgement for all before it, from whichever queue.
    consumer.ack(frames[-1])
    consumer.connection.disconnect(receipt="bye")
    other = client()
    other.subscribe(f"{queue}.>")
    assert other.bodies(1) == [b"not for it"]


def test_a_list_is_one_subscription_with_one_credit(client, queue, topic):
    producer, consumer = client(), client()
    consumer.subscribe(f"{queue}.a,{queue}.b,{topic}", ack="client-individual", **{"activemq.prefetchSize": "2"})
    for destination, body in ((f"{queue}.a", b"1"), (topic, b"2"), (f"{queue}.b", b"3"), (topic, b"4")):
        producer.send(destination, body)
    first, second = consumer.take(2)
    assert (first.body, second.body) == (b"1", b"2")
    consumer.ack(first)
    consumer.ack(second)
    assert sorted(consumer.bodies(2)) == [b"3", b"4"]


def test_a_browser_sees_all_that_match_and_then_the_end(client, queue):
    producer, browser = client(), client()
    for name in "ab":
        producer.send(f"{queue}.{name}", name.encode())
    browser.subscribe(f"{queue}.*", browser="true")
    *frames, end = browser.take(3)
    assert sorted(frame.body for frame in frames) == [b"a", b"b"]
    assert end.headers["browser"] == "end"
