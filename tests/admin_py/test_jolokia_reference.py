"""Sends the same traffic and the same Jolokia requests to ActiveMQ and to ReplicaMQ, and compares the answers."""

import json
import re
from contextlib import ExitStack, closing

import pytest

from support.activemq.http import DOMAIN, Jolokia, reference
from support.brokers.nodes import Standalone, until
from support.clients.stomp import Client

pytestmark = pytest.mark.long

BROKER = f"{DOMAIN}:type=Broker,brokerName=localhost"
QUEUE = f"{BROKER},destinationType=Queue,destinationName=orders"
HEALTH = f"{BROKER},service=Health"
SCHEDULER = f"{BROKER},service=JobScheduler,name=JMS"
# Only the types of these attributes are compared.
OWN_VALUES = re.compile(
    r"Broker(Id|Version)|DataDirectory|Uptime.*|Persistent|.*Limit|.*Usage.*|.*MessageSize|.*EnqueueTime|ConnectionId"
    r"|TransportConnectors|RemoteAddress|PrefetchSize|UpdateClusterClients|AllJobs|NextSchedule.*|TotalMessageCount"
    r"|MaxPageSize|MaxAuditDepth|SessionId|SubscriptionId|DynamicDestinationProducers|CacheEnabled|ConsumedCount"
    r"|Producers"
)
# ActiveMQ counts an inactive durable subscription as a consumer, and says that it is not durable.
INACTIVE = re.compile(r".*Name=prices,.* (ConsumerCount|Durable)|.* TotalConsumerCount")
# ActiveMQ 5.17.2 lacks these members. differential_py/test_activemq6.py compares them.
NEWER = re.compile(
    r"Total\w*(Queues|Topics)Count|\w*MaxUncommitted\w+|\w+TaskRunner|Network(Enqueues|Dequeues|Connection)|Advanced\w+"
    r"|(En|De)queuedMessage\w+|MaxBrowsePageSize|Enable(Audit|StatusMonitor)|Connect(ionId|edTimestamp|ionCount)"
    r"|(Broker)?Name|\w*URI|AutoStart|Started|MaxConnectionExceededCount|\w+AllowedPerConnection|AuditNetworkProducers"
)
NEWER_OVERLOADS = {("purge", "long"), ("getAllJobs", "boolean"), ("getNextScheduleJobs", "boolean")}
# The members of ActiveMQ's MBean interfaces that are not offered: a class, its members, and the reason.
NO_MEANING = [
    ("Broker", "gc reloadLog4jProperties terminateJVM VMURL", "there is no JVM"),
    ("Broker", "start stop restart stopGracefully", "the service manager runs each node, and a bean spans all nodes"),
    ("Broker", "addConnector removeConnector addNetworkConnector removeNetworkConnector", "they are configuration"),
    ("Connector", "start stop", "connectors follow the master role"),
    ("Connector", "resetStatistics", "a connector has no counters"),
    ("Broker|Connector", "enableStatistics disableStatistics", "statistics are always on"),
    ("Queue|Topic", "DuplicateFromStoreCount SendDuplicateFromStoreToDLQ", "duplicates are detected before storing"),
    ("Queue|Topic", "MaxProducersToAudit", "all producers share one duplicate window"),
    ("Queue|Topic", "MemoryUsagePortion", "a destination's limit is not a share of the broker's"),
    ("Queue|Topic", "BlockedProducerWarningInterval", "it is not a setting of a destination"),
    ("Queue|Topic", "SlowConsumerStrategy", "it refers to a Java plugin; policies abort slow consumers"),
    ("Queue|Topic", "Options", "options in a destination's name belong to the consumer that gave them"),
]


