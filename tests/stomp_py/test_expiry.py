"""Messages live as long as their producer or their queue says, and are dead letters then."""

import time


def letter_of(client, queue):
    one = client()
    one.subscribe("/queue/DLQ." + queue.removeprefix("/queue/"), ack="client-individual")
    [letter] = one.take(1)
    assert letter.headers["original-destination"] == queue
    assert letter.headers["dlqDeliveryFailureCause"] == "expired"
    return letter


def test_what_nobody_takes_in_its_time_is_a_dead_letter(client, queue_with):
    queue = queue_with("short-lived")
    one = client()
    one.send(queue, b"late")
    letter = letter_of(client, queue)
    assert letter.body == b"late"
    assert letter.headers["expires"] == "0"


def test_a_producer_may_say_when(client, queue_with):
    queue = queue_with("own-letters")
    one = client()
    expires = str(int(time.time() * 1000) + 300)
    one.send(queue, b"late", expires=expires)
    assert letter_of(client, queue).headers["originalExpiration"] == expires


def test_messages_expire_while_a_producer_keeps_sending(client, queue_with):
    queue = queue_with("own-letters")
    producer, watcher = client(), client()
    watcher.subscribe(queue.replace("/queue/", "/queue/DLQ."))
    # These are sent over several lifetimes, so a single scan of the queue cannot find them all expired.
    awaited = {b"%d" % number for number in range(50)}
    for number in range(600):
        producer.send(queue, b"%d" % number, expires=int(time.time() * 1000) + 1000)
        awaited -= {frame.body for frame in list(watcher.inbox.frames)}
        if not awaited:
            break
        time.sleep(0.05)
    assert not awaited
