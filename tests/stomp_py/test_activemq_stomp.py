"""ActiveMQ's dialect of STOMP, against a default broker, one with `compatibility = "activemq"`, and ActiveMQ itself."""

import json
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from cluster_handle import binary, clean_environment, free_ports, wait_for_port
from support.activemq import broker as activemq
from support.clients.stomp import WAIT_SECONDS, Bare, Client, tool
from support.lacking import not_tested

DEFAULT, COMPATIBLE, ACTIVEMQ = "default", "compatible", "activemq"
DURABLE = {"activemq.subscriptionName": "d"}

REFERENCE = pytest.param(ACTIVEMQ, marks=pytest.mark.long)
like_activemq = pytest.mark.parametrize("kind", [COMPATIBLE, REFERENCE])
in_every_mode = pytest.mark.parametrize("kind", [DEFAULT, COMPATIBLE, REFERENCE])
Host = tuple[str, int]
Connect = Callable[..., Any]


class Brokers:
    """Standalone brokers, each started when a test first needs it."""

    def __init__(self, folder: Path, store: str) -> None:
        self.folder = folder
        self.store = store
        self.hosts: dict[str, Host] = {}
        self.admins: dict[str, str] = {}
        self.processes: list[subprocess.Popen[bytes]] = []

    def host(self, kind: str) -> Host:
        if kind not in self.hosts:
            port = self.start_activemq() if kind == ACTIVEMQ else self.start(kind)
            self.hosts[kind] = ("127.0.0.1", port)
        return self.hosts[kind]

    def start(self, kind: str) -> int:
        stomp, admin = free_ports(2)
        self.admins[kind] = f"127.0.0.1:{admin}"
        configuration = self.folder / f"{kind}.toml"
        configuration.write_text(
            f'directory = "{self.folder / kind}"\nstomp = "tcp://127.0.0.1:{stomp}"\nopenwire = "none"\n'
            f'admin = "tcp://127.0.0.1:{admin}"\n' + ('compatibility = "activemq"\n' if kind == COMPATIBLE else "")
        )
        command = [str(binary()), "serve", "--config", str(configuration), "--store", self.store]
        self.processes.append(subprocess.Popen(command, env=clean_environment()))
        wait_for_port(stomp, self.processes[-1])
        return int(stomp)

    def start_activemq(self) -> int:
        if not (activemq.HOME / "bin/activemq.jar").exists():
            not_tested("ActiveMQ is not installed")
        broker = activemq.ActiveMQ(self.folder / ACTIVEMQ, activemq.PLAIN, "256m", "openwire", "stomp")
        try:
            broker.start()
        finally:
            self.processes.append(broker.process)
        return int(broker.ports["stomp"])


@pytest.fixture(scope="module")
def brokers(tmp_path_factory: pytest.TempPathFactory, store: str) -> Iterator[Brokers]:
    started = Brokers(tmp_path_factory.mktemp("dialect"), store)
    yield started
    for process in started.processes:
        process.kill()
        process.wait()


@pytest.fixture
def connect(brokers: Brokers, kind: str) -> Iterator[Connect]:
    """Makes stomp.py clients for the broker of this kind."""
    made = []

    def make(version: str = "1.2", **options: Any) -> Any:
        made.append(Client(brokers.host(kind), version, **options))
        return made[-1]

    yield make
    for one in made:
        one.close()


def finish(one: Any) -> None:
    """Returns once the broker has processed everything and closed the session."""
    one.with_receipt(one.connection.disconnect)
    one.close()


def remaining(connect: Connect, queue: str) -> list[bytes]:
    """The bodies in a queue."""
    fresh = connect()
    fresh.send(queue, b"last")
    fresh.subscribe(queue)
    return bodies_before(fresh, b"last")


def bodies_before(one: Any, end: bytes) -> list[bytes]:
    """Waits for the message `end`, and returns the bodies that came before it."""
    count = 0
    while True:
        count += 1
        bodies = [frame.body for frame in one.inbox.wait(count, WAIT_SECONDS)]
        if end in bodies:
            return bodies[: bodies.index(end)]
        assert len(bodies) >= count, f"{end!r} did not come after {bodies}"


def refused(one: Any, action: Callable[..., Any], *arguments: Any, **options: Any) -> None:
    """Expects an ERROR, after which the test goes on with the same connection."""
    action(*arguments, receipt="refused", **options)
    with one.inbox.arrived:
        assert one.inbox.arrived.wait_for(lambda: one.inbox.errors, WAIT_SECONDS), "no ERROR frame"
        one.inbox.errors.clear()