def traffic(node, stack):
    def connect(client_id):
        return stack.enter_context(closing(Client(node.address("stomp"), headers={"client-id": client_id})))

    away, shop = connect("away"), connect("shop:1")
    away.subscribe("/topic/prices", ack="client", **{"activemq.subscriptionName": "archive"})
    away.close()
    until("the client has left", lambda: Jolokia(node).read(BROKER, "InactiveDurableTopicSubscribers"))
    shop.subscribe("/queue/work", ack="client-individual", id="1")
    shop.subscribe("/topic/news", ack="client", id="2")
    shop.subscribe("/topic/alerts", ack="client", id="3", **{"activemq.subscriptionName": "pager"})
    shop.connection.auto_content_length = False
    shop.send("/queue/orders", "text", color="red", correlation_id="7", reply_to="/queue/replies", type="order")
    shop.send("/queue/orders", b"\x01\xff", content_length="2", priority="8")
    shop.with_receipt(shop.connection.send, "/queue/orders", "later", AMQ_SCHEDULED_DELAY="10000000")
    for name in ("a/b=c", "x:y'z"):
        shop.send(f"/queue/{name}", "odd name")
    for destination in ("/queue/work", "/queue/work", "/topic/news", "/topic/alerts", "/topic/prices"):
        shop.send(destination, "counted")
    shop.ack(next(frame for frame in shop.take(4) if frame.headers["destination"] == "/queue/work"))


@pytest.fixture(scope="module")
def both(tmp_path_factory):
    with ExitStack() as stack:
        theirs = stack.enter_context(reference(tmp_path_factory.mktemp("activemq")))
        ours = stack.enter_context(Standalone(tmp_path_factory.mktemp("ours"), 'broker_name = "localhost"'))
        for node in (theirs, ours):
            traffic(node, stack)
        yield Jolokia(theirs), Jolokia(ours)


def normal(value):
    """Without generated ids, ports and times, and with lists of names in one order."""
    if isinstance(value, dict):
        return {normal(key): normal(entry) for key, entry in value.items()}
    if isinstance(value, list):
        items = [normal(item) for item in value]
        return sorted(items, key=str) if all(DOMAIN in str(item) for item in items) else items
    if isinstance(value, str):
        value = re.sub(r"consumerId=(?!Durable)[^,]+", "consumerId=ID", value)
        return re.sub(r"(?<=127.0.0.1_)\d+|^ID:.*|^\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\dZ?$", "#", value)
    return value


def outcome(response):
    fields = ("status", "error_type", "request", "value")
    return normal({field: response[field] for field in fields if field in response})


def test_the_same_beans_exist_with_the_same_types_and_values(both):
    theirs, ours = (
        normal(one.post({"type": "read", "mbean": f"{DOMAIN}:*"}, "ignoreErrors=true")["value"]) for one in both
    )
    assert set(ours) == {name for name in theirs if "endpoint=dynamicProducer" not in name}
    differences = []
    for name, attributes in ours.items():
        for attribute, value in attributes.items():
            if attribute not in theirs[name] and NEWER.fullmatch(attribute):
                continue
            expected = theirs[name][attribute]
            if OWN_VALUES.fullmatch(attribute) or INACTIVE.fullmatch(f"{name} {attribute}"):
                value, expected = type(value), type(expected)
            if value != expected:
                differences.append(f"{name} {attribute}: {value!r}, and in ActiveMQ {expected!r}")
    assert not differences, "\n".join(differences)


def signatures(bean):
    overloads = ((name, one if isinstance(one, list) else [one]) for name, one in bean.get("op", {}).items())
    return {(name, one["ret"], *(arg["type"] for arg in one["args"])) for name, every in overloads for one in every}


def types(bean):
    return {(name, attribute["type"]) for name, attribute in bean["attr"].items()}


def test_attributes_and_operations_are_declared_as_in_activemq(both):
    theirs, ours = (normal(one.get(f"list/{DOMAIN}")["value"]) for one in both)

    for name, bean in ours.items():
        assert not [it for it, _ in types(bean) - types(theirs[name]) if not NEWER.fullmatch(it)], name
        assert {(it[0], it[-1]) for it in signatures(bean) - signatures(theirs[name])} <= NEWER_OVERLOADS, name


def test_every_member_of_activemqs_interfaces_is_offered_or_has_no_meaning(both):
    """ActiveMQ's `list` reflects the MBean interfaces in its jars."""
    classes = ["Broker", "Queue", "Topic", "Subscription", "TopicSubscription", "DurableSubscription", "Connector"]

    def members(jolokia):
        for bean in jolokia.get(f"list/{DOMAIN}")["value"].values():
            kind = bean["class"].rpartition(".")[2].removesuffix("View")
            if kind in classes:
                yield from ((kind, *member) for member in types(bean) | signatures(bean))

    theirs, ours = (set(members(one)) for one in both)
    assert {kind for kind, *_ in theirs} == set(classes)
    excused = {(kind, name) for kinds, names, _ in NO_MEANING for kind in kinds.split("|") for name in names.split()}
    assert {member[:2] for member in theirs - ours} == excused


