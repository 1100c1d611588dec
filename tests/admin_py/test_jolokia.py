"""Jolokia and the XML pages: the requests of monitoring tools, a client library, roles and hostile input."""

import json
import shutil
import subprocess
from contextlib import closing
from urllib.parse import quote
from xml.etree import ElementTree

import pytest
from jolokia import JolokiaClient

from support.activemq.http import DOMAIN, FORGED, Jolokia, value_of, with_users
from support.brokers.nodes import WAIT_SECONDS, until
from support.clients.stomp import Client
from support.lacking import not_tested

HOSTILE = '<a href="x">&amp;\'é\uffff]]>'


@pytest.fixture(scope="module")
def guarded(tmp_path_factory):
    with with_users(tmp_path_factory.mktemp("guarded")) as node:
        yield node


@pytest.fixture
def jolokia(broker):
    return Jolokia(broker)


@pytest.fixture
def stomp(broker, name):
    with closing(Client(broker.address("stomp"), headers={"client-id": name})) as client:
        yield client


def test_keda_reads_a_queues_size_with_its_unacknowledged_messages(broker, jolokia, stomp, name):
    stomp.subscribe(name, ack="client")
    stomp.send(name, "one")
    stomp.take(1)
    headers = {"Origin": "http://127.0.0.1:8161", "Content-Type": "application/json"}
    response = broker.get(f"/api/jolokia/read/{jolokia.queue(name)}/QueueSize", headers=headers)
    assert (response.status, value_of(response.json())) == (200, 1)
    assert response.headers["Content-Type"].startswith("text/plain")


def test_metricbeats_bulk_gets_a_number_for_every_field(jolokia, stomp, name):
    stomp.subscribe(f"/topic/{name}")
    stomp.send(name, "one")
    totals = ("Connections", "Consumer", "Producer", "Enqueue", "Dequeue", "Message")
    counts = ("Consumer", "Producer", "Enqueue", "Dequeue", "Dispatch", "Expired", "InFlight")
    of_broker = [f"{part}PercentUsage" for part in ("Memory", "Store", "Temp")] + [
        f"Total{part}Count" for part in totals
    ]
    of_destination = [f"{part}Count" for part in counts] + [f"{part}EnqueueTime" for part in ("Average", "Min", "Max")]
    of_destination += ["QueueSize", "AverageMessageSize", "MemoryPercentUsage"]
    wanted = {f"{DOMAIN}:brokerName=*,type=Broker": ["BrokerName", *of_broker]}
    for kind in ("Queue", "Topic"):
        wanted[f"{DOMAIN}:brokerName=*,destinationName=*,destinationType={kind},type=Broker"] = [
            "Name",
            *of_destination,
        ]
    config = {"ignoreErrors": True, "canonicalNaming": True}
    bulk = [{"type": "read", "mbean": mbean, "attribute": names, "config": config} for mbean, names in wanted.items()]
    responses = jolokia.post(bulk, "ignoreErrors=true&canonicalNaming=false")
    assert [one["request"]["mbean"] for one in responses] == list(wanted)
    for response, (label, *numbers) in zip(responses, wanted.values(), strict=True):
        for mbean, values in value_of(response).items():
            assert mbean.startswith(f"{DOMAIN}:brokerName=") and isinstance(values[label], str)
            assert all(isinstance(values[number], int | float) for number in numbers), values


def test_the_nagios_plugins_walk_from_a_topic_to_its_subscribers(jolokia, stomp, name):
    stomp.subscribe(f"/topic/{name}.a", id="1", **{"activemq.subscriptionName": "durable"})
    stomp.subscribe(f"/topic/{name}.>", id="2")
    references = value_of(jolokia.get(f"read/{jolokia.queue(f'{name}.a', 'Topic')}"))["Subscriptions"]
    subscribers = [value_of(jolokia.get(f"read/{one['objectName']}")) for one in references]
    assert {(one["ClientId"], one["SubscriptionName"], one["Active"]) for one in subscribers} == {
        (name, "durable", True),
        (name, None, True),
    }
    assert value_of(jolokia.get(f"read/{jolokia.broker},service=Health"))["CurrentStatus"] == "Good"


