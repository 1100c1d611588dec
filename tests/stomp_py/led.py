"""What clients that are told what to do by `tell` go through, whatever language they are written in."""


def sends_and_receives(cluster, led, queue, brokers):
    """Sends, receives and acknowledges messages without a failover. Returns the response to `open`."""
    bodies = [f"{number} 发送的消息" for number in range(10)]
    opened = led.tell("open", *brokers)
    for body in bodies:
        assert led.tell("send", queue, body) == "sent"
    led.tell("subscribe", queue)
    assert [led.tell("take") for _ in bodies] == bodies
    cluster.until("an empty queue", lambda _: cluster.depth(queue.rsplit("/", 1)[1]) == (0, 0))
    return opened


def goes_on_with_the_next_master(cluster, led, queue, brokers, count):
    """Half of `count` messages before the master dies, and the rest, with one more, after it. What the first `open` said."""
    name = queue.rsplit("/", 1)[1]
    bodies = [f"{number} 发送的消息" for number in range(count)]
    half = count // 2
    master = cluster.complete()["master"]
    opened = led.tell("open", *brokers)
    for body in bodies:
        assert led.tell("send", queue, body) == "sent"
    led.tell("subscribe", queue)
    assert [led.tell("take") for _ in bodies[:half]] == bodies[:half]
    # What it acknowledged is stored: these may not come again.
    cluster.until("half of the acknowledgements", lambda _: cluster.depth(name)[0] == count - half)
    cluster.kill(master)
    try:
        cluster.master(besides=master)
        # A new connection: an old one may still hand out what it had read.
        led.tell("open", *brokers)
        assert led.tell("send", queue, "afterwards") == "sent"
        led.tell("subscribe", queue)
        assert [led.tell("take") for _ in range(count - half + 1)] == [*bodies[half:], "afterwards"]
        cluster.until("an empty queue", lambda _: cluster.depth(name) == (0, 0))
    finally:
        cluster.restart(master)
    cluster.complete()
    return opened