GETS = [
    "bogus",
    "read",
    "read/no-colon",
    f"read/{BROKER},type=Again",
    f"read/{BROKER},a=b:c",
    f'read/{BROKER},a="open',
    f'read/{BROKER},a="b,c"',
    f"read/{BROKER},",
    f"read/{DOMAIN}:type=Broker,brokerName=other",
    f"read/{QUEUE}/QueueSize",
    f"read/{QUEUE}/QueueSize/",
    f"read/{QUEUE}/Nothing",
    f"read/{QUEUE}-missing/QueueSize",
    f"read/{QUEUE}/QueueSize,Name",
    f"read/{QUEUE}/QueueSize,Nothing",
    f"read/{QUEUE}/QueueSize,Nothing?ignoreErrors=true",
    f"read/{QUEUE}/QueueSize/inner",
    f"read/{QUEUE}*/Nothing",
    f"read/{QUEUE}-missing*/Name",
    f"read/{QUEUE}*/Name,Nothing",
    f"read/{QUEUE}*/Name?canonicalNaming=false",
    f"read/{QUEUE}*/Name/*/Name",
    f"read/{BROKER},destinationType=Queue,destinationName=a!/b&amp;c/Name",
    f"read/{BROKER},destinationType=Queue,destinationName=x_y_z/Name",
    f"read/{BROKER},destinationType=*,destinationName=*s/QueueSize",
    f"read/{BROKER}/InactiveDurableTopicSubscribers/0/objectName",
    f"read/{BROKER}/Queues/9",
    f"read/{BROKER}/Queues/*/objectName",
    f"read/{BROKER}/TransportConnectors/nothing",
    f"read/{HEALTH}",
    "search/nothing:*",
    "search/*.activemq:destinationType=Topic,*",
    f"search/{QUEUE}?canonicalNaming=false",
    f"search/{BROKER},connector=*,connectorName=stomp,*?canonicalNaming=false",
    f"search/{BROKER},endpoint=Consumer,*?canonicalNaming=false",
    "list/nothing",
    f"list/{DOMAIN}/a=b",
    f"list/{DOMAIN}/type=Broker,brokerName=localhost,service=Health/nothing",
    f"exec/{HEALTH}/healthStatus",
    f"exec/{HEALTH}/healthList",
    f"exec/{HEALTH}/health",
    f"exec/{QUEUE}/browse",
    f"exec/{QUEUE}/doesCursorHaveSpace",
    f"exec/{QUEUE}/removeMessageGroup/none",
    f"exec/{BROKER}/getTransportConnectorByType/nothing",
    f"exec/{BROKER},connector=clientConnectors,connectorName=stomp/connectionCount",
    f"exec/{QUEUE}/nothing",
    f"exec/{QUEUE}/purge(int)",
    f"exec/{QUEUE}*/purge",
    f"exec/{QUEUE}/removeMessage",
    f"exec/{QUEUE}/removeMessage/ID:none-1:1:1:1:1",
    f"exec/{QUEUE}/removeMatchingMessages(java.lang.String)/a=",
    f"exec/{QUEUE}/removeMatchingMessages(java.lang.String,int)/a=1/many",
    f"exec/{BROKER}/removeQueue/missing",
]
POSTS = [
    "{",
    "[]",
    "3",
    "[3]",
    {},
    {"type": "read"},
    [{"type": "version"}, {"type": "bogus"}],
    {"type": "READ", "mbean": QUEUE, "attribute": ["Name"]},
    {"type": "read", "mbean": f"{QUEUE}*", "attribute": "Name", "config": {"canonicalNaming": False}},
    [{"type": "read", "mbean": QUEUE, "attribute": "Name"}, {"type": "read", "mbean": f"{QUEUE}-missing"}],
]


@pytest.mark.parametrize("request_", GETS)
def test_a_get_has_the_same_outcome(both, request_):
    path, _, query = request_.partition("?")
    theirs, ours = (outcome(one.get(path, query)) for one in both)
    assert ours == theirs


@pytest.mark.parametrize("body", POSTS, ids=json.dumps)
def test_a_post_has_the_same_outcome(both, body):
    responses = (one.post(body) for one in both)
    theirs, ours = ([outcome(part) for part in one] if isinstance(one, list) else outcome(one) for one in responses)
    assert ours == theirs


