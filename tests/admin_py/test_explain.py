"""The effective policy of a destination and `explain`, compared with what clients experience."""

import itertools
import json

import pytest

from support.brokers.nodes import Standalone
from support.clients.stomp import Bare
from test_api import Api

MIB = 1 << 20
CONFIGURATION = """
security_token = "explain-test-token"
store_bytes_max = "4MiB"
anonymous_access = true
monitor_groups = "billing"
user = [{name = "sam", password = "pw", groups = "shop"}, {name = "bea", password = "pw", groups = "billing"}]
permission = [
  {queue = "orders.>", read = "billing", write = "shop", admin = "billing"},
  {queue = "orders.*", write = ["cn=web,dc=example"]},
  {queue = "open.>", topic = "open.>", read = "*", write = "*", admin = "*"},
  {topic = "prices.eu.>", read = "billing", write = "shop", admin = "shop"},
  {topic = "ActiveMQ.Advisory.>", read = "*"},
  {temporary = true, read = "shop,billing", write = "*", admin = "shop"},
]
policy = [
  {queue = ">", send_fail_if_no_space = true, redeliveries_max = 3},
  {topic = ">", slow_subscriber = "block", spill_bytes_max = "1MiB"},
  {queue = "open.small.*", queue_bytes_max = "64KiB", queue_messages_max = 5, redeliveries_max = 1},
  {queue = "open.large", queue_bytes_max = "1GiB"},
  {queue = "open.fixed.>", topic = "open.fixed.>", create_destinations = false},
  {queue = ">", temporary = true, prefetch = 7},
]
"""


@pytest.fixture(scope="module", params=["files", "store"])
def api(request, tmp_path_factory):
    with Standalone(tmp_path_factory.mktemp("explain"), CONFIGURATION) as node:
        api = Api(node)
        if request.param == "store":
            api("POST", "/definitions/adopt")
        api("PUT", "/queues/{name}", "orders.old")
        yield api


def attempt(node, user, action, destination, body=""):
    """The broker's answer to a STOMP client."""
    login = "" if user == "anonymous" else f"login:{user}\npasscode:pw\n"
    command = {"write": "SEND\npersistent:true", "read": "SUBSCRIBE\nid:1\nack:client"}.get(action)
    if action == "durable":
        login += f"client-id:{user}{destination}\n"
        command = "SUBSCRIBE\nid:1\nactivemq.subscriptionName:s"
    with Bare(node.address("stomp")) as client:
        client.send(f"CONNECT\n{login}\n\0".encode())
        assert client.frame().startswith(b"CONNECTED")
        client.send(f"{command}\ndestination:{destination}\nreceipt:r\n\n{body}\0".encode())
        return client.frame().decode()


def explain(api, user, action, destination, status=200, **fields):
    return api(
        "POST", "/explain", body={"user": user, "action": action, "destination": destination, **fields}, status=status
    )


def describe(api, kind, name):
    api("PUT", f"/{kind}s/{{name}}", name)
    detail = api("GET", f"/{kind}s/{{name}}", name)
    limits = {one["key"]: (one["max"], one["origin"]) for one in detail["limits"]}
    return detail["status"], limits, {one["key"]: (one["value"], one["origin"]) for one in detail["policy"]}


