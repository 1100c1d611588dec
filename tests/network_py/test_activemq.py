"""Debian's ActiveMQ at the other end of a bridge. Both brokers require a login, except in the test that kills them."""

from contextlib import closing

import pytest

import scenarios
from support.brokers.nodes import until
from support.networks.ledger import LEAD_MAX, Receiver, Sender, missing
from support.networks.network import settle, table
from support.networks.traffic import Durable, numbered, remaining, take_and_leave

ELEMENTS = """
<destinationPolicy><policyMap><policyEntries>
  <policyEntry queue="orders.*.replay" enableAudit="false">
    <networkBridgeFilterFactory>
      <conditionalNetworkBridgeFilterFactory replayWhenNoConsumers="true"/>
    </networkBridgeFilterFactory>
  </policyEntry>
</policyEntries></policyMap></destinationPolicy>
<plugins><simpleAuthenticationPlugin><users>
  <authenticationUser username="bridge" password="secret" groups="users"/>
  <authenticationUser username="local" password="known-to-activemq" groups="users"/>
  <authenticationUser username="shop" password="secret" groups="users"/>
</users></simpleAuthenticationPlugin></plugins>
"""
ONE_WAY = ["dials", "accepts"]
DUPLEX = ["dials-duplex", "accepts-duplex"]
# Only the dialing broker accepts these.
WRONG_LOGINS = {"dials-wrongly": ("local", "known-to-replicamq"), "accepts-wrongly": ("local", "known-to-activemq")}
persistence = pytest.mark.parametrize("persistent", ["true", "false"])
kinds = pytest.mark.parametrize("kind", ["queue", "topic"])


@pytest.fixture(scope="module")
def members(shared_network):
    """One ActiveMQ, and a ReplicaMQ broker for each way to connect, named after its own part in the bridge."""
    users = shared_network.folder / "users"
    users.write_text("bridge=secret\nshop=secret\nlocal=known-to-replicamq\n")
    configuration = f'users_properties = "{users}"\nsecurity_token = "a-token-for-these-tests"\n'
    configuration += table("policy", queue="orders.*.replay", replay_when_no_consumers=True)
    ours = shared_network.brokers([*ONE_WAY, *DUPLEX, *WRONG_LOGINS], configuration)
    apache = shared_network.activemq("apache", ELEMENTS)
    links = {}
    for broker in ours:
        user, password = WRONG_LOGINS.get(broker.name, ("bridge", "secret"))
        options = {"duplex": broker.name in DUPLEX, "password": password}
        if broker.name.startswith("dials"):
            links[broker.name] = shared_network.link(apache)
            broker.dial(links[broker.name], user=user, **options)
        else:
            links[broker.name] = shared_network.link(broker)
            apache.dial(links[broker.name], userName=user, **options)
    for member in shared_network.members:
        member.client_login = {"username": "shop", "passcode": "secret"}
    shared_network.start()
    return {member.name: member for member in shared_network.members}, links


def route(request, members):
    named, _ = members
    source, target = (named[name] for name in request.param.split(" to "))
    settle(source, target)
    return source, target


BOTH_WAYS = [
    "apache to dials-duplex",
    "accepts-duplex to apache",
    # In these directions, a duplex bridge forwards like a one-way bridge.
    pytest.param("dials-duplex to apache", marks=pytest.mark.long),
    pytest.param("apache to accepts-duplex", marks=pytest.mark.long),
]
pair = pytest.fixture(route, name="pair", params=["dials to apache", "apache to accepts", *BOTH_WAYS])
two_way = pytest.fixture(route, name="two_way", params=BOTH_WAYS)


@persistence
@pytest.mark.matrix
def test_queue_messages_follow_a_consumer(pair, queue, persistent):
    scenarios.queue_messages_follow_a_consumer(*pair, queue, persistent)


@pytest.mark.parametrize("has_own_id", [False, True])
@pytest.mark.matrix
def test_a_stomp_consumer_acknowledges_a_forwarded_message(pair, queue, has_own_id):
    source, target = pair
    source.send(queue, [b"order"], **({"message_id": f"order {queue}"} if has_own_id else {}))
    assert take_and_leave(target, queue, 1) == [b"order"]
    assert remaining(target.consumer(queue), target, queue) == []


@persistence
@pytest.mark.matrix
def test_every_subscriber_gets_one_copy(pair, topic, persistent):
    scenarios.every_subscriber_gets_one_copy(*pair, topic, persistent)


def test_an_offline_durable_subscriber_misses_nothing(pair, topic):
    scenarios.an_offline_durable_subscriber_misses_nothing(*pair, topic)


@kinds
@pytest.mark.matrix
def test_wildcards_match_new_destinations(pair, kind, request):
    scenarios.wildcards_match_new_destinations(*pair, request.getfixturevalue(kind))


def test_a_large_message_arrives_intact(pair, queue):
    scenarios.a_large_message_arrives_intact(*pair, queue, "true")


def test_jms_messages_are_unchanged(pair, queue, jms):
    scenarios.jms_messages_are_unchanged(*pair, queue, jms)


@kinds
@pytest.mark.matrix
def test_stomp_request_and_reply(two_way, queue, kind):
    scenarios.stomp_request_and_reply(*two_way, queue, kind, wait=True)


@kinds
@pytest.mark.matrix
def test_jms_request_and_reply(two_way, queue, kind, jms):
    scenarios.jms_request_and_reply(*two_way, queue, kind, jms, wait=True)


