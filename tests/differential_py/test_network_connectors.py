"""Which messages cross a <networkConnector>."""

import select
import socket
from contextlib import closing

import pytest

from bridging import assert_receives, connector, consumer, network, produce, settle
from observations import DURABLE, texts
from support.activemq.xml_file import policies
from support.brokers.nodes import WAIT_SECONDS, until
from support.networks.link import Link
from variation import scenario

MARKERS = '<queue physicalName="marker.>"/>'


def pair(install, attributes="", content="", dialer="", remote=""):
    b = install("b").serve(remote)
    return install("a").serve(dialer + network(connector(b, attributes, content))), b


def chain(install, attributes):
    c = install("c").serve()
    b = install("b").serve(network(connector(c, attributes)))
    return install("a").serve(network(connector(b, attributes))), b, c


def assert_forwards(a, b, count, destination="/queue/q"):
    remote = consumer(b, destination)
    settle(a, b)
    produce(a, 1, destination)
    assert_receives(remote, count)


def local_share(broker, remote, count):
    """How many of `count` messages a new local consumer gets, in competition with the remote ones."""
    local = consumer(broker)
    produce(broker, count)
    until("all messages arrive", lambda: sum(len(it.inbox.frames) for it in [local, *remote]) == count)
    return len(local.inbox.frames)


def bridge_filter(attributes):
    factory = f"<conditionalNetworkBridgeFilterFactory {attributes}/>"
    content = f"<networkBridgeFilterFactory>{factory}</networkBridgeFilterFactory>"
    return policies(f'<policyEntry queue="q" enableAudit="false" expireMessagesPeriod="200">{content}</policyEntry>')


@scenario("networkConnector", "networkConnector uri", outcomes={"static": 1, "masterslave": 0})
@pytest.mark.long
def test_second_address(install, value, expected):
    b, c = install("b").serve(), install("c").serve()
    a = install("a").serve(network(f'<networkConnector uri="{value}:({b.url},{c.url})"/>'))
    remote = consumer(c)
    settle(a, b)
    produce(a)
    assert_receives(remote, expected)


@scenario(
    "networkConnector uri",
    outcomes={
        "initialReconnectDelay=20&amp;useExponentialBackOff=false": 4,
        "initialReconnectDelay=20&amp;backOffMultiplier=100&amp;maxReconnectDelay=40": 4,
        "initialReconnectDelay=30000": 1,
    },
)
@pytest.mark.long
def test_reconnect_delay(broker, value, expected):
    with socket.create_server(broker.address("peer")) as peer:
        uri = f"static:(tcp://127.0.0.1:@peer@)?minConnectTime=60000&amp;{value}"
        broker.serve(network(f'<networkConnector uri="{uri}"/>'), networkConnectorStartAsync="true")
        peer.settimeout(WAIT_SECONDS)
        for _ in range(expected):
            peer.accept()[0].close()
        if expected == 1:
            peer.settimeout(1.5)
            with pytest.raises(TimeoutError):
                peer.accept()


@scenario("networkConnector name", outcomes={"one": b"name=one", "two": b"name=two"})
@pytest.mark.long
def test_name_in_the_handshake(broker, install, value, expected):
    remote = install("remote")
    with socket.create_server(remote.address("openwire")) as listener:
        broker.serve(network(connector(remote, f'name="{value}" duplex="true"')), networkConnectorStartAsync="true")
        listener.settimeout(WAIT_SECONDS)
        real = install("real").serve().address("openwire")
        with listener.accept()[0] as dialer, socket.create_connection(real) as acceptor:
            seen = b""
            while expected not in seen:
                source = select.select([dialer, acceptor], [], [], WAIT_SECONDS)[0][0]
                data = source.recv(65536)
                assert data, seen
                assert b"_outbound" not in seen, seen
                (acceptor if source is dialer else dialer).sendall(data)
                seen += data if source is dialer else b""


@scenario(
    "networkConnector userName",
    "networkConnector password",
    outcomes={'userName="u" password="p"': 1, 'userName="u" password="x"': 0, 'userName="x" password="p"': 0},
)
def test_login(install, value, expected):
    users = '<users><authenticationUser username="u" password="p" groups="g"/></users>'
    plugin = f"<plugins><simpleAuthenticationPlugin>{users}</simpleAuthenticationPlugin></plugins>"
    a, b = pair(install, value, remote=plugin)
    remote = b.stomp(username="u", passcode="p")
    remote.subscribe("/queue/q")
    produce(a)
    assert_receives(remote, expected)


