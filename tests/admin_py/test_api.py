"""The JSON API. Every request must be in the OpenAPI document, and every response must match its schema."""

import base64
import json
import re
import subprocess
from urllib.parse import quote, urlencode

import jsonschema
import pytest
from openapi_spec_validator import validate

from support.brokers.nodes import until
from support.clients.stomp import Client

FORM = {"Content-Type": "application/x-www-form-urlencoded"}


class Api:
    def __init__(self, node):
        self.node = node
        self.document = node.get("/api/v1/openapi.json", login=False).json()

    def __call__(self, method, template, *segments, query="", body=None, status=200):
        responses = self.document["paths"]["/api/v1" + template][method.lower()]["responses"]
        values = iter(segments)
        path = re.sub(r"{\w+}", lambda _: quote(str(next(values)), safe=""), template)
        response = self.node.request(method, f"/api/v1{path}?{query}", body)
        assert response.status == status, response.text
        if status == 204:
            assert "204" in responses
            return None
        schema = responses["200" if status == 200 else "default"]["content"]["application/json"]["schema"]
        jsonschema.validate(response.json(), {**schema, "components": self.document["components"]})
        return response.json()

    def send(self, queue, text, **fields):
        return self("POST", "/queues/{name}/messages", queue, body={"body": {"text": text}, **fields})

    def texts(self, queue, query=""):
        return [
            message["body"]["text"]
            for message in self("GET", "/queues/{name}/messages", queue, query=query)["messages"]
        ]


@pytest.fixture(scope="module")
def api(broker):
    return Api(broker)


@pytest.fixture
def client(broker):
    connected = Client(broker.address("stomp"), headers={"client-id": "api-test"})
    yield connected
    connected.close()


def test_the_document_is_valid_openapi(api):
    validate(api.document)


def test_the_broker_describes_itself(api):
    assert api("GET", "/status")["master"] == "alone"
    assert api("GET", "/health")["is_ready"]
    assert api("GET", "/totals")["memory_bytes_max"] > 0
    assert api("GET", "/history")["interval_ms"] > 0
    assert api("GET", "/user")["role"] == "admin"
    assert [node["error"] for node in api("POST", "/reload")["nodes"]] == [""]


def test_queues_are_searched_sorted_and_paged(api, name):
    for number in range(5):
        api("PUT", "/queues/{name}", f"{name}.{number}")
    api.send(f"{name}.3", "deepest")
    pages = [api("GET", "/queues", query=f"search={name.upper()}&limit=2&offset={offset}") for offset in (0, 2, 4)]
    assert [queue["name"][-1] for page in pages for queue in page["destinations"]] == list("01234")
    assert pages[0]["total"] == 5
    deepest = api("GET", "/queues", query=f"search={name}&sort=depth&descending=true&limit=1")
    assert deepest["destinations"][0]["name"] == f"{name}.3"


@pytest.mark.parametrize("kind", ["queues", "topics"])
@pytest.mark.parametrize("odd", ["a/b", "ü %2F?#&", "<script>\"'"])
def test_any_name_can_be_created_read_and_deleted(api, name, kind, odd):
    one = f"/{kind}/{{name}}"
    api("PUT", one, name + odd)
    assert api("GET", one, name + odd)["status"]["name"] == name + odd
    api("GET", f"{one}/history", name + odd)
    api("DELETE", one, name + odd)
    api("GET", one, name + odd, status=404)


def test_a_sent_message_reaches_a_stomp_client(api, client, name):
    client.subscribe(f"/topic/{name}")
    properties = [{"name": "count", "type": "int", "value": "7"}]
    body = {"body": {"data": base64.b64encode(b"\0\xff").decode()}, "properties": properties, "priority": 9}
    api("POST", "/topics/{name}/messages", name, body=body)
    (frame,) = client.take(1)
    assert (frame.body, frame.headers["count"], frame.headers["priority"]) == (b"\0\xff", "7", "9")


def test_a_message_of_several_megabytes_is_sent_and_read(api, name):
    text = "0123456789" * 500_000
    api.send(name, text)
    (preview,) = api("GET", "/queues/{name}/messages", name)["messages"]
    assert (len(preview["body"]["text"]), preview["body"]["is_truncated"]) == (4096, True)
    assert api("GET", "/queues/{name}/messages/{position}", name, preview["position"])["body"]["text"] == text