def needless(kind: str, one: Any, action: Callable[..., Any], *arguments: Any) -> None:
    """Sends a frame that has nothing to do. ActiveMQ answers with an ERROR, and ReplicaMQ with the receipt."""
    if kind == ACTIVEMQ:
        refused(one, action, *arguments)
    else:
        one.with_receipt(action, *arguments)


def ack_arguments(version: str, frame: Any) -> list[str]:
    names = {"1.0": ["message-id"], "1.1": ["message-id", "subscription"], "1.2": ["ack"]}[version]
    return [frame.headers[name] for name in names]


@in_every_mode
def test_different_messages_with_one_id_all_arrive(connect: Connect, queue: str) -> None:
    for body in (b"a", b"b"):
        connect().send(queue, body, message_id="1")
    consumer = connect()
    consumer.subscribe(queue)
    first, second = consumer.take(2)
    assert (first.body, second.body) == (b"a", b"b")
    assert first.headers["message-id"] != second.headers["message-id"]


@in_every_mode
def test_equal_messages_with_one_id_all_arrive(connect: Connect, queue: str) -> None:
    for _ in range(2):
        connect().send(queue, b"a", message_id="1")
    assert remaining(connect, queue) == [b"a", b"a"]


@pytest.mark.parametrize("kind", [DEFAULT, COMPATIBLE])
def test_the_duplicate_id_ignores_content(connect: Connect, queue: str) -> None:
    one = connect()
    for body in (b"a", b"b"):
        one.with_receipt(one.connection.send, queue, body, headers={"_AMQ_DUPL_ID": "k", "persistent": "true"})
    assert remaining(connect, queue) == [b"a"]


@in_every_mode
def test_a_reading_subscriber_gets_a_whole_burst(kind: str, brokers: Brokers, connect: Connect, topic: str) -> None:
    subscriber = connect()
    subscriber.subscribe(topic, **{"activemq.prefetchSize": "1"})
    with Bare(brokers.host(kind)) as producer:
        producer.send(b"CONNECT\n\n\0")
        producer.frame()
        producer.send("".join(f"SEND\ndestination:{topic}\n\n{number}\0" for number in range(3000)).encode())
        assert [int(body) for body in subscriber.bodies(3000)] == list(range(3000))


@in_every_mode
@pytest.mark.parametrize("version", ["1.1", "1.2"])
def test_acknowledgements_out_of_order(kind: str, connect: Connect, queue: str, version: str) -> None:
    one = connect(version)
    for body in (b"1", b"2", b"3"):
        one.send(queue, body)
    one.subscribe(queue, ack="client")
    first, second, third = one.take(3)
    one.ack(second)
    needless(kind, one, one.connection.ack, *ack_arguments(version, first))
    one.ack(third)
    finish(one)
    assert remaining(connect, queue) == []


@in_every_mode
@pytest.mark.parametrize("version", ["1.0", "1.1"])
def test_needless_frames_leave_the_connection_open(kind: str, connect: Connect, queue: str, version: str) -> None:
    one = connect(version)
    one.subscribe(queue)
    one.send(queue, b"1")
    needless(kind, one, one.connection.ack, *ack_arguments(version, one.take(1)[0]))
    needless(kind, one, lambda **options: one.connection.unsubscribe(id="unknown", **options))
    one.send(queue, b"2")
    assert one.bodies(1) == [b"2"]


@in_every_mode
def test_late_acknowledgements_leave_a_transaction_open(kind: str, connect: Connect, queue: str) -> None:
    one = connect()
    one.send(queue, b"1")
    one.send(queue, b"2")
    one.subscribe(queue, ack="client-individual")
    first, second = one.take(2)
    transaction = one.connection.begin()
    one.send(f"{queue}.out", b"result", transaction=transaction)
    one.ack(first)
    needless(kind, one, one.connection.ack, first.headers["ack"])
    one.with_receipt(one.connection.unsubscribe, "1")
    one.ack(second)
    one.with_receipt(one.connection.commit, transaction)
    assert remaining(connect, f"{queue}.out") == [b"result"]
    assert remaining(connect, queue) == [b"2"]


