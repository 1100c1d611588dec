"""The earlier messages of a topic that a retroactive subscriber gets."""

import pytest

from installation import ReplicaMQ
from observations import DURABLE, RETROACTIVE, drain, texts
from support.activemq.xml_file import policies
from variation import scenario


def publish(broker, policy="timedSubscriptionRecoveryPolicy", attributes="", topic="t", **headers):
    recovery = f"<subscriptionRecoveryPolicy><{policy}/></subscriptionRecoveryPolicy>"
    client = broker.serve(policies(f'<policyEntry topic="{topic}" {attributes}>{recovery}</policyEntry>')).stomp()
    for text in "abc":
        client.send(f"/topic/{topic}", text, **headers)


def received(broker, destination, marked, **headers):
    client = broker.stomp(headers={"client-id": "c"})
    client.subscribe(destination, **headers)
    return b"".join(frame.body for frame in drain(client, marked))


@scenario(
    "noSubscriptionRecoveryPolicy",
    "lastImageSubscriptionRecoveryPolicy",
    "fixedCountSubscriptionRecoveryPolicy",
    "timedSubscriptionRecoveryPolicy",
    "fixedSizedSubscriptionRecoveryPolicy",
    outcomes={
        "noSubscriptionRecoveryPolicy": [],
        "lastImageSubscriptionRecoveryPolicy": ["c"],
        'fixedCountSubscriptionRecoveryPolicy maximumSize="2"': ["b", "c"],
        'fixedSizedSubscriptionRecoveryPolicy maximumSize="2500"': ["b", "c"],
        'timedSubscriptionRecoveryPolicy recoverDuration="3600000"': ["a", "b", "c"],
    },
)
@pytest.mark.long
def test_recovery_policy(broker, value, expected):
    publish(broker, value)
    assert texts(broker, "/topic/t", **RETROACTIVE) == expected


LAST_TWO = 'fixedCountSubscriptionRecoveryPolicy maximumSize="2"'


@pytest.mark.parametrize("wrapping", [f"><wrapped><{LAST_TWO}/></wrapped>", ' wrapped="#two">'])
def test_a_wrapped_policy_recovers_after_the_retained_message(broker, wrapping):
    name = "retainedMessageSubscriptionRecoveryPolicy"
    recovery = f"<subscriptionRecoveryPolicy><{name}{wrapping}</{name}></subscriptionRecoveryPolicy>"
    bean = f'<{LAST_TWO} id="two" xmlns="http://activemq.apache.org/schema/core"/>' if "#" in wrapping else ""
    client = broker.serve(policies(f'<policyEntry topic="t">{recovery}</policyEntry>'), beans=bean).stomp()
    client.send("/topic/t", "kept", **{"ActiveMQ.Retain": "true"})
    for text in "abc":
        client.send("/topic/t", text)
    assert texts(broker, "/topic/t", **RETROACTIVE) == ["kept", "b", "c"]
    assert received(broker, "/topic/t", "/topic/t", **DURABLE, **RETROACTIVE).startswith(b"keptc")


@scenario("policyEntry alwaysRetroactive", outcomes={"true": b"abc", "false": b""})
@pytest.mark.parametrize("source", ["/topic/VirtualTopic.t", "/topic/*.t", "/queue/Consumer.A.VirtualTopic.t"])
@pytest.mark.long
def test_always_retroactive(broker, value, expected, source):
    publish(broker, attributes=f'alwaysRetroactive="{value}"', topic="VirtualTopic.t")
    assert received(broker, source, "/topic/VirtualTopic.t") == expected


@pytest.mark.parametrize("source", ["/topic/a.t", "/topic/a.*"])
@pytest.mark.long
def test_a_durable_subscription_is_retroactive_only_on_request(broker, source):
    publish(broker, attributes='alwaysRetroactive="true"', topic="a.t", persistent="false")
    other = broker.stomp(headers={"client-id": "other"})
    other.subscribe(source, **DURABLE)
    assert received(broker, source, "/topic/a.t", **DURABLE, **RETROACTIVE) == b"abc"
    assert other.bodies(1) == [b"end"]


def test_recovered_messages_of_a_durable_subscription_survive_a_restart_on_replicamq(request, tmp_path):
    broker = ReplicaMQ(tmp_path / "b")
    request.addfinalizer(broker.stop)
    publish(broker)
    for client_id, headers in {"other": {}, "c": RETROACTIVE}.items():
        broker.stomp(headers={"client-id": client_id}).subscribe("/topic/t", ack="client", **DURABLE, **headers)
    broker.restart()
    assert received(broker, "/topic/t", "/topic/t", **DURABLE) == b"abc"
    other = broker.stomp(headers={"client-id": "other"})
    other.subscribe("/topic/t", **DURABLE)
    assert other.bodies(1) == [b"end"]
