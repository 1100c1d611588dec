"""What must hold across a bridge, with ReplicaMQ or ActiveMQ at its ends. Messages flow from `source` to `target`."""

import random
from collections.abc import Callable

from support.clients.jms import Jms
from support.networks.network import Member, settle
from support.networks.traffic import Durable, leave, numbered, remaining, take_and_leave

Connect = Callable[[Member], Jms]


def queue_messages_follow_a_consumer(source: Member, target: Member, queue: str, persistent: str) -> None:
    source.send(queue, numbered(20), persistent=persistent)
    consumer = target.consumer(queue)
    source.send(queue, numbered(20, 20), persistent=persistent)
    frames = consumer.take(40)
    assert [frame.body for frame in frames] == numbered(40)
    assert {frame.headers.get("persistent", "false") for frame in frames} == {persistent}
    assert remaining(consumer, target, queue, persistent=persistent) == []
    leave(consumer)
    settle(source, target)
    source.send(queue, [b"stays"], persistent=persistent)
    assert source.consumer(queue).bodies(1) == [b"stays"]


def every_subscriber_gets_one_copy(source: Member, target: Member, topic: str, persistent: str) -> None:
    subscribers = [member.consumer(topic) for member in (source, target, target)]
    settle(source, target)
    source.send(topic, numbered(20), persistent=persistent)
    for subscriber in subscribers:
        assert subscriber.bodies(20) == numbered(20)
    assert remaining(subscribers[1], source, topic) == []


def an_offline_durable_subscriber_misses_nothing(source: Member, target: Member, topic: str) -> None:
    durable = Durable(target, topic)
    settle(source, target)
    source.send(topic, numbered(20))
    subscriber = durable.attach()
    assert subscriber.bodies(20) == numbered(20)
    assert remaining(subscriber, source, topic) == []


def wildcards_match_new_destinations(source: Member, target: Member, prefix: str) -> None:
    consumer = target.consumer(f"{prefix}.*.eu")
    settle(source, target)
    for suffix in ("new.us", "new.eu", "paid.eu"):
        source.send(f"{prefix}.{suffix}", [suffix.encode()])
    arrived = {frame.headers["destination"]: frame.body for frame in consumer.take(2)}
    assert arrived == {f"{prefix}.new.eu": b"new.eu", f"{prefix}.paid.eu": b"paid.eu"}


def a_large_message_arrives_intact(source: Member, target: Member, destination: str, persistent: str) -> None:
    bodies = [b"before", random.Random(1).randbytes(6 << 20), b"after"]
    consumer = target.consumer(destination)
    settle(source, target)
    source.send(destination, bodies[:2], persistent=persistent)
    arrived = consumer.bodies(2)
    source.send(destination, bodies[2:], persistent=persistent)
    is_intact = arrived + consumer.bodies(1) == bodies
    assert is_intact


def jms_messages_are_unchanged(source: Member, target: Member, queue: str, jms: Connect) -> None:
    sent = jms(source)("send-samples", queue).split("\t")
    consumer = jms(target)
    consumer("subscribe", queue)
    for description in sent:
        received = consumer("describe")
        assert received == description, f"\nsent     {description}\nreceived {received}"


def stomp_request_and_reply(source: Member, target: Member, queue: str, kind: str, wait: bool = False) -> None:
    """With `wait`, the request is sent only after the responder's broker has learnt of the temporary destination."""
    responder = target.consumer(queue)
    requester = source.consumer(f"/temp-{kind}/replies")
    if wait:
        settle(target, source)
    for body in numbered(5):
        requester.send(queue, body, reply_to=f"/temp-{kind}/replies", correlation_id=body.decode())
        (request,) = responder.take(1)
        responder.send(request.headers["reply-to"], b"re", correlation_id=request.headers["correlation-id"])
        (reply,) = requester.take(1)
        assert (reply.body, reply.headers["correlation-id"]) == (b"re", body.decode())


def jms_request_and_reply(
    source: Member, target: Member, queue: str, kind: str, jms: Connect, wait: bool = False
) -> None:
    """Uses a new temporary destination for each request, as Spring's JmsTemplate does."""
    requester, responder = jms(source), jms(target)
    responder("subscribe", queue)
    for number in range(3 if wait else 20):
        requester("subscribe-temporary", kind)
        if wait:
            settle(target, source)
        requester("send", queue, str(number))
        responder("answer")
        assert requester("receive") == f"re: {number}"


def messages_follow_a_consumer_back_and_forth(first: Member, second: Member, queue: str) -> None:
    """Both brokers must replay the queue. Each consumer sees all that are left, and acknowledges five of them."""
    left = numbered(30)
    first.send(queue, left)
    for here, there in [(second, first), (first, second)] * 2 + [(second, first)]:
        consumer = here.consumer(queue, ack="client-individual")
        frames = consumer.take(len(left))
        assert sorted(frame.body for frame in frames) == left
        for frame in frames[:5]:
            consumer.ack(frame)
            left.remove(frame.body)
        leave(consumer)
        settle(there, here)
    assert sorted(take_and_leave(first, queue, 5)) == left
    for member in (first, second):
        consumer = member.consumer(queue)
        assert remaining(consumer, member, queue) == []
        leave(consumer)
        settle(second if member is first else first, member)