@pytest.mark.long
def test_a_queue_shows_the_size_at_which_it_refuses_sends(api):
    api("PUT", "/queues/{name}", "open.full")
    assert api("GET", "/queues", query="search=open.full")["destinations"][0]["bytes_max"] == 3 * MIB
    answers = [attempt(api.node, "sam", "write", "/queue/open.full", "x" * (MIB // 2)) for _ in range(7)]
    assert [answer.split()[0] for answer in answers] == ["RECEIPT"] * 6 + ["ERROR"]
    _, limits, _ = describe(api, "queue", "open.full")
    assert limits["queue_bytes_max"] == (3 * MIB, "three times the free space of the store")
    assert limits["store_bytes_max"] == (4 * MIB, "the master's configuration")
    page = api.node.get("/admin/queue?name=open.full").text
    assert "of 3.0 MiB" in page
    assert "Reached" in page
    assert "three times the free space of the store" in api.node.command("queue", "show", "open.full").stdout
    api("DELETE", "/queues/{name}", "open.full")
    assert describe(api, "queue", "open.large")[0]["bytes_max"] == 4 * MIB


def test_each_setting_names_the_last_policy_that_sets_it(api):
    status, limits, policy = describe(api, "queue", "open.small.a")
    third = "policy 3 (queue open.small.*)"
    assert status["bytes_max"] == 65536
    assert (limits["queue_bytes_max"], limits["queue_messages_max"]) == ((65536, third), (5, third))
    assert {key: found for key, found in policy.items() if found[1] != "default"} == {
        "send_fail_if_no_space": ("true", "policy 1 (queue >)"),
        "redeliveries_max": ("1", third),
        "queue_bytes_max": ('"64KiB"', third),
        "queue_messages_max": ("5", third),
    }
    assert policy["prefetch"] == ("0", "default")
    assert "topic_bytes_max" not in policy


def test_derived_settings_are_reported_as_built_in(api):
    _, limits, policy = describe(api, "topic", "VirtualTopic.a")
    assert limits["spill_bytes_max"] == (MIB, "policy 2 (topic >)")
    assert {key: value for key, (value, origin) in policy.items() if "built in" in origin} == {"virtual_topic": "true"}
    advisory = describe(api, "topic", "ActiveMQ.Advisory.Queue")[2]
    assert advisory["slow_subscriber"] == ('"drop"', "built in for advisory topics")
    assert "may not create it again" in describe(api, "queue", "orders.old")[2]["forget_after"][1]


def test_explain_agrees_with_the_answers_that_clients_get(api):
    queues = ["orders.old", "orders.NEW", "other", "open.NEW", "open.fixed.NEW"]
    topics = ["prices.eu.NEW", "prices.us", "open.fixed.NEW"]
    read_only = ["prices.>", "prices.eu.*", "ActiveMQ.Advisory.>", "ActiveMQ.Advisory.MessageConsumed.Queue.orders.old"]
    cases = [
        *itertools.product(["read", "write"], [f"/queue/{name}" for name in queues]),
        *itertools.product(["read", "write", "durable"], [f"/topic/{name}" for name in topics]),
        *itertools.product(["read", "durable"], [f"/topic/{name}" for name in read_only]),
        ("read", "/queue/>"),
        ("read", "/temp-queue/reply"),
    ]
    verdicts = set()
    for number, (user, (action, address)) in enumerate(itertools.product(["sam", "bea", "anonymous"], cases)):
        destination = address.replace("NEW", str(number))
        found = explain(api, user, action, destination)
        answer = attempt(api.node, user, action, destination)
        assert found["is_allowed"] != answer.startswith("ERROR"), (found, answer)
        # The broker puts a connection id before the name of a temporary queue.
        assert found["is_allowed"] or found["reason"].removesuffix("reply") in answer
        assert all(right["is_granted"] for right in found["rights"]) != ("not authorized" in answer), found
        verdicts.add((user, found["is_allowed"]))
    assert len(verdicts) == 6


def test_explain_names_the_rules_and_takes_given_groups(api):
    found = explain(api, "from-a-token", "write", "/queue/orders.absent", groups=["cn=web,dc=example"])
    rules = {one["right"]: {rule["pattern"]: rule["grants"] for rule in one["rules"]} for one in found["rights"]}
    assert rules == {"write": {"orders.>": False, "orders.*": True}, "admin": {"orders.>": False}}
    assert explain(api, "bea", "create", "orders.absent")["is_allowed"]
    api("GET", "/queues/{name}", "orders.absent", status=404)
    assert not explain(api, "sam", "delete", "orders.absent")["is_allowed"]
    assert not explain(api, "sam", "write", "orders.old", groups=[""])["is_allowed"]
    assert "create_destinations" in explain(api, "sam", "delete", "open.fixed.a")["reason"]


def test_the_command_reports_the_verdict_in_its_exit_status(api):
    allowed = api.node.command("explain", "eve", "write", "orders.old", "--group", "x", "--group", "shop")
    assert allowed.returncode == 0, allowed.stderr
    assert "write /queue/orders.old queue orders.> shop yes" in " ".join(allowed.stdout.split())
    denied = api.node.command("explain", "sam", "read", "orders.old", "--json")
    assert (denied.returncode, json.loads(denied.stdout)["groups"]) == (1, ["shop"])


def test_invalid_questions_and_lower_roles_are_refused(api):
    assert "give the groups" in explain(api, "eve", "read", "a", status=404)["error"]
    for action, destination in [
        ("fly", "a"),
        ("read", ""),
        ("read", "a,b"),
        ("durable", "a"),
        ("create", "a.>"),
        ("read", "x" * 5000),
    ]:
        explain(api, "sam", action, destination, status=400)
    assert api.node.request("POST", "/api/v1/explain", {}, login=("bea", "pw")).status == 403


def test_a_replica_asks_the_master(cluster):
    found = explain(Api(cluster.replica_node()), "anyone", "write", "/queue/a")
    assert (found["is_allowed"], found["user"], found["rights"]) == (True, "anonymous", [])