@in_every_mode
@pytest.mark.parametrize("version", ["1.1", "1.2"])
def test_a_browser_may_acknowledge(connect: Connect, queue: str, version: str) -> None:
    one = connect(version)
    one.send(queue, b"1")
    one.subscribe(queue, ack="client", browser="true")
    shown, end = one.take(2)
    assert end.headers["browser"] == "end"
    one.connection.ack(*ack_arguments(version, shown))
    finish(one)
    assert remaining(connect, queue) == [b"1"]


@in_every_mode
def test_no_local_on_a_queue(connect: Connect, queue: str) -> None:
    one, other = connect(), connect()
    one.send(queue, b"own, before")
    one.subscribe(queue, **{"activemq.noLocal": "true"})
    other.subscribe(queue, **{"activemq.noLocal": "true"})
    one.send(queue, b"own, after")
    other.send(queue, b"other")
    assert one.bodies(1) == [b"other"]
    assert other.bodies(2) == [b"own, before", b"own, after"]


@in_every_mode
@pytest.mark.parametrize("header", ["persistent:true", "durable:true", "prefetch-count:0", "activemq.priority:high"])
def test_harmless_subscription_headers(connect: Connect, topic: str, header: str) -> None:
    one = connect()
    name, value = header.split(":")
    one.subscribe(topic, **{name: value})
    one.send(topic, b"1")
    assert one.bodies(1) == [b"1"]


@in_every_mode
@pytest.mark.parametrize(("version", "name"), [("1.0", None), ("1.2", "same")])
def test_two_subscriptions_with_one_name(connect: Connect, topic: str, version: str, name: str | None) -> None:
    one = connect(version)
    for _ in range(2):
        one.subscribe(topic, id=name)
    one.send(topic, b"1")
    assert one.bodies(2) == [b"1", b"1"]


@in_every_mode
@pytest.mark.parametrize(
    ("subscribed", "sent", "shown"),
    [
        ("/test", "/test", "/queue//test"),
        ("jms://a", "jms://a", "/queue/jms://a"),
        ("/queue/odd.#", "/queue/odd.#", "/queue/odd.#"),
        ("/topic/odd/*", "/topic/odd/*", "/topic/odd/*"),
        ("/topic/a.*.>.>", "/topic/a.b.c.d", "/topic/a.b.c.d"),
    ],
)
def test_odd_names(connect: Connect, subscribed: str, sent: str, shown: str) -> None:
    one = connect()
    one.subscribe(subscribed)
    one.send(sent, b"1")
    assert one.take(1)[0].headers["destination"] == shown


@in_every_mode
def test_only_the_default_mode_keeps_the_senders_user_id(connect: Connect, queue: str, kind: str) -> None:
    one = connect()
    one.send(queue, b"1", JMSXUserID="system")
    one.subscribe(queue)
    assert one.take(1)[0].headers.get("JMSXUserID") == ("system" if kind == DEFAULT else None)


@in_every_mode
def test_irregular_frames(kind: str, brokers: Brokers, queue: str) -> None:
    with Bare(brokers.host(kind)) as bare:
        bare.send(b"CONNECT\naccept-version:1.2\nrequest-id:7\n\n\0")
        assert b"\nresponse-id:7\n" in bare.frame()
        bare.send(f"SEND\ndestination:{queue}\npath:C:\\data\nflag\nexpires:-1\n\nx\0".encode())
        bare.send(f"SUBSCRIBE\nid:1\ndestination:{queue}\nack:client\n\n\0".encode())
        headers = dict(line.split(":", 1) for line in bare.frame().decode().split("\n") if ":" in line)
        assert (headers["path"], headers["flag"]) == (r"C\c\\data", "")
        bare.send(f"ACK\nid:{headers['ack']}\ncontent-length:500\nreceipt:r\n\n\0".encode())
        assert bare.frame().startswith(b"RECEIPT\n")


@pytest.mark.parametrize("kind", [DEFAULT])
def test_a_durable_selector_is_listed_as_written(kind: str, brokers: Brokers, connect: Connect, topic: str) -> None:
    connect(headers={"client-id": topic}).subscribe(topic, selector="n > 5", **DURABLE)
    listed = tool("durable", "list", "--json", "--node", brokers.admins[kind])
    assert [one["selector"] for one in json.loads(listed.stdout) if one["client_id"] == topic] == ["n > 5"]


