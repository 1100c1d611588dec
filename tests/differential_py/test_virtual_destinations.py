"""Where virtual topics, composite destinations and mirrored queues put their copies."""

from contextlib import closing

import pytest

from bridging import send_over_bridge
from observations import drain, texts
from support.clients.jms import Jms
from variation import scenario

COPY = '<forwardTo><queue physicalName="copy"/></forwardTo>'


def interceptors(content):
    return f"<destinationInterceptors>{content}</destinationInterceptors>"


def virtual(content):
    listed = f"<virtualDestinations>{content}</virtualDestinations>"
    return interceptors(f"<virtualDestinationInterceptor>{listed}</virtualDestinationInterceptor>")


def is_copied(broker, source, target):
    client = broker.stomp()
    client.subscribe(target)
    client.send(source, "copy")
    return bool(drain(client, target))


@scenario("broker useVirtualTopics", outcomes={"true": True, "false": False})
def test_default_virtual_topics(broker, value, expected):
    broker.serve(useVirtualTopics=value)
    assert is_copied(broker, "/topic/VirtualTopic.t", "/queue/Consumer.A.VirtualTopic.t") == expected


@scenario("virtualTopic", "virtualTopic name", outcomes={"orders.>": True, "other.>": False})
@pytest.mark.long
def test_virtual_topic_name(broker, value, expected):
    broker.serve(virtual(f'<virtualTopic name="{value}"/>'))
    assert is_copied(broker, "/topic/orders.new", "/queue/Consumer.A.orders.new") == expected


@scenario("virtualTopic prefix", outcomes={"App.*.": True, "Other.*.": False})
@pytest.mark.long
def test_virtual_topic_prefix(broker, value, expected):
    broker.serve(virtual(f'<virtualTopic name="t" prefix="{value}"/>'))
    assert is_copied(broker, "/topic/t", "/queue/App.A.t") == expected


@scenario("virtualTopic postfix", outcomes={".in": True, ".out": False})
@pytest.mark.long
def test_virtual_topic_postfix(broker, value, expected):
    broker.serve(virtual(f'<virtualTopic name="t" postfix="{value}"/>'))
    assert is_copied(broker, "/topic/t", "/queue/Consumer.A.t.in") == expected


@scenario("virtualTopic selectorAware", outcomes={"true": [], "false": ["blue"]})
def test_selector_aware(broker, value, expected):
    client = broker.serve(virtual(f'<virtualTopic name="t" selectorAware="{value}"/>')).stomp()
    client.subscribe("/queue/Consumer.A.t", selector="color = 'red'")
    client.send("/topic/t", "blue", color="blue")
    assert texts(broker, "/queue/Consumer.A.t") == expected


@scenario("compositeQueue", "compositeTopic", outcomes={"compositeQueue": ["queue"], "compositeTopic": ["topic"]})
def test_composite_kind(broker, value, expected):
    client = broker.serve(virtual(f'<{value} name="in">{COPY}</{value}>')).stomp()
    for kind in ("queue", "topic"):
        client.send(f"/{kind}/in", kind)
    assert texts(broker, "/queue/copy") == expected


@scenario("filteredDestination selector", outcomes={"color = 'red'": ["red"], "color = 'blue'": ["blue"]})
@pytest.mark.long
def test_filtered_destination(broker, value, expected):
    target = f'<forwardTo><filteredDestination selector="{value}" queue="copy"/></forwardTo>'
    client = broker.serve(virtual(f'<compositeQueue name="in">{target}</compositeQueue>')).stomp()
    for color in ("red", "blue"):
        client.send("/queue/in", color, color=color)
    assert texts(broker, "/queue/copy") == expected


@scenario("compositeQueue forwardOnly", outcomes={"true": [], "false": ["order"]})
def test_forward_only(broker, value, expected):
    broker.serve(virtual(f'<compositeQueue name="in" forwardOnly="{value}">{COPY}</compositeQueue>'))
    broker.stomp().send("/queue/in", "order")
    broker.stop()
    assert texts(broker.serve(), "/queue/in") == expected


@scenario("broker useMirroredQueues", outcomes={"true": True, "false": False})
def test_mirrored_queues(broker, value, expected):
    broker.serve(useMirroredQueues=value)
    assert is_copied(broker, "/queue/q", "/topic/VirtualTopic.Mirror.q") == expected


@scenario(
    "mirroredQueue",
    "mirroredQueue prefix",
    "mirroredQueue postfix",
    outcomes={'prefix="a." postfix=".z"': True, 'prefix="b." postfix=".z"': False, 'prefix="a." postfix=".y"': False},
)
@pytest.mark.long
def test_mirror_name(broker, value, expected):
    broker.serve(interceptors(f"<mirroredQueue {value}/>"))
    assert is_copied(broker, "/queue/q", "/topic/a.q.z") == expected


@scenario("virtualDestinationInterceptor", outcomes={"": True, virtual('<virtualTopic name="other"/>'): False})
@pytest.mark.long
def test_an_interceptor_replaces_the_default(broker, value, expected):
    assert is_copied(broker.serve(value), "/topic/VirtualTopic.t", "/queue/Consumer.A.VirtualTopic.t") == expected


@scenario("compositeQueue sendWhenNotMatched", outcomes={"true": ["blue"], "false": []})
def test_unmatched_messages(broker, value, expected):
    target = """<forwardTo><filteredDestination selector="color = 'red'" queue="copy"/></forwardTo>"""
    broker.serve(virtual(f'<compositeQueue name="in" sendWhenNotMatched="{value}">{target}</compositeQueue>'))
    for color in ("red", "blue"):
        broker.stomp().send("/queue/in", color, color=color)
    broker.stop()
    assert texts(broker.serve(), "/queue/in") == expected


@scenario("virtualTopic local", outcomes={"true": [], "false": [b"order"]})
@pytest.mark.long
def test_virtual_topic_for_local_messages(install, broker, value, expected):
    forward = '<compositeQueue name="in"><forwardTo><topic physicalName="t"/></forwardTo></compositeQueue>'
    broker.serve(virtual(f'{forward}<virtualTopic name="t" local="{value}"/>'))
    subscriber, consumer = broker.stomp(), broker.stomp()
    subscriber.subscribe("/topic/t")
    consumer.subscribe("/queue/Consumer.A.t")
    send_over_bridge(install("a"), broker, "in")
    subscriber.take(1)
    assert [frame.body for frame in drain(consumer, "/queue/Consumer.A.t")] == expected


@scenario("queue", outcomes={"A": ["order"], "B": []})
@pytest.mark.long
def test_startup_queue(broker, value, expected):
    broker.serve(f'<destinations><queue physicalName="Consumer.{value}.VirtualTopic.t"/></destinations>')
    broker.stomp().send("/topic/VirtualTopic.t", "order")
    assert texts(broker, "/queue/Consumer.A.VirtualTopic.t") == expected


@scenario("topic", outcomes={"prices": "topic://prices", "other": "topic://other"})
@pytest.mark.long
def test_startup_topic(broker, shell, value, expected):
    broker.serve(f'<destinations><topic physicalName="{value}"/></destinations>')
    with closing(Jms(shell, broker.url)) as jms:
        jms("subscribe", "/topic/ActiveMQ.Advisory.Topic")
        assert jms("receive-subject") == expected