def test_hawtio_lists_the_tree_and_retries_a_dead_letter(start_broker, name):
    node = start_broker()
    jolokia = Jolokia(node)
    with closing(Client(node.address("stomp"))) as stomp:
        stomp.send(name, "late", expires="1")
        stomp.subscribe(name)
    queues = jolokia.queue("*")
    found = until(
        "a dead letter", lambda: [one for one in jolokia.read(queues).values() if one["DLQ"] and one["QueueSize"]]
    )
    query = "maxDepth=7&maxCollectionSize=50000&ignoreErrors=true&canonicalNaming=false&mimeType=application/json"
    tree = value_of(jolokia.post({"type": "list"}, query))[DOMAIN]
    bean = tree[f"type=Broker,brokerName=alone,destinationType=Queue,destinationName={name}"]
    assert [len(one["args"]) for one in bean["op"]["browse"]] == [0, 1] and "QueueSize" in bean["attr"]
    letters = jolokia.execute(jolokia.broker, "browseQueue(S)", found[0]["Name"])
    (letter,) = (one for one in letters if one["OriginalDestination"] == f"queue://{name}")
    assert jolokia.execute(jolokia.queue(found[0]["Name"]), "retryMessage(S)", letter["JMSMessageID"]) is True
    assert jolokia.read(jolokia.queue(name), "QueueSize") == 1


def test_py_activemq_managers_requests_for_bodies_and_connections(jolokia, stomp, name):
    stomp.send(name, b"\x01\xff")
    jolokia.execute(jolokia.queue(name), "sendTextMessage(S)", "text")
    ids = jolokia.execute(jolokia.queue(name), "browseAsTable()")
    found = [jolokia.execute(jolokia.queue(name), "browseMessages(S)", f"JMSMessageID = '{one}'") for one in ids]
    bodies = [one.get("text") or one["content"] for (one,) in found]
    assert sorted(bodies, key=str) == ["text", {"offset": 0, "length": 2, "data": [1, -1]}]
    assert "stomp" in jolokia.read(jolokia.broker, "TransportConnectors")
    view = f"{jolokia.broker},connector=clientConnectors,connectorName=stomp,connectionViewType=remoteAddress"
    names = value_of(jolokia.post({"type": "search", "mbean": f"{view},connectionName=*"}))
    (own,) = (
        one for one in names if jolokia.read(one, ["ClientId", "Slow", "ActiveTransactionCount"])["ClientId"] == name
    )
    jolokia.execute(own, "stop")
    until("the connection is closed", lambda: stomp.inbox.gone)


def test_the_jolokia_library_works_with_its_defaults(broker, name):
    client = JolokiaClient(f"{broker.url}/api/jolokia", *broker.login)
    assert value_of(client.version())["protocol"] == "7.2"
    (mbean,) = value_of(client.search(mbean=f"{DOMAIN}:type=Broker,brokerName=*"))
    value_of(client.execute(mbean=mbean, operation="addQueue", arguments=[name]))
    queue = f"{mbean},destinationType=Queue,destinationName={name}"
    value_of(client.execute(mbean=queue, operation="sendTextMessage(java.lang.String)", arguments=["one"]))
    assert [value_of(one) for one in client.get_attribute(mbean=queue, attribute=["Name", "QueueSize"])] == [name, 1]
    assert any(name in one for one in value_of(client.list(path=DOMAIN)))
    assert client.set_attribute(mbean=queue, attr_value_pairs=("MemoryLimit", 1))["status"] == 403


def test_curl_reads_as_activemqs_manual_shows(broker, jolokia):
    if not shutil.which("curl"):
        not_tested("curl is missing")
    url = f"{broker.url}/api/jolokia/read/{jolokia.broker}/BrokerName"
    command = ["curl", "-s", "--noproxy", "*", "-u", "admin:admin", "-H", "Origin: http://localhost", url]
    assert value_of(json.loads(subprocess.check_output(command, timeout=WAIT_SECONDS))) == "alone"


