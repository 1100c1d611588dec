"""The order of a queue's messages, and which consumer gets each."""

from installation import policies
from variation import scenario


@scenario("policyEntry prioritizedMessages", outcomes={"true": [b"high", b"low"], "false": [b"low", b"high"]})
def test_prioritized_messages(broker, value, expected):
    client = broker.serve(policies(f'<policyEntry queue=">" prioritizedMessages="{value}"/>')).stomp()
    client.send("/queue/q", "low", priority=1)
    client.send("/queue/q", "high", priority=9)
    client.subscribe("/queue/q")
    assert client.bodies(2) == expected
