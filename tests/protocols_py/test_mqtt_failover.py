"""MQTT state across the death of a master, and across a restart on each store."""

import itertools
import json
import signal
import threading
from contextlib import ExitStack, contextmanager

import pytest

from support.brokers.nodes import until
from support.clients.mqtt import PUBCOMP, PUBREC, PUBREL, V3_1_1, V5, publish_packet
from support.services.databases import Server

# The last packet of the handshake that was sent before the kill.
INBOUND = ("publish", "pubrec", "pubrel", "pubcomp")
OUTBOUND = ("queued", "publish", "pubrec", "pubrel", "pubcomp")


def inbound(address, paho, raw_mqtt, name, step):
    """Publishes with QoS 2 up to a step, and yields. Then finishes as a client must, on the address sent in."""
    raw_mqtt(address, f"{name}-s", clean=False).subscribe(name, 2).disconnect()
    publisher, done = raw_mqtt(address, name, clean=False), INBOUND.index(step)
    publisher.send(publish_packet(name, b"first", 2, 7))
    if done >= 1:
        assert publisher.expect_ack(PUBREC, 7) == 0
    if done >= 2:
        publisher.ack(PUBREL, 7)
    if done >= 3:
        assert publisher.expect_ack(PUBCOMP, 7) == 0
    address = yield
    publisher = raw_mqtt(address, name, clean=False)
    assert publisher.session_present
    # At the step `pubrec`, the client acts as if that packet had been lost.
    if done < 2:
        publisher.send(publish_packet(name, b"first", 2, 7, flags=8))
        assert publisher.expect_ack(PUBREC, 7) == 0
    if done < 3:
        publisher.ack(PUBREL, 7)
        assert publisher.expect_ack(PUBCOMP, 7) == 0
    publisher.send(publish_packet(name, b"second", 2, 7))
    assert publisher.expect_ack(PUBREC, 7) == 0
    assert paho(f"{name}-s", clean=False).connect(address).drain_texts(name) == ["first", "second"], step


def outbound(address, paho, raw_mqtt, name, step):
    """The same for a delivery. After the broker's PUBREL, the message must never come again."""
    subscriber, done = raw_mqtt(address, name, clean=False).subscribe(name, 2), OUTBOUND.index(step)
    if done == 0:
        subscriber.disconnect()
    paho().connect(address).publish(name, "first", 2)
    packet_id = subscriber.receive().packet_id if done >= 1 else None
    if done >= 2:
        subscriber.ack(PUBREC, packet_id)
    if done >= 3:
        subscriber.expect_ack(PUBREL, packet_id)
    if done >= 4:
        subscriber.ack(PUBCOMP, packet_id)
    address = yield
    subscriber = raw_mqtt(address, name, clean=False)
    # PUBREL follows CONNACK at once, so the next byte tells whether the broker has committed the PUBREC.
    paho().connect(address).publish(name, "second", 2)
    is_released = subscriber.reader.peek(1)[0] == PUBREL
    assert is_released in {"queued": [False], "publish": [False], "pubrel": [True]}.get(step, [False, True]), step
    if is_released:
        subscriber.expect_ack(PUBREL, packet_id)
    elif done < 4:
        again = subscriber.receive()
        assert again.payload == b"first", step
        assert done == 0 or (again.packet_id, again.dup) == (packet_id, True), step
        packet_id = again.packet_id
    second = subscriber.receive()
    assert (second.payload, second.packet_id != packet_id) == (b"second", True), step


def retained(address, paho, _raw_mqtt, name):
    publisher = paho().connect(address)
    large = bytes(range(256)) * 4096
    for topic, payload in (("a", "old"), ("a", "new"), ("b", "deleted"), ("b", ""), ("c", large)):
        publisher.publish(f"{name}/{topic}", payload, retain=True, UserProperty=[("k", topic)])
    late = paho().connect((yield))
    late.subscribe(f"{name}/#")
    found = sorted((each.properties.UserProperty, each.payload, each.retain) for each in late.drain(name))
    assert found == [([("k", "a")], b"new", True), ([("k", "c")], large, True)]