def test_messages_are_copied_moved_and_deleted(api, name):
    for number in range(4):
        api.send(name, str(number), properties=[{"name": "n", "type": "int", "value": str(number)}])
    first = api("GET", "/queues/{name}/messages", name, query="limit=2")
    assert api.texts(name, f"from={first['next']}") == ["2", "3"]
    assert api.texts(name, "selector=" + quote("n > 2")) == ["3"]
    assert api("POST", "/queues/{name}/copy", name, body={"to": f"{name}.b", "limit": 2})["count"] == 2
    assert api("POST", "/queues/{name}/move", name, body={"to": f"{name}.b", "selector": "n = 3"})["count"] == 1
    for message in first["messages"][::-1]:
        assert api("POST", "/queues/{name}/purge", name, body={"position": message["position"]})["count"] == 1
        api("GET", "/queues/{name}/messages/{position}", name, message["position"], status=404)
    assert (api.texts(name), api.texts(f"{name}.b")) == (["2"], ["0", "1", "3"])


def test_dead_letters_are_grouped_and_retried(api, client, name):
    api.send(name, "expired", time_to_live_ms=1)
    client.subscribe(f"/queue/{name}")

    def group():
        if api.node.get("/api/v1/queues/ActiveMQ.DLQ").status == 200:
            groups = api("GET", "/queues/{name}/dead-letters", "ActiveMQ.DLQ")["groups"]
            return next((one for one in groups if one["origin"] == f"/queue/{name}"), None)

    selector = until("the dead letter", group)["selector"]
    assert api("POST", "/queues/{name}/retry", "ActiveMQ.DLQ", body={"selector": selector})["count"] == 1
    assert client.bodies(1) == [b"expired"]


def test_a_paused_queue_says_why_it_does_not_move(api, client, name):
    api.send(name, "held")
    api("POST", "/queues/{name}/pause", name, status=204)
    client.subscribe(f"/queue/{name}")
    assert "paused" in [stall["code"] for stall in api("GET", "/queues/{name}", name)["stalls"]]
    api("POST", "/queues/{name}/resume", name, status=204)
    assert client.bodies(1) == [b"held"]


def test_a_consumer_is_found_and_its_connection_closed(api, client, name):
    client.subscribe(f"/queue/{name}")
    (consumer,) = api("GET", "/consumers", query=f"queue={name}")["consumers"]
    connections = api("GET", "/connections", query="search=api-test")
    assert [one["id"] for one in connections["connections"]] == [consumer["connection"]]
    api("DELETE", "/connections/{id}", consumer["connection"], query=f"epoch={connections['epoch']}")
    until("the client is disconnected", lambda: client.inbox.gone)


def test_a_durable_subscription_is_created_and_deleted(api, name):
    api("POST", "/durables", body={"client_id": name, "name": "s", "topic": name})
    api("POST", "/topics/{name}/messages", name, body={"body": {"text": "kept"}})
    assert [one["depth"] for one in api("GET", "/durables", query=f"search={name}")["durables"]] == [1]
    api("DELETE", "/durables", query=f"client_id={name}&name=s", status=204)
    assert api("GET", "/durables", query=f"search={name}")["total"] == 0


def test_scheduled_messages_are_listed_and_deleted(start_broker):
    api = Api(start_broker())
    for hours in (3, 1, 2):
        api.send(f"in{hours}", "later", delay_ms=hours * 3_600_000)
    jobs = api("GET", "/scheduled")["jobs"]
    assert [job["destination"] for job in jobs] == ["/queue/in1", "/queue/in2", "/queue/in3"]
    api("DELETE", "/scheduled/{id}", jobs[0]["id"])
    assert api("POST", "/purge-scheduled")["count"] == 2
    assert api("GET", "/scheduled")["total"] == 0