@scenario("networkConnector duplex", outcomes={"true": 1, "false": 0})
def test_duplex(install, value, expected):
    a, b = pair(install, f'duplex="{value}"')
    client = consumer(a)
    produce(b)
    settle(a, b)
    assert_receives(client, expected)


@scenario("excludedDestinations", outcomes={'queue physicalName="q"': 0, 'topic physicalName="q"': 1})
def test_excluded_destinations(install, value, expected):
    assert_forwards(*pair(install, content=f"<excludedDestinations><{value}/></excludedDestinations>"), expected)


@scenario("dynamicallyIncludedDestinations", outcomes={"prices.*": 1, "news.*": 0})
@pytest.mark.long
def test_included_destinations(install, value, expected):
    listed = f'{MARKERS}<topic physicalName="{value}"/>'
    a, b = pair(install, content=f"<dynamicallyIncludedDestinations>{listed}</dynamicallyIncludedDestinations>")
    assert_forwards(a, b, expected, "/topic/prices.gold")


def static(listed=""):
    return f"<staticallyIncludedDestinations>{listed}{MARKERS}</staticallyIncludedDestinations>"


@scenario("staticallyIncludedDestinations", outcomes={"q": 1, "other": 0})
@pytest.mark.long
def test_static_destinations(install, value, expected):
    assert_forwards(*pair(install, 'staticBridge="true"', static(f'<queue physicalName="{value}"/>')), expected)


@scenario("networkConnector staticBridge", outcomes={"true": 0, "false": 1})
def test_static_bridge(install, value, expected):
    assert_forwards(*pair(install, f'staticBridge="{value}"', static()), expected)


@scenario("broker advisorySupport", outcomes={"true": 1, "false": 0})
@pytest.mark.long
def test_demand_needs_advisories(install, value, expected):
    b = install("b").serve(advisorySupport=value)
    assert_forwards(install("a").serve(network(connector(b, content=static()))), b, expected)


@scenario("networkConnector bridgeTempDestinations", outcomes={"true": 1, "false": 0})
@pytest.mark.long
def test_replies(install, value, expected):
    a, b = pair(install, f'duplex="true" bridgeTempDestinations="{value}"')
    requester, service = consumer(a, "/temp-queue/replies"), consumer(b)
    settle(b, a)
    requester.send("/queue/q", "request", reply_to="/temp-queue/replies")
    service.connection.send(service.take(1)[0].headers["reply-to"], "reply")
    assert_receives(requester, expected)


@scenario(
    "networkConnector networkTTL",
    "networkConnector messageTTL",
    "networkConnector consumerTTL",
    outcomes={'networkTTL="2"': 1, 'messageTTL="2" consumerTTL="2"': 1, 'messageTTL="2"': 0, 'consumerTTL="2"': 0},
)
@pytest.mark.long
def test_two_bridges_away(install, value, expected):
    a, b, c = chain(install, value)
    remote = consumer(c)
    produce(a)
    settle(b, c)
    settle(a, b)
    assert_receives(remote, expected)


@scenario(
    "networkConnector conduitSubscriptions",
    "networkConnector decreaseNetworkConsumerPriority",
    "networkConnector consumerPriorityBase",
    outcomes={
        "": 6,
        'conduitSubscriptions="false"': 4,
        'decreaseNetworkConsumerPriority="true"': 12,
        'consumerPriorityBase="5" decreaseNetworkConsumerPriority="true"': 0,
    },
)
@pytest.mark.long
def test_share_of_remote_consumers(install, value, expected):
    a, b = pair(install, value)
    remote = [consumer(b), consumer(b)]
    settle(a, b)
    assert local_share(a, remote, 12) == expected


@scenario("networkConnector conduitNetworkQueueSubscriptions", outcomes={"true": 6, "false": 4})
@pytest.mark.long
def test_share_of_distant_consumers(install, value, expected):
    c = install("c").serve()
    b = install("b").serve(network(connector(c, 'networkTTL="2" conduitSubscriptions="false"')))
    a = install("a").serve(network(connector(b, f'networkTTL="2" conduitNetworkQueueSubscriptions="{value}"')))
    remote = [consumer(c), consumer(c)]
    settle(a, c)
    assert local_share(a, remote, 12) == expected


