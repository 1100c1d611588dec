"""The bad neighbours. Each prepares, yields when the measurement can begin, and then disturbs the broker.

A neighbour puts its size into the names of its destinations, because both sizes may run on one broker.
"""

import itertools
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

from benchmarks.neighbours.brokers import Target
from support.clients.bulk import Bulk
from support.clients.mqtt import PUBACK, Raw, publish_packet

Steps = Iterator[None]
BACKLOG = 20_000
NOTE = "note:" + "for the northern warehouse " * 7
SMALL_STORE_BYTES = 128 << 20
FILLING_SECONDS = 6
# Messages that are to expire or fall due together are sent at least this fast.
SENDS_PER_SECOND = 20_000


@dataclass(frozen=True)
class Neighbour:
    """`size` is the larger of two sizes, and goes into `title`. `peers` are the other brokers with its features."""

    steps: Callable[[Target, int], Steps]
    title: str
    size: int
    peers: tuple[str, ...] = ("activemq", "rabbitmq")
    store_bytes: int = 0


def fill(target: Target, destination: str, count: int) -> Bulk:
    client = target.client()
    client.send(itertools.repeat(destination, count))
    return client


def flood(target: Target, destination: Callable[[], str], body_bytes: int) -> None:
    """Sends without waiting for receipts, and never returns."""
    client, body = target.client(), "x" * body_bytes
    while True:
        frame = f"SEND\npersistent:true\ncontent-length:{body_bytes}\ndestination:{destination()}\n\n{body}\0"
        client.socket.sendall(frame.encode() * (1 + 60_000 // body_bytes))


def together(count: int, work: Callable[[int], None]) -> None:
    with ThreadPoolExecutor(count) as pool:
        list(pool.map(work, range(count)))


def read_forever(client: Bulk) -> None:
    while True:
        client.read()


def conditions(count: int) -> str:
    return " OR ".join(f"note LIKE '%c{number}%'" for number in range(count))


def selector_consumers(target: Target, size: int) -> Steps:
    client = fill(target, f"/queue/devices{size}\ndevice:offline", BACKLOG)
    yield
    head = f"SUBSCRIBE\ndestination:/queue/devices{size}"
    frames = (f"{head}\nid:{number}\nselector:device = 'online-{number}'\n\n\0" for number in range(size))
    client.socket.sendall("".join(frames).encode())
    read_forever(client)


def long_selector(target: Target, size: int) -> Steps:
    client = fill(target, f"/queue/notes{size}\n{NOTE}", BACKLOG)
    yield
    client.subscribe(f"/queue/notes{size}\nselector:{conditions(size)}")
    read_forever(client)


def topic_selector(target: Target, size: int) -> Steps:
    client = target.client()
    client.subscribe(f"/topic/notes{size}\nselector:{conditions(size)}")
    yield
    flood(target, lambda: f"/topic/notes{size}\n{NOTE}", 100)


def create_queues(target: Target, size: int) -> Bulk:
    client = target.client()
    client.send(f"/queue/tenant{size}.{number}" for number in range(size))
    return client


def wildcard_consumers(target: Target, size: int) -> Steps:
    client = create_queues(target, size)
    yield
    head = f"SUBSCRIBE\ndestination:/queue/tenant{size}.>\nack:client\nactivemq.prefetchSize:10"
    client.socket.sendall("".join(f"{head}\nid:{number}\n\n\0" for number in range(20)).encode())
    read_forever(client)


def reconnect_loop(target: Target, size: int) -> Steps:
    def reconnect(_: int) -> None:
        while True:
            with target.client() as client:
                client.subscribe(f"/queue/jobs{size}\nprefetch-count:100\nactivemq.prefetchSize:100")

    fill(target, f"/queue/jobs{size}", BACKLOG)
    yield
    together(size, reconnect)


def large_messages(target: Target, size: int) -> Steps:
    yield
    flood(target, lambda: f"/queue/large{size}", size << 10)


def small_messages(target: Target, size: int) -> Steps:
    yield
    together(size, lambda number: flood(target, lambda: f"/queue/small{size}.{number}", 100))


def unread_topic(target: Target, size: int) -> Steps:
    subscribers = [target.client() for _ in range(size)]
    for subscriber in subscribers:
        subscriber.subscribe(f"/topic/unread{size}")
    yield
    flood(target, lambda: f"/topic/unread{size}", 1024)


def fill_store(producers: int, produce: Callable[[int], None]) -> Steps:
    """The measurement begins when the store has had time to fill."""
    filling = ThreadPoolExecutor().submit(together, producers, produce)
    time.sleep(FILLING_SECONDS)
    yield
    filling.result()


def unread_queues(target: Target, size: int) -> Steps:
    return fill_store(size, lambda number: flood(target, lambda: f"/queue/unread.{number}", 400_000))


def expiring_queue(target: Target, size: int) -> Steps:
    def destination() -> str:
        return f"/queue/expiring\nexpiration:200\nexpires:{int(time.time() * 1000) + 200}"

    return fill_store(1, lambda _: flood(target, destination, size << 10))


def until_due(target: Target, size: int, destination: Callable[[int, int], str]) -> Bulk:
    """`destination` gets the common time at which the messages are due, and the milliseconds until then."""
    client, due = target.client(), time.time() + 1 + size / SENDS_PER_SECOND
    client.send(destination(int(due * 1000), max(1, int((due - time.time()) * 1000))) for _ in range(size))
    time.sleep(max(0, due - time.time()))
    return client


def mass_expiry(target: Target, size: int) -> Steps:
    """The consumer makes brokers notice the expiry that otherwise check for it only now and then."""
    client = until_due(target, size, lambda due, rest: f"/queue/stale{size}\nexpires:{due}\nexpiration:{rest}")
    yield
    client.subscribe(f"/queue/stale{size}\nprefetch-count:100")
    read_forever(client)


def due_schedules(target: Target, size: int) -> Steps:
    until_due(target, size, lambda due, _: f"/queue/later{size}\n_AMQ_SCHED_DELIVERY:{due}")
    yield


def large_transaction(target: Target, size: int) -> Steps:
    client = target.client()
    client.request("BEGIN\ntransaction:t")
    client.socket.sendall(f"SEND\npersistent:true\ntransaction:t\ndestination:/queue/t{size}\n\nx\0".encode() * size)
    client.request("BEGIN\ntransaction:barrier")
    yield
    client.request("COMMIT\ntransaction:t")


def large_browse(target: Target, size: int) -> Steps:
    client = fill(target, f"/queue/browsed{size}", size)
    yield
    client.request(f"SUBSCRIBE\nid:1\nbrowser:true\ndestination:/queue/browsed{size}")
    read_forever(client)


def export(target: Target, size: int) -> Steps:
    fill(target, f"/queue/exported{size}", size)
    yield
    for number in itertools.count():
        done = target.master.command("export", "--output", target.folder / f"{size}-{number}.export")
        assert done.returncode == 0, done.stderr


def monitoring(target: Target, size: int) -> Steps:
    create_queues(target, size)
    yield
    for path in itertools.cycle(("/metrics", "/api/v1/queues", "/api/jolokia/list")):
        assert target.master.get(path).status == 200


def mqtt_sessions(target: Target, size: int) -> Steps:
    def leave(number: int) -> None:
        Raw(target.master.mqtt, f"device-{size}-{number}", clean=False).subscribe(f"fleet{size}", 1).disconnect()

    with ThreadPoolExecutor(16) as pool:
        list(pool.map(leave, range(size)))
    publisher = Raw(target.master.mqtt, f"publisher-{size}")
    yield
    while True:
        publisher.send(publish_packet(f"fleet{size}", b"x" * 100, qos=1))
        assert publisher.expect_ack(PUBACK, 1) == 0


ACTIVEMQ = ("activemq",)
NEIGHBOURS = {
    one.steps.__name__.replace("_", "-"): one
    for one in (
        Neighbour(selector_consumers, "{} selectors on a backlog", 2_000, ACTIVEMQ),
        Neighbour(long_selector, "A selector of {} conditions on a backlog", 5_000, ()),
        Neighbour(topic_selector, "A selector of {} conditions on a busy topic", 5_000, ()),
        Neighbour(wildcard_consumers, "20 wildcard consumers of {} queues", 50_000, ACTIVEMQ),
        Neighbour(reconnect_loop, "{} consumers in a reconnect loop", 50),
        Neighbour(large_messages, "A flood of {} KiB messages", 5_130),
        Neighbour(small_messages, "{} floods of 100-byte messages", 20),
        Neighbour(unread_topic, "A flooded topic with {} stalled subscribers", 100),
        Neighbour(unread_queues, "{} unread queues fill the store", 20, store_bytes=SMALL_STORE_BYTES),
        Neighbour(expiring_queue, "Expiring {} KiB messages fill the store", 400, store_bytes=SMALL_STORE_BYTES),
        Neighbour(mass_expiry, "{} messages expire at once", 100_000),
        Neighbour(due_schedules, "{} schedules fall due at once", 100_000, ()),
        Neighbour(large_transaction, "A commit of {} messages", 100_000),
        Neighbour(large_browse, "A browse of {} messages", 100_000, ACTIVEMQ),
        Neighbour(export, "Exports of {} messages", 100_000, ()),
        Neighbour(monitoring, "Metrics and Jolokia's list of {} queues", 30_000, ()),
        Neighbour(mqtt_sessions, "Publications to {} offline MQTT sessions", 10_000, ()),
    )
}