def sessions(address, paho, raw_mqtt, name):
    device = paho(name, clean=False).connect(address)
    device.subscribe(f"{name}/+", 2, identifier=5, noLocal=True)
    device.subscribe(f"{name}/removed/a")
    device.unsubscribe(f"{name}/removed/a")
    clean = paho(f"{name}-clean").connect(address)
    clean.subscribe(name)
    raw_mqtt(address, f"{name}-member", clean=False).subscribe(f"$share/g/{name}/shared/a", 1).disconnect()
    clean.publish(f"{name}/shared/a", "before")
    address = yield
    publisher = paho().connect(address)
    for topic in ("a", "removed/a", "shared/a"):
        publisher.publish(f"{name}/{topic}", "after")
    assert device.connect(address).session_present
    device.publish(f"{name}/a", "own")
    (message,) = device.drain(f"{name}/a", publisher)
    assert (message.payload, message.properties.SubscriptionIdentifier) == (b"after", [5])
    assert not paho(f"{name}-clean", clean=False).connect(address).session_present
    assert paho(f"{name}-member", clean=False).connect(address).texts(2) == ["before", "after"]


def wills(address, paho, raw_mqtt, name):
    """The broker publishes the will of a client that stays away, and not that of one that returns."""
    raw_mqtt(address, f"{name}-watcher", clean=False).subscribe(name, 1).disconnect()
    paho(f"{name}-away").will(name, "away").connect(address, keepalive=2)
    paho(f"{name}-delayed", clean=False).will(name, "delayed", WillDelayInterval=2).connect(address).drop()
    returning = paho(f"{name}-back", clean=False).will(name, "back").connect(address)
    address = yield
    returning.connect(address).disconnect()
    watcher = paho(f"{name}-watcher", clean=False).connect(address)
    assert sorted(watcher.texts(2)) == ["away", "delayed"]
    assert watcher.drain(name) == []


def expiry(address, paho, raw_mqtt, name):
    """The will shows when the session has expired. The message has expired by then too."""
    raw_mqtt(address, name, clean=False).subscribe(f"{name}/a", 1).disconnect()
    raw_mqtt(address, f"{name}-watcher", clean=False).subscribe(name, 1).disconnect()
    short = paho(f"{name}-short", clean=False).will(name, "expired", WillDelayInterval=1000)
    short.connect(address, SessionExpiryInterval=2)
    for seconds in (1, 1000):
        short.publish(f"{name}/a", str(seconds), MessageExpiryInterval=seconds)
    short.drop()
    address = yield
    assert paho(f"{name}-watcher", clean=False).connect(address).texts(1) == ["expired"]
    assert not raw_mqtt(address, f"{name}-short", clean=False).session_present
    assert paho(name, clean=False).connect(address).drain_texts(f"{name}/a") == ["1000"]


def check_across(interrupt, address, paho, raw_mqtt, name):
    """Runs every scenario up to its `yield`, interrupts the broker once, and finishes them on the new address."""
    scenarios = [
        each(address, paho, raw_mqtt, f"{name}-{each.__name__}") for each in (retained, sessions, expiry, wills)
    ]
    scenarios += [outbound(address, paho, raw_mqtt, f"{name}-out-{step}", step) for step in OUTBOUND]
    scenarios += [inbound(address, paho, raw_mqtt, f"{name}-in-{step}", step) for step in reversed(INBOUND)]
    for scenario in scenarios:
        next(scenario)
    address = interrupt()
    # The client with a will has to return first.
    for scenario in sorted(scenarios, key=lambda scenario: scenario.__name__ != "wills"):
        with pytest.raises(StopIteration):
            scenario.send(address)


@pytest.mark.timing
def test_state_survives_the_masters_death(cluster, paho, raw_mqtt, name):
    check_across(lambda: cluster.kill_master().mqtt, cluster.master_node().mqtt, paho, raw_mqtt, name)