@scenario("networkConnector suppressDuplicateQueueSubscriptions", outcomes={"true": 6, "false": 4})
@pytest.mark.long
def test_share_of_a_consumer_with_two_routes(install, value, expected):
    attributes = f'networkTTL="2" suppressDuplicateQueueSubscriptions="{value}"'
    b, c = install("b"), install("c").serve()
    a = install("a").serve(network(*(connector(it, f'name="{it.folder.name}" {attributes}') for it in (b, c))))
    remote = consumer(c)
    settle(a, c)
    settle(b.serve(network(connector(c, attributes))), c)
    settle(a, b)
    assert local_share(a, [remote], 12) == expected


@scenario("networkConnector prefetchSize", outcomes={"2": 8, "5": 5})
@pytest.mark.long
def test_messages_left_by_a_stalled_bridge(install, value, expected):
    b = install("b").serve()
    with closing(Link([b.address("openwire")])) as link:
        uri = "static:(tcp://{}:{})".format(*link.addresses[0])
        attributes = f'prefetchSize="{value}" decreaseNetworkConsumerPriority="true" consumerPriorityBase="5"'
        a = install("a").serve(network(f'<networkConnector uri="{uri}" {attributes}/>'))
        consumer(b)
        settle(a, b)
        link.freeze()
        produce(a, 10)
        assert len(texts(a, "/queue/q")) == expected


@scenario("networkConnector dynamicOnly", outcomes={"true": 0, "false": 1})
@pytest.mark.long
def test_durable_subscription_that_is_not_announced_again(install, value, expected):
    a, b = pair(install, f'dynamicOnly="{value}"', static())
    b.stomp(headers={"client-id": "c"}).subscribe("/topic/t", **DURABLE)
    assert_forwards(a, b, 1)
    a.stop()
    b.stop()
    subscriber = b.serve(advisorySupport="false").stomp(headers={"client-id": "c"})
    subscriber.subscribe("/topic/t", **DURABLE)
    a.start()
    settle(a, b)
    produce(a, 1, "/topic/t")
    assert_receives(subscriber, expected)


def strand(install, attributes):
    """Leaves two messages from `a` on `b`, which has no consumer."""
    policy = bridge_filter(attributes)
    a, b = pair(install, 'duplex="true"', dialer=policy, remote=policy)
    leaving = consumer(b, ack="client")
    produce(a, 2)
    leaving.take(2)
    leaving.with_receipt(leaving.connection.unsubscribe, "1")
    settle(a, b)
    return a, b


@scenario(
    "conditionalNetworkBridgeFilterFactory replayWhenNoConsumers",
    "conditionalNetworkBridgeFilterFactory replayDelay",
    outcomes={
        'replayWhenNoConsumers="false"': 0,
        'replayWhenNoConsumers="true"': 2,
        'replayWhenNoConsumers="true" replayDelay="600000"': 0,
        'replayWhenNoConsumers="true" replayDelay="800"': 2,
    },
)
@pytest.mark.long
def test_replay(install, value, expected):
    a, b = strand(install, value)
    client = consumer(a)
    settle(b, a)
    assert_receives(client, expected)


@scenario("conditionalNetworkBridgeFilterFactory selectorAware", outcomes={"true": 2, "false": 0})
@pytest.mark.long
def test_replay_beside_a_consumer_with_a_selector(install, value, expected):
    a, b = strand(install, f'replayWhenNoConsumers="true" selectorAware="{value}"')
    consumer(b, selector="number = 'none'")
    client = consumer(a)
    settle(b, a)
    assert_receives(client, expected)


@scenario(
    "conditionalNetworkBridgeFilterFactory rateLimit",
    "conditionalNetworkBridgeFilterFactory rateDuration",
    outcomes={
        'rateLimit="2" rateDuration="600000"': 2,
        'rateLimit="3" rateDuration="600000"': 3,
        'rateLimit="2" rateDuration="100"': 5,
    },
)
@pytest.mark.long
def test_rate_limit(install, value, expected):
    a, b = pair(install, dialer=bridge_filter(value))
    remote = consumer(b)
    produce(a, 5)
    assert_receives(remote, expected)