@pytest.mark.parametrize(
    ("method", "template", "query", "body", "status", "words"),
    [
        ("GET", "/queues", "sort=size", None, 400, "size"),
        ("GET", "/queues", "limit=-1", None, 400, "limit"),
        ("GET", "/queues", "serach=x", None, 400, "search"),
        ("GET", "/queues/{name}/messages", "selector=a+%3D", None, 400, "selector"),
        ("POST", "/queues/{name}/purge", "", {"selecter": "a = 1"}, 400, "selector"),
        ("POST", "/queues/{name}/purge", "dry_run=true", None, 400, "query string"),
        ("POST", "/queues/{name}/purge", "", {"selector": "a =="}, 400, "selector"),
        ("POST", "/queues/{name}/pause", "", {"dry_run": True}, 400, "dry_run"),
        ("POST", "/purge-scheduled", "", {"dry_run": True}, 400, "dry_run"),
        ("DELETE", "/queues/{name}", "dry_run=true", None, 400, "query string"),
        ("DELETE", "/durables", "name=x", {"dry_run": True}, 400, "no body"),
        ("POST", "/queues/{name}/purge", "", {"limit": 0}, 400, "limit"),
        ("POST", "/queues/{name}/purge", "", "{", 400, "JSON"),
        ("POST", "/queues/{name}/move", "", {}, 400, "`to`"),
        ("POST", "/queues/{name}/messages", "", {"name": "other"}, 400, "another destination"),
        ("POST", "/queues/{name}/messages", "", {"body": {"data": "!"}}, 400, "Base64"),
    ],
)
def test_a_bad_request_is_explained_and_changes_nothing(api, name, method, template, query, body, status, words):
    api.send(name, "kept")
    assert words in api(method, template, name, query=query, body=body, status=status)["error"]
    assert api.texts(name) == ["kept"]


@pytest.mark.parametrize(
    ("form", "text"),
    [
        ('{"url":"http://x/?a=1&type=pdf"}', '{"url":"http://x/?a=1&type=pdf"}'),
        ("see http://x/?a=1&destination=paris", "see http://x/?a=1&destination=paris"),
        ("color=red&body=caf%E9+au+lait", "café au lait"),
        ("body=caf%C3%A9%3D%2B", "café=+"),
    ],
)
def test_a_body_sent_over_rest_is_stored_intact(api, name, form, text):
    assert api.node.request("POST", f"/api/message?destination=/queue/{name}", form, FORM).status == 200
    assert api.texts(name) == [text]


def test_a_rest_form_is_decoded_by_its_charset(api, name):
    for charset, status in [("windows-1251", 200), ('"KOI8-R"', 200), ("UTF-8", 400), ("ebcdic", 400)]:
        headers = {"Content-Type": f"{FORM['Content-Type']}; charset={charset}"}
        response = api.node.request("POST", f"/api/message?destination=/queue/{name}", "body=%E4%E0", headers)
        assert response.status == status, response.text
    assert api.texts(name) == ["да", "ДЮ"]


@pytest.mark.parametrize("prefix", ["/queue/", "queue://"])
def test_the_console_sends_to_a_prefixed_name(api, name, prefix):
    form = urlencode({"kind": "topic", "name": prefix + name, "format": "text", "text": "typed"})
    assert api.node.request("POST", "/admin/send", form, FORM).status == 200
    assert api.texts(name) == ["typed"]


def test_a_missing_queue_is_not_created(api, name):
    api("GET", "/queues/{name}/messages", name, status=404)
    api("POST", "/queues/{name}/purge", name, status=404)
    assert api("GET", "/queues", query=f"search={name}")["total"] == 0


def test_an_unknown_transaction_is_refused(api):
    assert api("GET", "/transactions") == {"transactions": [], "total": 0}
    assert api("POST", "/transactions/{xid}/{decision}", "XID:[7,globalId=0a,branchId=]", "commit", status=409)["error"]


@pytest.mark.long
def test_curl_works_through_a_replica_and_across_a_transfer(cluster, name):
    replica = cluster.replica_node()
    command = ["curl", "-sf", "-u", ":".join(replica.login), f"{replica.url}/api/v1/queues/{name}/messages"]
    subprocess.run([*command, "-d", '{"body": {"text": "hello"}}'], check=True, capture_output=True)
    transfer = Api(replica)("POST", "/transfer", body={"to": replica.key("node")})
    assert cluster.master(besides=transfer["from"])["master"] == replica.key("node")
    cluster.complete()
    assert (
        json.loads(subprocess.run(command, check=True, capture_output=True).stdout)["messages"][0]["body"]["text"]
        == "hello"
    )