def test_a_wrong_broker_name_is_explained(jolokia):
    response = jolokia.get(f"read/{DOMAIN}:type=Broker,brokerName=localhost")
    assert response["status"] == 404 and "brokerName=alone" in response["error"] and "broker_name" in response["error"]


def test_proxying_writing_jsonp_and_other_domains_are_refused(broker, jolokia):
    read = {"type": "read", "mbean": jolokia.broker, "attribute": "BrokerName"}
    target = {"url": "service:jmx:rmi:///jndi/rmi://{}:{}/jmxrmi".format(*broker.address("stomp"))}
    refused = [jolokia.post({**read, "target": target}), jolokia.post({**read, "type": "write", "value": "x"})]
    for response in (*refused, jolokia.post(read, "callback=steal")):
        assert (response["status"], "value" in response) == (403, False)
    assert jolokia.attempt(jolokia.broker, "addNetworkConnector", "vm://alone")["status"] == 400
    assert value_of(jolokia.get("list", "maxDepth=1")) == {DOMAIN: 1}
    assert broker.get("/api/jolokia/version?mimeType=text/html").headers["Content-Type"].startswith("text/plain")
    assert broker.get("/api/jolokia/version", login=False).status == 401


def test_json_that_nests_documents_in_strings_does_not_stop_the_broker(start_broker):
    """serde_json parses the string under this key as another document, which must count toward its limit of depth."""
    document = "0"
    for _ in range(300):
        escaped = ("[" * 125 + document + "]" * 125).translate({ord("\\"): r"\u005c", ord('"'): r"\u0022"})
        document = '{"$serde_json::private::RawValue":"' + escaped + '"}'
    broker = start_broker()
    response = broker.request("POST", "/api/jolokia/", document.encode(), headers={"Content-Type": "application/json"})
    assert response.json()["status"] == 400
    assert value_of(Jolokia(broker).get("list", "maxDepth=1")) == {DOMAIN: 1}


def test_a_message_id_cannot_widen_its_selector(jolokia, stomp, name):
    stomp.send(name, "kept")
    for hostile in ("x' OR 'a' = 'a", "", None):
        assert jolokia.execute(jolokia.queue(name), "removeMessage", hostile) is False
    assert jolokia.read(jolokia.queue(name), "QueueSize") == 1


def test_names_that_collide_are_never_confused(jolokia, stomp, name):
    for separator in ":'":
        stomp.send(f"{name}{separator}x", "kept")
    assert jolokia.attempt(jolokia.queue(f"{name}_x"), "purge")["status"] == 400
    stomp.send(f"{name}_x", "purged")
    assert jolokia.read(jolokia.queue(f"{name}_x"), "Name") == f"{name}_x"


@pytest.mark.long
def test_a_pattern_reads_thousands_of_queues(start_broker):
    node = start_broker('store = "memory"')
    jolokia, count = Jolokia(node), 3_000
    with closing(Client(node.address("stomp"))) as stomp:
        for first in range(0, count, 100):
            stomp.send(",".join(f"q.{number}" for number in range(first, first + 100)), "one")
    assert len(jolokia.read(jolokia.queue("q.*"), "QueueSize")) == count
    assert len(value_of(jolokia.get(f"read/{jolokia.broker}/Queues", "maxCollectionSize=5"))) == 5


def test_a_monitor_sees_no_bodies_and_changes_nothing(guarded, name):
    worker, viewer = (Jolokia(guarded, login=(user, "secret")) for user in ("worker", "viewer"))
    queue = worker.queue(name)
    worker.execute(worker.broker, "addQueue", name)
    response = worker.attempt(queue, "sendTextMessage(S,S,S)", "confidential", "user", "its-password")
    assert "its-password" not in json.dumps(response) and worker.execute(queue, "browse()")[0]["Text"] == "confidential"
    for operation in (("browse()",), ("browseAsTable()",), ("browseMessages()",), ("getMessage", value_of(response))):
        shown = json.dumps(viewer.execute(queue, *operation))
        assert value_of(response) in shown and "confidential" not in shown
    denied = [viewer.attempt(queue, "purge"), viewer.attempt(queue, "sendTextMessage(S)", "x")]
    denied += [viewer.attempt(queue, one) for one in ("resetStatistics", "removeAllMessageGroups")]
    assert {one["status"] for one in (*denied, worker.attempt(worker.broker, "removeQueue", name))} == {403}
    assert viewer.read(queue, "QueueSize") == 1
    for path in ("/api/jolokia/version", "/admin/xml/queues.jsp"):
        assert guarded.get(path, login=("shop", "secret")).status == 403