@like_activemq
def test_an_active_durable_subscription_is_not_deleted(connect: Connect, topic: str) -> None:
    one = connect(headers={"client-id": topic})
    one.subscribe(topic, ack="client", **DURABLE)
    one.send(topic, b"1")
    one.take(1)
    refused(one, one.connection.unsubscribe, "1", headers=dict(DURABLE))
    one.with_receipt(one.connection.unsubscribe, "1")
    one.subscribe(topic, id="2", **DURABLE)
    assert one.bodies(1) == [b"1"]


@like_activemq
@pytest.mark.parametrize("version", ["1.1", "1.2"])
@pytest.mark.parametrize("mode", ["client", "client-individual"])
def test_an_aborted_acknowledgement_awaits_another(connect: Connect, queue: str, version: str, mode: str) -> None:
    one = connect(version)
    one.send(queue, b"1")
    one.subscribe(queue, ack=mode)
    [frame] = one.take(1)
    transaction = one.connection.begin()
    one.ack(frame, transaction=transaction)
    one.with_receipt(one.connection.abort, transaction)
    one.send(queue, b"2")
    assert one.bodies(1) == [b"2"]
    one.ack(frame)
    finish(one)
    assert remaining(connect, queue) == [b"2"]


@like_activemq
@pytest.mark.parametrize("version", ["1.1", "1.2"])
def test_a_nack_dead_letters_one_message(connect: Connect, queue: str, version: str) -> None:
    one, letters = connect(version), connect()
    letters.subscribe("/queue/ActiveMQ.DLQ", selector=f"test = '{queue}'")
    for body in (b"1", b"2"):
        one.send(queue, body, test=queue)
    one.subscribe(queue, ack="client")
    one.nack(one.take(2)[1])
    assert letters.bodies(1) == [b"2"]
    finish(one)
    assert remaining(connect, queue) == [b"1"]


@like_activemq
def test_the_heartbeat_of_the_client_is_accepted(kind: str, brokers: Brokers) -> None:
    with Bare(brokers.host(kind)) as bare:
        bare.send(b"CONNECT\naccept-version:1.2\nheart-beat:1000,0\n\n\0")
        assert b"\nheart-beat:0,1000\n" in bare.frame()
        bare.rest()  # Times out unless the broker closes the silent connection.


@like_activemq
def test_the_connection_outlives_an_error(connect: Connect, queue: str) -> None:
    one = connect()
    refused(one, one.connection.commit, "never-begun")
    refused(one, one.connection.subscribe, queue, "1", headers={"selector": "n >"})
    one.subscribe(queue)
    one.send(queue, b"1")
    assert one.bodies(1) == [b"1"]


@pytest.mark.parametrize("kind", [COMPATIBLE])
@pytest.mark.parametrize("header", [{"amq-msg-type": "unknown"}, {"reply-to": "/temp-queue/"}])
def test_a_transaction_with_a_refused_send_is_rolled_back(connect: Connect, queue: str, header: dict[str, str]) -> None:
    one = connect("1.1")
    one.send(queue, b"1")
    one.subscribe(queue, ack="client")
    [frame] = one.take(1)
    transaction = one.connection.begin()
    one.ack(frame, transaction=transaction)
    one.send(queue, b"part", transaction=transaction)
    refused(one, one.connection.send, queue, b"wrong", headers={"transaction": transaction, **header})
    refused(one, one.connection.commit, transaction)
    one.ack(frame)
    finish(one)
    assert remaining(connect, queue) == []


@like_activemq
def test_an_own_temporary_reply_address_keeps_its_name(connect: Connect, topic: str) -> None:
    one, other = connect(), connect()
    for each in (one, other):
        each.subscribe(topic)
    one.send(topic, b"1", reply_to="/temp-queue/replies")
    assert one.take(1)[0].headers["reply-to"] == "/temp-queue/replies"
    assert other.take(1)[0].headers["reply-to"].startswith("/remote-temp-queue/")


@in_every_mode
def test_durable_no_local_and_a_later_connection(kind: str, connect: Connect, topic: str) -> None:
    options = {"activemq.noLocal": "true", **DURABLE}
    first = connect(headers={"client-id": topic})
    first.subscribe(topic, **options)
    first.send(topic, b"own")
    finish(first)
    second = connect(headers={"client-id": topic})
    second.send(topic, b"same client id")
    finish(second)
    connect().send(topic, b"other")
    third = connect(headers={"client-id": topic})
    third.subscribe(topic, **options)
    assert bodies_before(third, b"other") == ([] if kind == DEFAULT else [b"same client id"])
