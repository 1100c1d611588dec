"""Where virtual topics, composite destinations and mirrored queues put their copies."""

from observations import drain, texts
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
def test_virtual_topic_name(broker, value, expected):
    broker.serve(virtual(f'<virtualTopic name="{value}"/>'))
    assert is_copied(broker, "/topic/orders.new", "/queue/Consumer.A.orders.new") == expected


@scenario("virtualTopic prefix", outcomes={"App.*.": True, "Other.*.": False})
def test_virtual_topic_prefix(broker, value, expected):
    broker.serve(virtual(f'<virtualTopic name="t" prefix="{value}"/>'))
    assert is_copied(broker, "/topic/t", "/queue/App.A.t") == expected


@scenario("virtualTopic postfix", outcomes={".in": True, ".out": False})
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
def test_mirror_name(broker, value, expected):
    broker.serve(interceptors(f"<mirroredQueue {value}/>"))
    assert is_copied(broker, "/queue/q", "/topic/a.q.z") == expected
