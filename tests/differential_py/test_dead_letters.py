"""Which messages become dead letters, and where they go."""

import time

import pytest

from observations import DLQ, frames, texts
from support.activemq.xml_file import policies
from variation import scenario

each_strategy = pytest.mark.parametrize(
    ("strategy", "queue"), [("sharedDeadLetterStrategy", DLQ), ("individualDeadLetterStrategy", f"{DLQ}.Queue.q")]
)


def entry(strategy, selection='queue="q"'):
    return f"<policyEntry {selection}><deadLetterStrategy>{strategy}</deadLetterStrategy></policyEntry>"


def reject_at(broker, destination, body="order", **headers):
    client = broker.stomp(headers={"client-id": destination})
    durable = {"activemq.subscriptionName": "name"} if destination.startswith("/topic/") else {}
    client.subscribe(destination, ack="client-individual", **durable)
    client.send(destination, body, **headers)
    client.nack(client.take(1)[0])


def reject(broker, strategy, **headers):
    reject_at(broker.serve(policies(entry(strategy))), "/queue/q", **headers)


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


@scenario(
    "sharedDeadLetterStrategy processNonPersistent",
    "individualDeadLetterStrategy processNonPersistent",
    outcomes={"true": ["order"], "false": []},
)
@each_strategy
@pytest.mark.long
def test_non_persistent_messages(broker, strategy, queue, value, expected):
    reject(broker, f'<{strategy} processNonPersistent="{value}"/>', persistent="false")
    assert texts(broker, queue) == expected


@scenario(
    "sharedDeadLetterStrategy expiration",
    "individualDeadLetterStrategy expiration",
    outcomes={"3600000": True, "0": False},
)
@each_strategy
@pytest.mark.long
def test_expiration(broker, strategy, queue, value, expected):
    reject(broker, f'<{strategy} expiration="{value}"/>')
    [frame] = frames(broker, queue)
    assert (frame.headers["expires"] != "0") == expected


@scenario(
    "sharedDeadLetterStrategy processExpired",
    "individualDeadLetterStrategy processExpired",
    outcomes={"true": ["order"], "false": []},
)
@each_strategy
def test_expired_messages(broker, strategy, queue, value, expected):
    client = broker.serve(policies(entry(f'<{strategy} processExpired="{value}"/>'))).stomp()
    client.send("/queue/q", "order", expires=int(time.time() * 1000) + 200)
    time.sleep(0.25)
    assert texts(broker, "/queue/q") == []
    assert texts(broker, queue) == expected


@scenario(
    "individualDeadLetterStrategy topicPrefix",
    "individualDeadLetterStrategy topicSuffix",
    outcomes={"": "/queue/ActiveMQ.DLQ.Topic.t", 'topicPrefix="dead." topicSuffix=".old"': "/queue/dead.t.old"},
)
@pytest.mark.long
def test_individual_queue_of_a_topic(broker, value, expected):
    reject_at(broker.serve(policies(entry(f"<individualDeadLetterStrategy {value}/>", 'topic="t"'))), "/topic/t")
    assert texts(broker, expected) == ["order"]


@scenario(
    "discardingDLQBrokerPlugin",
    "discardingDLQBrokerPlugin dropAll",
    "discardingDLQBrokerPlugin dropOnly",
    "discardingDLQBrokerPlugin dropTemporaryQueues",
    outcomes={
        "": [],
        'dropAll="false" dropOnly="a"': ["b"],
        'dropAll="false" dropOnly="b" dropTemporaryQueues="false"': ["a", "t"],
    },
)
@pytest.mark.long
def test_discarding_plugin(broker, value, expected):
    temporary = policies(entry('<sharedDeadLetterStrategy processNonPersistent="true"/>', 'tempQueue="true"'))
    broker.serve(f"{temporary}<plugins><discardingDLQBrokerPlugin {value}/></plugins>")
    for destination in ("/queue/a", "/queue/b", "/temp-queue/t"):
        reject_at(broker, destination, destination[-1])
    assert texts(broker, DLQ) == expected
