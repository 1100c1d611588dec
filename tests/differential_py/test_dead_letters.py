"""Which messages become dead letters, and where they go."""

from installation import policies
from observations import frames, texts
from variation import scenario

DLQ = "/queue/ActiveMQ.DLQ"


def reject(broker, strategy, **headers):
    entry = f'<policyEntry queue="q"><deadLetterStrategy>{strategy}</deadLetterStrategy></policyEntry>'
    client = broker.serve(policies(entry)).stomp()
    client.send("/queue/q", "order", **headers)
    client.subscribe("/queue/q", ack="client-individual")
    client.nack(client.take(1)[0])


@scenario(
    "individualDeadLetterStrategy",
    "individualDeadLetterStrategy queuePrefix",
    "individualDeadLetterStrategy queueSuffix",
    outcomes={
        "": "/queue/ActiveMQ.DLQ.Queue.q",
        'queuePrefix="dead."': "/queue/dead.q",
        'queuePrefix="dead." queueSuffix=".old"': "/queue/dead.q.old",
    },
)
def test_individual_queue(broker, value, expected):
    reject(broker, f"<individualDeadLetterStrategy {value}/>")
    assert texts(broker, expected) == ["order"]


@scenario("sharedDeadLetterStrategy deadLetterQueue", outcomes={"one": "/queue/one", "two": "/queue/two"})
def test_shared_queue(broker, value, expected):
    queue = f'<deadLetterQueue><queue physicalName="{value}"/></deadLetterQueue>'
    reject(broker, f"<sharedDeadLetterStrategy>{queue}</sharedDeadLetterStrategy>")
    assert texts(broker, expected) == ["order"]


@scenario("discarding", "sharedDeadLetterStrategy", outcomes={"discarding": [], "sharedDeadLetterStrategy": ["order"]})
def test_discarding(broker, value, expected):
    reject(broker, f"<{value}/>")
    assert texts(broker, DLQ) == expected


@scenario("sharedDeadLetterStrategy processNonPersistent", outcomes={"true": ["order"], "false": []})
def test_non_persistent_messages(broker, value, expected):
    reject(broker, f'<sharedDeadLetterStrategy processNonPersistent="{value}"/>', persistent="false")
    assert texts(broker, DLQ) == expected


@scenario("sharedDeadLetterStrategy expiration", outcomes={"3600000": True, "0": False})
def test_expiration(broker, value, expected):
    reject(broker, f'<sharedDeadLetterStrategy expiration="{value}"/>')
    [frame] = frames(broker, DLQ)
    assert (frame.headers["expires"] != "0") == expected