@pytest.mark.long
@pytest.mark.parametrize(
    ("scenario", "step"), [*itertools.product([inbound], INBOUND), *itertools.product([outbound], OUTBOUND)]
)
def test_a_kill_right_after_each_step_of_qos_2(cluster, paho, raw_mqtt, name, scenario, step):
    master = cluster.master()["master"]
    steps = scenario(cluster.master_node().mqtt, paho, raw_mqtt, name, step)
    next(steps)
    cluster.signal(master, signal.SIGKILL)
    with pytest.raises(StopIteration):
        steps.send(cluster.master_node(besides=master).mqtt)


@pytest.mark.parametrize(
    "store", ["disk", pytest.param("postgres", marks=pytest.mark.long), pytest.param("mariadb", marks=pytest.mark.long)]
)
@pytest.mark.timing
def test_state_survives_a_crash(start_broker, paho, raw_mqtt, name, store):
    with ExitStack() as stack:
        keys = {}
        if store != "disk":
            keys = stack.enter_context(Server(store)).create_database().settings() | {"lease": "5s"}
        broker = start_broker("".join(f"{key} = {json.dumps(value)}\n" for key, value in keys.items()))
        stack.callback(broker.stop)

        def crash():
            broker.kill()
            return broker.start().mqtt

        check_across(crash, broker.mqtt, paho, raw_mqtt, name)


@pytest.mark.long
def test_the_memory_store_keeps_state_across_connections(start_broker, paho, raw_mqtt, name):
    address = start_broker('store = "memory"\n').mqtt
    scenarios = [retained(address, paho, raw_mqtt, name), outbound(address, paho, raw_mqtt, f"{name}-out", "pubrel")]
    for scenario in (*scenarios, inbound(address, paho, raw_mqtt, f"{name}-in", "pubrec")):
        next(scenario)
        with pytest.raises(StopIteration):
            scenario.send(address)


def test_qos_2_is_exactly_once_through_master_kills(cluster, paho, name, long):
    """A ledger: each Paho subscriber gets each number of each Paho publisher once, and in order."""
    address = cluster.master_node().mqtt
    subscribers = [paho(f"{name}-s{version}", version, clean=False).connect(address) for version in (V3_1_1, V5)]
    publishers = [paho(f"{name}-p{version}", version, clean=False).connect(address) for version in (V3_1_1, V5)]
    for subscriber in subscribers:
        subscriber.subscribe(f"{name}/#", 2)
    sent, stop = [0] * len(publishers), threading.Event()

    def feed():
        while not stop.wait(0.005):
            for index, publisher in enumerate(publishers):
                while sent[index] < publisher.pubacks.qsize() + 15:
                    publisher.paho.publish(f"{name}/{index}", str(sent[index]), 2)
                    sent[index] += 1

    @contextmanager
    def feeding():
        stop.clear()
        thread = threading.Thread(target=feed)
        thread.start()
        try:
            yield
        finally:
            stop.set()
            thread.join()

    def await_traffic():
        target = max(one.messages.qsize() for one in subscribers) + 200
        until("messages flow", lambda: all(one.messages.qsize() >= target for one in subscribers))

    for _ in range(20 if long else 1):
        cluster.heal()
        master = cluster.master()["master"]
        with feeding():
            await_traffic()
            cluster.signal(master, signal.SIGKILL)
        # Paho repeats PUBLISH instead of PUBREL after a failed attempt, so it connects only when the master is known.
        address = cluster.master_node(besides=master).mqtt
        for one in (*subscribers, *publishers):
            assert one.connect(address).session_present
    with feeding():
        await_traffic()
    until("all are confirmed", lambda: [one.pubacks.qsize() for one in publishers] == sent)
    paho().connect(address).publish(name, "marker", 2)
    for subscriber in subscribers:
        ledger = {f"{name}/{index}": [] for index in range(len(publishers))}
        while (message := subscriber.receive()).payload != b"marker":
            ledger[message.topic].append(int(message.payload))
        assert list(ledger.values()) == [list(range(count)) for count in sent]