@pytest.mark.parametrize(
    "operation", [("browse()",), ("browse(S)", "color = 'red'"), ("browseAsTable(S)", "JMSPriority = 8")]
)
def test_browsing_gives_the_same_messages(both, operation):
    theirs, ours = (normal(one.execute(QUEUE, *operation)) for one in both)
    assert ours and ours == theirs


def test_hawtios_table_has_the_same_rows(both):
    query = ("queryQueues(S, int, int)", json.dumps({"name": "r", "filter": "nonEmpty"}), 2, 1)
    theirs, ours = (json.loads(one.execute(BROKER, *query)) for one in both)
    assert (ours["count"], ours["data"].keys()) == (theirs["count"], theirs["data"].keys())
    ((name, row),) = ours["data"].items()
    assert all(NEWER.fullmatch(it[0].upper() + it[1:]) for it in row.keys() - theirs["data"][name].keys())
    for column in (
        "name",
        "queueSize",
        "producerCount",
        "consumerCount",
        "enqueueCount",
        "dequeueCount",
        "dispatchCount",
    ):
        assert row[column] == theirs["data"][name][column]


def changes(jolokia):
    """The results of a sequence of operations that leaves the broker as it was, except for its counters."""
    source, target = jolokia.queue("source"), jolokia.queue("target")
    execute = jolokia.execute
    yield [execute(BROKER, "addQueue(S)", name) for name in ("source", "target")]
    headers = {"JMSDeliveryMode": "2", "JMSPriority": "6", "text": "x", "flag": True, "ratio": 1.5}
    send = "sendTextMessage(java.util.Map, S, S, S)"
    ids = [execute(source, send, {**headers, "number": number}, "body", None, None) for number in range(6)]
    yield [{**one, "PropertiesText": None} for one in execute(source, "browse()")]
    yield execute(source, "getMessage", execute(source, "sendTextMessage(S)", "plain"))["JMSDeliveryMode"]
    yield execute(source, "getMessage", ids[1])["LongProperties"]
    yield [execute(source, "removeMessage(S)", ids[0]) for _ in range(2)]
    yield execute(source, "moveMessageTo(S, S)", ids[1], "target"), execute(source, "copyMessageTo", ids[2], "target")
    yield execute(source, "moveMatchingMessagesTo(S,S,int)", "number > 2", "target", 2)
    yield execute(source, "copyMatchingMessagesTo(S,S)", "number > 2", "target")
    yield execute(target, "removeMatchingMessages(S)", "number = 2")
    yield execute(source, "pause"), jolokia.read(source, ["Paused", "QueueSize"]), execute(source, "resume")
    yield jolokia.read(target, "QueueSize"), execute(target, "purge"), jolokia.read(target, "QueueSize")
    sent = execute(target, "sendTextMessageWithProperties(S,S)", "body=a,b|color=red|odd|password=x", r"\|")
    yield [execute(target, "getMessage", sent)[field] for field in ("Text", "StringProperties")]
    yield execute(target, "resetStatistics"), jolokia.read(target, ["QueueSize", "EnqueueCount", "MaxMessageSize"])
    durable = execute(BROKER, "createDurableSubscriber", "client", "name", "prices", "a = 1")["objectName"]
    yield durable, jolokia.read(durable, ["Selector", "Active"]), execute(durable, "destroy()")
    yield jolokia.get(f"read/{durable}")["status"]
    yield (
        [execute(BROKER, "removeQueue(S)", name) for name in ("source", "target")],
        jolokia.get(f"read/{source}")["status"],
    )
    (job,) = execute(SCHEDULER, "getAllJobs(S,S)", "2000-01-01 00:00:00", "2200-01-01 00:00:00").values()
    yield (
        {**job, "jobId": None, "delay": None},
        execute(SCHEDULER, "getAllJobs(S,S)", "2000-01-01 00:00:00", "2001-01-01 00:00:00"),
    )
    yield execute(SCHEDULER, "removeJob(S)", job["jobId"]), jolokia.read(SCHEDULER, "AllJobs")


def test_changes_have_the_same_results(both):
    """It changes the totals, so it comes last."""
    theirs, ours = ([normal(json.loads(json.dumps(step))) for step in changes(one)] for one in both)
    assert ours == theirs
