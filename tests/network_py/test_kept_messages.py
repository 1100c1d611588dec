"""A bridge keeps messages despite outdated selectors, idle consumer queues and the history of dead letters."""

import pytest

from support.networks.network import settle, table
from support.networks.traffic import Durable, leave, numbered, quiet, remaining

LETTERS = "/queue/ActiveMQ.DLQ"
VIRTUAL = "/topic/VirtualTopic.t"
BODIES = numbered(3)


def selecting(member, topic, color, name="audit"):
    return Durable(member, topic, name, selector=f"color = '{color}'")


def consumer_queue(name):
    return f"/queue/Consumer.{name}.VirtualTopic.t"


def reject(consumer, count):
    for frame in consumer.take(count):
        consumer.nack(frame, requeue="false")


@pytest.mark.parametrize("dynamic_only", [False, True])
def test_a_backlog_survives_slow_announcements_and_a_changed_selector(network, topic, dynamic_only):
    near, far = network.brokers(("near", "far"))
    link = network.link(far)
    near.dial(link, dynamic_only=dynamic_only)
    network.start()
    red = selecting(far, topic, "red", "first")
    selecting(far, topic, "green", "second")
    settle(near, far)
    link.cut()
    near.bridged(far, 0)
    blue = selecting(far, topic, "blue", "second")
    for color in ("red", "blue"):
        near.send(topic, BODIES, color=color)
    near.kill()
    near.start()
    link.is_slow = True
    link.restore()
    near.counts(far, collected=0, unconfirmed=0)
    link.is_slow = False
    settle(near, far)
    assert remaining(red.attach(), near, topic, color="red") == BODIES
    assert remaining(blue.attach(), near, topic, color="blue") == BODIES


def test_a_selector_may_change_beyond_a_second_bridge_that_is_down(network, topic):
    near, middle, far = network.brokers(("near", "middle", "far"))
    link = network.link(far)
    near.dial(middle, network_ttl=2)
    middle.dial(link, network_ttl=2)
    network.start()
    selecting(far, topic, "green")
    settle(near, far)
    link.cut()
    middle.bridged(far, 0)
    blue = selecting(far, topic, "blue")
    near.send(topic, BODIES, color="blue")
    link.restore()
    settle(near, far)
    assert remaining(blue.attach(), near, topic, color="blue") == BODIES


@pytest.fixture(scope="module")
def with_activemq(shared_network):
    ours, apache = shared_network.broker("ours"), shared_network.activemq("apache")
    link = shared_network.link(apache)
    ours.dial(link, dynamic_only=True, duplex=True)
    shared_network.start()
    return ours, apache, link


def test_an_offline_subscription_on_activemq_gets_what_an_online_one_does_not_select(with_activemq, topic):
    ours, apache, _ = with_activemq
    settle(ours, apache)
    red = selecting(apache, topic, "red", "first").attach()
    blue = selecting(apache, topic, "blue", "second")
    settle(ours, apache)
    ours.stop()
    ours.start()
    settle(ours, apache)
    ours.send(topic, BODIES, color="blue")
    assert remaining(red, ours, topic, color="red") == []
    assert remaining(blue.attach(), apache, topic, color="blue") == BODIES


def test_idle_consumer_queues_get_one_copy_from_activemq(with_activemq):
    ours, apache, link = with_activemq
    settle(apache, ours)
    leave(ours.consumer(consumer_queue("known")))
    settle(apache, ours)
    link.cut()
    ours.bridged(apache, 0)
    leave(ours.consumer(consumer_queue("unknown")))
    subscriber = ours.consumer(VIRTUAL)
    link.restore()
    settle(apache, ours)
    apache.send(VIRTUAL, BODIES)
    assert subscriber.bodies(3) == BODIES
    for queue in map(consumer_queue, ("known", "unknown")):
        assert remaining(ours.consumer(queue), apache, queue) == BODIES


def test_each_consumer_queue_gets_one_copy_whenever_the_publishers_broker_learns_of_it(network):
    near, middle, far = network.brokers(("near", "middle", "far"))
    link = network.link(middle)
    near.dial(link, network_ttl=2)
    middle.dial(far, network_ttl=2)
    leave(far.start().consumer(consumer_queue("idle")))
    middle.start()
    near.start()
    settle(near, far)
    subscriber = Durable(far, VIRTUAL).attach()
    known = far.consumer(consumer_queue("known"))
    settle(near, far)
    leave(known)
    settle(near, far)
    link.cut()
    near.bridged(middle, 0)
    late = far.consumer(consumer_queue("late"))
    settle(middle, far)
    near.send(VIRTUAL, BODIES)
    near.kill()
    near.start()
    link.restore()
    assert subscriber.bodies(3) == BODIES
    assert [one.depth(consumer_queue("known")) for one in (near, middle, far)] == [3, 0, 0]
    assert remaining(late, near, consumer_queue("late")) == BODIES
    for queue in map(consumer_queue, ("idle", "known")):
        assert remaining(far.consumer(queue), near, queue) == BODIES


@pytest.mark.parametrize("network_ttl", [1, 2])
@pytest.mark.parametrize("kind", ["topic", "queue"])
def test_dead_letters_that_were_collected_centrally_return_on_retry(network, kind, network_ttl):
    center, far = network.brokers(("center", "far"))
    center.dial(far, duplex=True, network_ttl=network_ttl)
    network.start()
    jobs, ack = f"/{kind}/jobs", "client-individual"
    worker = Durable(far, jobs).attach(ack) if kind == "topic" else far.consumer(jobs, ack=ack)
    settle(center, far)
    center.send(jobs, BODIES)
    for _ in range(2):
        reject(worker, 3)
        reader = center.consumer(LETTERS, ack=ack)
        assert reader.bodies(3) == BODIES
        leave(reader)
        assert center.node.command("queue", "retry").returncode == 0
        quiet(center, far)
    assert remaining(worker, center, jobs) == BODIES


@pytest.mark.parametrize("letters", ["ActiveMQ.DLQ", "failed"])
def test_the_receivers_time_to_live_does_not_apply_to_dead_letters(network, queue, letters):
    near = network.broker("near", table("policy", queue=">", dead_letter_queue=letters))
    far = network.broker("far", table("policy", queue=">", time_to_live="1h"))
    near.dial(far)
    network.start()
    near.send(queue, [b"rejected"])
    reject(near.consumer(queue, ack="client-individual"), 1)
    near.send("/queue/ordinary", [b"ordinary"])
    letter, ordinary = (far.consumer(f"/queue/{name}").take(1)[0] for name in (letters, "ordinary"))
    assert int(letter.headers.get("expires", 0)) == 0
    assert int(ordinary.headers["expires"]) > 0
