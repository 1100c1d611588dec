"""The messages of durable subscriptions and of the schedule, large downloads, and rates."""

import random
import re
from hashlib import sha256
from urllib.parse import urlencode

import pytest

from support.brokers.nodes import until
from support.clients.stomp import Client


def get(node, path, **query):
    return node.get(f"/api/v1/{path}?{urlencode(query)}")


def pages(node, path, key, **query):
    found = []
    while True:
        page = get(node, path, **query).json()
        found += page[key]
        if not page["next"]:
            return found
        query["from"] = page["next"]


def subscriber(node, name, topics, prefetch=1000):
    client = Client(node.address("stomp"), headers={"client-id": name})
    client.subscribe(
        topics, ack="client-individual", **{"activemq.subscriptionName": name, "activemq.prefetchSize": prefetch}
    )
    return client


def depths(node):
    return {one["name"]: one["depth"] for one in get(node, "durables").json()["durables"]}


def number(message):
    return next(int(one["value"]) for one in message["properties"] if one["name"] == "n")


def test_a_purge_of_several_topics_spares_other_subscriptions_and_survives_a_restart(start_broker):
    node, count = start_broker(), 2400
    for name in ("purged", "kept"):
        subscriber(node, name, "/topic/t.>").close()
    producer = Client(node.address("stomp"))
    for n in range(count - 1):
        producer.connection.send(f"/topic/t.{n % 2}", str(n), persistent="true", n=n, third=n % 3)
    producer.send("/topic/t.1", str(count - 1), n=count - 1, third=2)
    producer.close()
    listed = pages(node, "durables/messages", "messages", client_id="purged", name="purged", limit=700)
    assert [number(one["message"]) for one in listed] == [*range(0, count, 2), *range(1, count, 2)]
    last = {"kind": "durable", "client_id": "purged", "name": "purged", "position": listed[-1]["position"]}
    assert get(node, "message-body", **last).text == str(count - 1)

    purge = ("durable", "purge", "purged", "--client-id", "purged", "--selector", "third <> '0'")
    assert node.command_json(*purge, "--dry-run") == {"count": 1600, "in_flight": 0}
    assert node.command_json(*purge).items() >= {"count": 1600, "in_flight": 0, "restorable": 1600}.items()
    assert get(node, "message-body", **last).status == 404
    assert depths(node) == {"purged": 800, "kept": count}
    node.stop()
    node.start()
    client = subscriber(node, "purged", "/topic/t.>")
    assert sorted(map(int, client.bodies(800))) == list(range(0, count, 3))
    client.close()
    until("the subscriber has left", lambda: get(node, "consumers").json()["total"] == 0)
    for name, left in (("kept", count), ("purged", 800)):
        assert node.request("POST", "/api/v1/durables/purge", {"client_id": name, "name": name}).json()["count"] == left
    until("the topics are empty", lambda: get(node, "totals").json()["depth"] == 0)
    assert depths(node) == {"purged": 0, "kept": 0}


@pytest.mark.parametrize("persistent", ["true", "false"])
def test_a_purge_through_a_replica_leaves_the_message_in_flight(cluster, name, persistent):
    replica, topic = cluster.replica_node(), f"/topic/{name}"
    client = subscriber(cluster.master_node(), name, topic, prefetch=1)
    for n in range(4):
        client.send(topic, str(n), n=n, persistent=persistent if n else "true")
    [held] = client.take(1)
    which = (name, "--client-id", name)
    listed = replica.command_json("durable", "browse", *which)
    assert [(one["is_in_flight"], one["redeliveries"]) for one in listed] == [(True, 0), *[(False, 0)] * 3]
    assert number(replica.command_json("durable", "browse", *which, "--id", listed[2]["id"])) == 2
    assert replica.command_json("durable", "purge", *which, "--id", listed[2]["id"])["count"] == 1
    purged = replica.command_json("durable", "purge", *which)
    assert (purged["count"], purged["in_flight"], purged["restorable"]) == (2, 1, 2)
    client.send(topic, "later")
    client.ack(held)
    assert client.bodies(1) == [b"later"]
    client.close()


def test_bad_requests_are_refused(broker, name):
    assert get(broker, "durables/messages", name=name).status == 404
    assert "does not exist" in broker.command("durable", "purge", name).stderr
    assert get(broker, "scheduled/unknown").status == 404
    assert get(broker, "message-body", kind="topic", name=name).status == 400
    for bad in ({"selector": "a ="}, {"from": "x"}, {"from": "1-2-3-4"}, {"selecter": "a = 1"}):
        assert get(broker, "durables/messages", name=name, **bad).status == 400
        assert get(broker, "scheduled", **bad).status == 400
        assert broker.request("POST", "/api/v1/durables/purge", {"name": name, **bad}).status == 400


def test_scheduled_messages_are_filtered_and_shown(start_broker):
    node = start_broker()
    for n in range(8):
        message = {"body": {"text": f"job {n}"}, "priority": n, "delay_ms": 3_600_000}
        node.request("POST", f"/api/v1/queues/{'odd' if n % 2 else 'even'}/messages", message)
    jobs = pages(node, "scheduled", "jobs", search="ODD", selector="JMSPriority > 1", limit=2)
    assert [get(node, f"scheduled/{job['id']}").json()["body"]["text"] for job in jobs] == ["job 3", "job 5", "job 7"]
    assert node.command_json("scheduled", "list", "--search", "odd", "--selector", "JMSPriority > 1") == jobs
    assert "job 3" in node.command("scheduled", "show", jobs[0]["id"]).stdout


@pytest.mark.long
def test_a_body_of_40_mib_is_downloaded_from_any_node(cluster, name):
    body = random.Random(1).randbytes(40 << 20)
    client = Client(cluster.master_node().address("stomp"))
    client.send(f"/queue/{name}", body)
    client.close()
    for node in (cluster.master_node(), cluster.replica_node()):
        [at] = re.findall(r'name="at" value="(.*?)"', node.get(f"/admin/messages?name={name}").text)
        response = node.get(f"/admin/body?name={name}&at={at}")
        assert response.status == 200 and response.headers["Content-Disposition"].startswith("attachment")
        assert sha256(response.body).digest() == sha256(body).digest()
    node.request("DELETE", f"/api/v1/queues/{name}")


@pytest.mark.long
def test_the_list_of_queues_has_rates(start_broker):
    node = start_broker()
    node.request("PUT", "/api/v1/queues/idle")

    def rates():
        queues = get(node, "queues", sort="enqueue_rate", descending="true").json()["destinations"]
        return [(one["name"], one["enqueue_rate"] > 0, one["dequeue_rate"] > 0) for one in queues]

    def is_busy():
        node.request("POST", "/api/v1/queues/orders/messages", {})
        return rates() == [("orders", True, False), ("idle", False, False)]

    until("the rate rises", is_busy)
    until("the rate falls", lambda: rates() == [("idle", False, False), ("orders", False, False)])
