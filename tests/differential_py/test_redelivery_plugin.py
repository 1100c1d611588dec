"""What the redelivery plugin does with a rejected message."""

import pytest

from observations import DLQ, texts
from variation import scenario


def consumer(broker, policy, attributes=""):
    """A client that has been sent one message of the queue q."""
    entries = f"<redeliveryPolicyEntries><redeliveryPolicy {policy}/></redeliveryPolicyEntries>"
    content = f"<redeliveryPolicyMap><redeliveryPolicyMap>{entries}</redeliveryPolicyMap></redeliveryPolicyMap>"
    plugin = f"<plugins><redeliveryPlugin {attributes}>{content}</redeliveryPlugin></plugins>"
    client = broker.serve(plugin, schedulerSupport="true").stomp()
    client.subscribe("/queue/q", ack="client-individual")
    client.send("/queue/q", "order")
    return client


@scenario(
    "redeliveryPolicy",
    outcomes={
        'queue="other"': [],
        'queue="q" maximumRedeliveries="2" initialRedeliveryDelay="1100" redeliveryDelay="1050"': [1100, 1050],
        'queue="q" useExponentialBackOff="true" backOffMultiplier="1.25" maximumRedeliveries="3" '
        'maximumRedeliveryDelay="1300"': [1000, 1250, 1300],
    },
)
def test_delays_before_the_dead_letter(broker, value, expected):
    client = consumer(broker, value)
    client.subscribe(DLQ, id="2")
    client.nack(client.take(1)[0])
    delays = []
    while (frame := client.take(1)[0]).headers["destination"] != DLQ:
        delays.append(int(frame.headers["redeliveryDelay"]))
        client.nack(frame)
    assert delays == expected


@scenario("redeliveryPlugin", outcomes={"true": ["order"], "false": []})
@pytest.mark.long
def test_without_a_policy(broker, value, expected):
    client = consumer(broker, 'queue="other"', f'fallbackToDeadLetter="{value}"')
    client.nack(client.take(1)[0])
    assert texts(broker, DLQ) == expected


@scenario("redeliveryPlugin sendToDlqIfMaxRetriesExceeded", outcomes={"true": ["order"], "false": []})
def test_after_the_last_redelivery(broker, value, expected):
    client = consumer(broker, 'queue="q" maximumRedeliveries="0"', f'sendToDlqIfMaxRetriesExceeded="{value}"')
    client.nack(client.take(1)[0])
    assert texts(broker, DLQ) == expected
