"""The earlier messages of a topic that a retroactive subscriber gets."""

from installation import policies
from observations import texts
from variation import scenario


@scenario(
    "noSubscriptionRecoveryPolicy",
    "lastImageSubscriptionRecoveryPolicy",
    "fixedCountSubscriptionRecoveryPolicy",
    "timedSubscriptionRecoveryPolicy",
    outcomes={
        "noSubscriptionRecoveryPolicy": [],
        "lastImageSubscriptionRecoveryPolicy": ["c"],
        'fixedCountSubscriptionRecoveryPolicy maximumSize="2"': ["b", "c"],
        'timedSubscriptionRecoveryPolicy recoverDuration="3600000"': ["a", "b", "c"],
    },
)
def test_recovery_policy(broker, value, expected):
    entry = f'<policyEntry topic="t"><subscriptionRecoveryPolicy><{value}/></subscriptionRecoveryPolicy></policyEntry>'
    client = broker.serve(policies(entry)).stomp()
    for text in "abc":
        client.send("/topic/t", text)
    assert texts(broker, "/topic/t", **{"activemq.retroactive": "true"}) == expected
