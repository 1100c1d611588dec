"""Messages that wait for their time."""

import time

import pytest

SCHEDULER = "/topic/ActiveMQ.Scheduler.Management"


def schedule(client, queue, body, **headers):
    """Hands a message over to wait; when that was."""
    headers = {f"AMQ_SCHEDULED_{name}": str(value) for name, value in headers.items()}
    at = time.time()
    client.with_receipt(
        lambda receipt: client.connection.send(queue, body, headers={"persistent": "true", "receipt": receipt, **headers})
    )
    return at


def ask(client, action, **headers):
    headers = {"AMQ_SCHEDULER_ACTION": action, **headers}
    headers = {name.replace("reply_to", "reply-to"): value for name, value in headers.items()}
    client.with_receipt(lambda receipt: client.connection.send(SCHEDULER, b"", headers={"receipt": receipt, **headers}))


@pytest.mark.timing
def test_a_message_comes_after_its_delay(client, queue):
    one = client()
    one.subscribe(queue)
    late = schedule(one, queue, b"late", DELAY=1500)
    soon = schedule(one, queue, b"soon", DELAY=500)
    one.send(queue, b"now")
    assert one.bodies(2) == [b"now", b"soon"]
    assert time.time() >= soon + 0.5
    assert one.bodies(1) == [b"late"]
    assert time.time() >= late + 1.5


@pytest.mark.parametrize("version", ["1.0", "1.1", "1.2"])
def test_a_series_has_as_many_deliveries_as_it_says(client, queue, version):
    one = client(version)
    one.subscribe(queue)
    at = schedule(one, queue, b"again", DELAY=200, PERIOD=100, REPEAT=4)
    frames = one.take(5)
    assert time.time() >= at + 0.6
    assert len({frame.headers["message-id"] for frame in frames}) == 5
    assert len({frame.headers["scheduledJobId"] for frame in frames}) == 1
    # A sixth would come before this one.
    schedule(one, queue, b"after", DELAY=300)
    assert one.bodies(1) == [b"after"]


@pytest.mark.timing
def test_what_waits_is_listed_and_removed(client, queue):
    one = client()
    one.subscribe(queue)
    one.subscribe(queue + "-answers", id="answers")
    schedule(one, queue, b"removed", DELAY=2000)
    schedule(one, queue, b"cron", CRON="0 0 1 1 *")
    schedule(one, queue, b"kept", DELAY=2500)
    ask(one, "BROWSE", reply_to=queue + "-answers")
    frames = one.take(3)
    assert {frame.headers["original-destination"] for frame in frames} == {queue}
    listed = {frame.body: frame.headers["scheduledJobId"] for frame in frames}
    ask(one, "REMOVE", scheduledJobId=listed[b"removed"])
    ask(one, "REMOVE", scheduledJobId=listed[b"cron"])
    assert one.bodies(1) == [b"kept"]


def test_a_line_that_is_none_is_explained(client, queue):
    one = client()
    one.connection.send(queue, b"m", headers={"AMQ_SCHEDULED_CRON": "0 25 * * *"})
    assert "second field is an hour" in one.expect_error()


@pytest.mark.restarts_broker
@pytest.mark.timing
@pytest.mark.long
def test_a_new_master_delivers_what_the_old_one_was_to_deliver(cluster, client, queue):
    count = 200
    one = client()
    schedule(one, queue, b"last", DELAY=12000)
    for number in range(count):
        # They come due before, while and after the master dies.
        schedule(one, queue, str(number).encode(), DELAY=1500 + number * 5)
    name = queue.removeprefix("/queue/")
    came = cluster.until("the first came", lambda status: any(one["name"] == name and one["depth"] for one in status["destinations"]))
    master = came["master"]
    cluster.kill(master)
    try:
        cluster.master(besides=master)
        other = client()
        other.subscribe(queue, ack="client-individual")
        bodies = other.bodies(count + 1)
    finally:
        cluster.restart(master)
    cluster.complete()
    assert sorted(bodies[:-1], key=int) == [str(number).encode() for number in range(count)]
    assert bodies[-1] == b"last"