@pytest.mark.long
def test_messages_are_replayed_back_and_forth(two_way, queue):
    scenarios.messages_follow_a_consumer_back_and_forth(*two_way, f"{queue}.replay")


def test_a_topic_message_does_not_return(two_way, topic):
    source, target = two_way
    local, remote = source.consumer(topic), target.consumer(topic)
    settle(source, target)
    settle(target, source)
    source.send(topic, numbered(5))
    assert remote.bodies(5) == numbered(5)
    assert remaining(local, target, topic) == numbered(5)


def test_durable_messages_are_collected_while_the_link_is_down(members, pair, topic):
    source, target = pair
    ours, apache = (target, source) if source.name == "apache" else pair
    link = members[1][ours.name]
    durable = Durable(target, topic)
    settle(source, target)
    link.cut()
    try:
        ours.bridged(apache, 0)
        source.send(topic, numbered(10))
    finally:
        link.restore()
    assert durable.attach().bodies(10) == numbered(10)


def test_durable_subscriptions_of_two_clients_may_have_the_same_name(pair, topic):
    source, target = pair
    durables = [Durable(target, f"{topic}.{region}") for region in ("eu", "us")]
    settle(source, target)
    for durable in durables:
        source.send(durable.topic, numbered(3))
    assert [durable.attach().bodies(3) for durable in durables] == [numbered(3)] * 2


@pytest.mark.parametrize("name", ["dials", *DUPLEX])
def test_unsubscribing_at_activemq_ends_the_collection(members, name, topic):
    ours, apache = members[0][name], members[0]["apache"]

    def is_collected():
        return any(one["topics"] == topic for one in ours.api("durables?limit=1000")["durables"])

    settle(ours, apache)
    durable = Durable(apache, topic)
    until("the subscription is known", is_collected)
    durable.delete()
    until("the subscription is forgotten", lambda: not is_collected())


def test_activemq_refuses_a_wrong_password(members, queue):
    ours, apache = members[0]["dials-wrongly"], members[0]["apache"]
    apache.consumer(queue)
    ours.send(queue, numbered(3))
    until("the refusal is logged", lambda: "User name [local] or password is invalid" in ours.log())
    assert ours.depth(queue) == 3
    assert not (ours.peer(apache) or {}).get("bridges")


def test_activemq_is_refused_with_a_wrong_password(members, queue):
    ours, apache = members[0]["accepts-wrongly"], members[0]["apache"]
    consumer = ours.consumer(queue)
    apache.send(queue, numbered(3))
    until("the refusal is logged", lambda: 'user="local"' in ours.log())
    assert remaining(consumer, ours, queue) == []
    assert apache.consumer(queue).bodies(3) == numbered(3)


@pytest.mark.parametrize("dialer", ["group", pytest.param("apache", marks=pytest.mark.long)])
@pytest.mark.long
def test_nothing_is_lost_when_either_end_is_killed(network, dialer):
    group, apache = network.group("group"), network.activemq("apache")
    if dialer == "group":
        group.dial(apache, duplex=True)
    else:
        apache.dial(group, duplex=True)
    network.start()
    routes = {"/queue/out": (group, apache), "/queue/in": (apache, group)}
    receivers = {queue: network.enter_context(closing(Receiver(to, queue))) for queue, (_, to) in routes.items()}
    senders = {queue: Sender(source, queue, receivers[queue]) for queue, (source, _) in routes.items()}
    for sender in senders.values():
        network.callback(sender.worker.stopping.set)
    for fault in (lambda: None, lambda: group.fail_over(under_load=True), lambda: (apache.stop(), apache.start())):
        fault()
        for receiver in receivers.values():
            receiver.progress(LEAD_MAX + 20)
    for queue, sender in senders.items():
        sent = sender.finish()
        until(f"every message of {queue} arrives", lambda sent=sent, queue=queue: not missing(sent, receivers[queue]))


@pytest.mark.long
def test_a_restarted_activemq_gets_the_collected_messages_and_applies_selectors(network, topic, queue):
    """ActiveMQ has a new broker id after the restart. Without conduits, it forwards only selected messages."""
    ours, apache = network.broker("ours"), network.activemq("apache")
    ours.dial(apache, duplex=True, conduit_subscriptions=False)
    network.start()
    settle(ours, apache)
    durable = Durable(apache, topic)
    settle(ours, apache)
    apache.stop()
    ours.bridged(apache, 0)
    ours.send(topic, numbered(10))
    apache.start()
    assert durable.attach().bodies(10) == numbered(10)
    assert [peer["durables"] for peer in ours.api("network")["peers"]] == [1]

    for colour in ("red", "blue"):
        apache.send(queue, [colour.encode()], colour=colour)
    assert ours.consumer(queue, selector="colour = 'blue'").bodies(1) == [b"blue"]
    assert apache.consumer(queue).bodies(1) == [b"red"]


@pytest.mark.parametrize("duplex", [False, pytest.param(True, marks=pytest.mark.long)])
def test_a_subscription_that_was_offline_before_the_bridge_is_synchronized(network, topic, duplex):
    ours, apache = network.broker("ours"), network.activemq("apache").start()
    durable = Durable(apache, topic)
    ours.dial(apache, duplex=duplex, sync_durable_subs=True, dynamically_included_destinations=["topic://>"]).start()
    settle(ours, apache)
    ours.send(topic, numbered(20))
    assert durable.attach().bodies(20) == numbered(20)
