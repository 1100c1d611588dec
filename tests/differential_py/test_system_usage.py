"""The limits at which producers block or fail."""

import pytest

from bridging import consumer
from support.activemq.xml_file import policies
from support.brokers.nodes import WAIT_SECONDS, until
from variation import scenario

BODY = b"x" * (1 << 18)
FAIL = 'sendFailIfNoSpace="true"'
VM_CURSOR = "<pendingQueuePolicy><vmQueueCursor/></pendingQueuePolicy>"
SMALL_MEMORY = 'limit="16 mb"'
# ActiveMQ counts whole journal files, which have 32 MB by default.
SMALL_FILES = """
    <persistenceAdapter><kahaDB directory="${activemq.data}/store" journalMaxFileLength="1mb"/></persistenceAdapter>
    <tempDataStore><pListStoreImpl directory="${activemq.data}/temp" journalMaxFileLength="1048576"/></tempDataStore>
"""


def usage(attributes=FAIL, **limits):
    content = "".join(f"<{kind}Usage><{kind}Usage {limit}/></{kind}Usage>" for kind, limit in limits.items())
    return f"<systemUsage><systemUsage {attributes}>{content}</systemUsage></systemUsage>"


def send(client, destination="/queue/q", persistent="true", seconds=WAIT_SECONDS):
    inbox, receipt = client.inbox, f"r-{next(client.numbers)}"
    client.connection.send(destination, BODY, persistent=persistent, receipt=receipt)
    with inbox.arrived:
        if not inbox.arrived.wait_for(lambda: receipt in inbox.receipts or inbox.errors, seconds):
            return "blocked"
    return "failed" if inbox.errors else "accepted"


def fill(broker, mebibytes, **options):
    """The outcome of the first send that is not accepted."""
    client = broker.stomp()
    outcomes = (send(client, **options) for _ in range((mebibytes << 20) // len(BODY)))
    return next((it for it in outcomes if it != "accepted"), "accepted")


DISK_LIMITS = {
    'limit="3 mb"': "failed",
    'limit="100 mb"': "accepted",
    'percentLimit="3" total="104857600"': "failed",
    'percentLimit="90" total="104857600"': "accepted",
    'percentLimit="90" total="3145728"': "failed",
}


@scenario("storeUsage limit", "storeUsage percentLimit", "storeUsage total", outcomes=DISK_LIMITS)
@pytest.mark.long
def test_store_limit(broker, value, expected):
    assert fill(broker.serve(SMALL_FILES + usage(store=value)), 6) == expected


@scenario("tempUsage limit", "tempUsage percentLimit", "tempUsage total", outcomes=DISK_LIMITS)
@pytest.mark.long
def test_temp_limit(broker, value, expected):
    broker.serve(SMALL_FILES + usage(memory=SMALL_MEMORY, temp=value))
    assert fill(broker, 18, persistent="false") == expected


def test_persistent_messages_do_not_count_as_temp_usage(broker):
    cache = policies('<policyEntry queue="stored" memoryLimit="2mb"/>')
    broker.serve(cache + SMALL_FILES + usage(memory=SMALL_MEMORY, temp='limit="5 mb"'))
    assert fill(broker, 6, destination="/queue/stored") == "accepted"
    assert fill(broker, 4, persistent="false") == "accepted"


def test_non_persistent_messages_do_not_count_as_store_usage(broker):
    broker.serve(SMALL_FILES + usage(memory=SMALL_MEMORY, store='limit="4 mb"', temp='limit="100 mb"'))
    assert fill(broker, 8, persistent="false") == "accepted"
    assert fill(broker, 1) == "accepted"


@pytest.mark.parametrize("destination", ["/queue/q", "/topic/t"])
@pytest.mark.long
def test_consumed_messages_do_not_count_as_temp_usage(broker, destination):
    broker.serve(SMALL_FILES + usage("", memory=SMALL_MEMORY, temp='limit="4 mb"'))
    headers = {"activemq.subscriptionName": "s"} if "topic" in destination else {}
    client = broker.stomp(headers={"client-id": "c"})
    client.subscribe(destination, ack="client", **headers)
    for _ in range(3):
        assert fill(broker, 5, destination=destination, persistent="false") == "accepted"
        client.ack(client.take(20)[-1])


@scenario(
    "memoryUsage limit",
    "memoryUsage percentOfJvmHeap",
    outcomes={
        SMALL_MEMORY: "failed",
        'limit="64 mb"': "accepted",
        'percentOfJvmHeap="2"': "failed",
        'percentOfJvmHeap="6"': "accepted",
    },
)
@pytest.mark.long
def test_memory_limit(broker, value, expected):
    assert fill(broker.serve(usage(memory=value), persistent="false"), 22) == expected


@scenario("vmQueueCursor", outcomes={VM_CURSOR: "failed", "": "accepted"})
@pytest.mark.long
def test_queue_in_memory(broker, value, expected):
    broker.serve(policies(f'<policyEntry queue="q">{value}</policyEntry>') + usage(memory=SMALL_MEMORY))
    assert fill(broker, 18) == expected


DESTINATION_LIMITS = {
    'memoryLimit="1mb" producerFlowControl="true"': "failed",
    'memoryLimit="1mb" producerFlowControl="false"': "accepted",
    'memoryLimit="50mb"': "accepted",
}


@scenario("policyEntry memoryLimit", "policyEntry producerFlowControl", outcomes=DESTINATION_LIMITS)
@pytest.mark.long
def test_queue_limit(broker, value, expected):
    broker.serve(policies(f'<policyEntry queue="q" {value}>{VM_CURSOR}</policyEntry>') + usage())
    assert fill(broker, 2) == expected


@scenario("policyEntry memoryLimit", "policyEntry producerFlowControl", outcomes=DESTINATION_LIMITS)
def test_topic_limit(broker, value, expected):
    cursor = "<pendingSubscriberPolicy><vmCursor/></pendingSubscriberPolicy>"
    broker.serve(policies(f'<policyEntry topic="t" {value}>{cursor}</policyEntry>') + usage())
    consumer(broker, "/topic/t", ack="client", **{"activemq.prefetchSize": "1"})
    assert fill(broker, 8, destination="/topic/t") == expected


WITHOUT_SPACE = {FAIL: "failed", 'sendFailIfNoSpaceAfterTimeout="50"': "failed", 'sendFailIfNoSpace="false"': "blocked"}


@scenario("policyEntry sendFailIfNoSpace", "policyEntry sendFailIfNoSpaceAfterTimeout", outcomes=WITHOUT_SPACE)
def test_send_to_a_full_store(broker, value, expected):
    broker.serve(policies(f'<policyEntry queue="q" {value}/>') + SMALL_FILES + usage("", store='limit="3 mb"'))
    assert fill(broker, 6, seconds=0.5 if expected == "blocked" else WAIT_SECONDS) == expected


@scenario("systemUsage sendFailIfNoSpace", "systemUsage sendFailIfNoSpaceAfterTimeout", outcomes=WITHOUT_SPACE)
@pytest.mark.long
def test_send_to_a_full_queue(broker, value, expected):
    broker.serve(policies(f'<policyEntry queue="q" memoryLimit="200kb">{VM_CURSOR}</policyEntry>') + usage(value))
    client = broker.stomp()
    assert send(client) == "accepted"
    assert send(client, seconds=0.3 if expected == "blocked" else WAIT_SECONDS) == expected
    if expected == "blocked":
        consumer(broker).take(2)
        until("the blocked send is confirmed", lambda: len(client.inbox.receipts) == 2)