@pytest.mark.parametrize("headers", FORGED)
def test_a_forged_get_changes_nothing(broker, jolokia, stomp, name, headers):
    stomp.send(name, "kept")
    assert Jolokia(broker, headers=headers).get(f"exec/{jolokia.queue(name)}/purge")["status"] == 403
    assert jolokia.read(jolokia.queue(name), "QueueSize") == 1


def page(node, name):
    response = node.get(f"/admin/xml/{name}.jsp")
    assert response.status == 200 and response.headers["Content-Type"].startswith("text/xml")
    root = ElementTree.fromstring(response.body)
    assert root.tag == name
    return [{**one.attrib, **one.find("stats").attrib} for one in root]


def test_telegrafs_pages_stay_well_formed_with_hostile_names(broker, jolokia, stomp, name):
    shown = name + HOSTILE.replace("\uffff", "\ufffd")
    selector = "a = '\x01\t<'"
    jolokia.execute(jolokia.broker, "createDurableSubscriber", name + HOSTILE, HOSTILE, name + HOSTILE, None)
    jolokia.execute(jolokia.broker, "createDurableSubscriber", name, "selecting", name, selector)
    stomp.subscribe(f"/topic/{name}", ack="client", **{"activemq.subscriptionName": "active"})
    for destination in (f"/queue/{name}{HOSTILE}", f"/topic/{name}{HOSTILE}", f"/topic/{name}"):
        stomp.send(destination, "one")
    stomp.take(1)
    assert {"name": shown, "size": "1", "consumerCount": "0", "enqueueCount": "1", "dequeueCount": "0"} in page(
        broker, "queues"
    )
    assert [one["enqueueCount"] for one in page(broker, "topics") if one["name"] == shown] == ["1"]
    own = {one["subscriptionName"]: one for one in page(broker, "subscribers") if one["clientId"].startswith(name)}
    fields = ("destinationName", "active", "pendingQueueSize", "dispatchedQueueSize", "enqueueCounter")
    assert [own[shown.removeprefix(name)][field] for field in fields] == [shown, "no", "1", "0", "1"]
    assert [own["active"][field] for field in fields] == [name, "yes", "0", "1", "1"]
    assert own["selecting"]["selector"] == selector.replace("\x01", "\ufffd")
    (found,) = jolokia.read(jolokia.queue(f"{name}<*"))
    assert value_of(broker.get(f"/api/jolokia/read/{quote(found)}/Name").json()) == name + HOSTILE


def test_a_replica_answers_for_the_master(cluster, name):
    replica = cluster.replica_node()
    jolokia = Jolokia(replica)
    jolokia.execute(jolokia.broker, "addQueue", name)
    jolokia.execute(jolokia.queue(name), "sendTextMessage(S)", "forwarded")
    assert [one["Text"] for one in jolokia.execute(jolokia.queue(name), "browse()")] == ["forwarded"]
    jolokia.execute(jolokia.queue(name), "resetStatistics")
    assert jolokia.read(jolokia.queue(name), "MaxMessageSize") == 0
    assert jolokia.read(jolokia.broker)["Slave"] is True
    assert Jolokia(cluster.master_node()).read(jolokia.broker, "Slave") is False
    assert [one["size"] for one in page(replica, "queues") if one["name"] == name] == ["1"]


def test_a_bulk_of_too_many_searches_is_refused(broker):
    bulk = json.dumps([{"type": "search", "mbean": "*:destinationName=none*,*"}] * 501)
    answer = broker.request("POST", "/api/jolokia", bulk, {"Content-Type": "application/json"}).json()
    assert "more than 500 patterns" in answer["error"]
