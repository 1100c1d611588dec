"""The waiting groups of an ordered queue in `queue show`, the API, the metrics and the console, and their actions."""

import re

import pytest
from playwright.sync_api import expect

from support.brokers.nodes import Cluster, Standalone, until
from support.clients import chromium
from support.clients.stomp import Client

POLICIES = """
[[policy]]
queue = ">"
redelivery_delay = "1h"
history = "1h"

[[policy]]
queue = "ordered.>"
group_dispatch = "ordered"
"""
ODD_GROUP = "<img src=x onerror=alert(1)>\x1b[2J&#?"


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with Standalone(tmp_path_factory.mktemp("groups"), POLICIES) as started:
        yield started


@pytest.fixture
def queue(name):
    return f"ordered.{name}"


@pytest.fixture
def worker(node):
    """Connects a consumer of a queue, and sends three events of one group there."""
    clients = []

    def connect(queue, group=ODD_GROUP, to=node, events=("created", "paid", "shipped")):
        clients.append(client := Client(to.address("stomp"), headers={"client-id": f"worker-{len(clients)}"}))
        client.subscribe(queue, ack="client-individual")
        for event in events:
            client.send(queue, event, JMSXGroupID=group)
        return client

    yield connect
    for client in clients:
        client.close()


def text(node, *arguments):
    done = node.command("queue", *arguments)
    assert done.returncode == 0, done.stderr
    return done.stdout


def waiting(node, queue):
    [group] = until("a group is listed", lambda: node.command_json("queue", "show", queue)["waiting_groups"])
    return group


def test_the_commands_show_retry_and_dead_letter_a_delayed_message(node, worker, queue):
    client = worker(queue)
    client.nack(first := client.take(1)[0])
    group = waiting(node, queue)
    fields = [group[key] for key in ("group", "message_id", "messages_behind", "reason", "failures")]
    assert fields == [ODD_GROUP, first.headers["message-id"], 2, "retry_delay", 1]
    shown = text(node, "show", queue)
    assert "\x1b" not in shown and r"\u001b[2J" in shown and "2 messages in 1 group" in shown
    assert re.search(r"A retry is due in (1h|5\dm.*), after 1 failure", shown)

    message = ["--position", group["position"], "--id", group["message_id"]]
    assert "Would retry 1 message" in text(node, "retry", queue, "--now", *message, "--dry-run")
    assert waiting(node, queue)["reason"] == "retry_delay"
    assert "Retried 1 message" in text(node, "retry", queue, "--now", *message)
    client.nack(*client.take(1))
    assert waiting(node, queue)["failures"] == 2

    assert "Dead-lettered 1 message" in text(node, "move", queue, "--dead-letter", *message)
    assert "has no such message" in text(node, "move", queue, "--dead-letter", *message)
    assert re.search(r'action="dead-letter message" object=".* at position 0 with id .*" count=1', node.log())
    assert "dead-lettered by the operator" in node.command("history", "find", group["message_id"]).stdout
    text(node, "retry", "--id", group["message_id"])
    for event in (b"paid", b"shipped", b"created"):
        [frame] = client.take(1)
        assert frame.body == event
        client.ack(frame)
    assert "Nothing is holding up" in text(node, "show", queue)


@pytest.mark.parametrize(
    "arguments",
    [
        "retry orders --now",
        "retry --now --id a",
        "retry orders --now --max 1 --id a",
        "move orders --dead-letter",
        "move orders --dead-letter --selector a=1 --position 1",
        "move orders other --dead-letter --id a",
        "move orders other --close-connection 1",
        "move orders",
    ],
)
def test_an_action_must_name_its_queue_and_message(node, arguments):
    assert node.command("queue", *arguments.split()).returncode == 2


def test_the_advice_for_other_queues_names_the_policy_and_the_actions_work_there(node, worker, name):
    client = worker(name, events=["created"])
    client.nack(first := client.take(1)[0])
    assert 'group_dispatch = "ordered"' in text(node, "show", name)
    text(node, "retry", name, "--now", "--id", first.headers["message-id"])
    client.nack(*client.take(1))
    assert "Dead-lettered 1 message" in text(node, "move", name, "--dead-letter", "--id", first.headers["message-id"])
    series = re.findall(rf'^(\w+)\{{.*"{name}"\}}', node.get("/metrics").text, re.MULTILINE)
    assert series and [one for one in series if "group" in one] == []


def test_the_api_and_the_metrics_report_a_hung_consumer_whose_message_is_dead_lettered(node, worker, queue):
    hung = worker(queue)
    hung.take(1)
    other = worker(queue, events=[])
    path = f"/api/v1/queues/{queue}"
    [group] = until("a group is listed", lambda: node.get(f"{path}/waiting-groups").json()["groups"])
    assert group["reason"] == "unacknowledged" and "worker-0" in group["summary"]
    pattern = rf'^replicamq_destination_(\w*group\w*)\{{.*"{queue}"\}} (\S+)$'
    metrics = {key: float(value) for key, value in re.findall(pattern, node.get("/metrics").text, re.MULTILINE)}
    assert metrics.pop("longest_group_wait_seconds") >= 1
    assert metrics == {"waiting_groups": 1, "group_waiting_messages": 2}

    message = {"position": group["position"], "message_id": group["message_id"]}
    assert node.request("POST", f"{path}/dead-letter", {}).status == 400
    assert node.request("POST", f"{path}.missing/dead-letter", message).status == 404
    assert node.request("POST", f"{path}/retry-now", message).status == 409
    refused = node.request("POST", f"{path}/dead-letter", message)
    assert refused.status == 409 and f"--close-connection {group['connection']}" in refused.text
    message["close_connection"] = group["connection"]
    assert [node.request("POST", f"{path}/dead-letter", message).json()["count"] for _ in range(2)] == [1, 0]
    assert other.bodies(1) == [b"paid"]


def test_the_console_has_the_actions_on_the_waiting_group(node, worker, queue, browser):
    client = worker(queue)
    client.nack(*client.take(1))
    console = chromium.Console(browser, node)
    console.open("login")
    console.log_in(*node.login)
    console.open("queue", name=queue)
    row = console.page.locator("#waiting-groups tbody tr")
    expect(row).to_contain_text("<img src=x onerror=alert(1)>")
    expect(row).to_contain_text("after 1 failure")
    assert console.act("Retry now", row) == "Ended the delay of 1 message."
    assert client.bodies(1) == [b"created"]

    other = worker(queue, events=[])
    expect(row).to_contain_text("has not acknowledged it")
    console.control("Dead-letter", row).click()
    expect(console.page.locator("#prompt")).to_contain_text("will be closed")
    stale = console.page.locator("#prompt").get_attribute("action")
    assert console.confirm() == "Dead-lettered 1 message."
    assert other.bodies(1) == [b"paid"]
    console.page.goto(f"{node.url}{stale}")
    assert console.confirm() == "The message has already left the queue."
    console.context.close()
    assert console.faults == []


def test_a_replica_forwards_the_list_and_an_ended_delay_survives_the_master(tmp_path, worker, queue):
    with Cluster(tmp_path, POLICIES) as cluster:
        replica, master = cluster.replica_node(), cluster.master()["master"]
        client = worker(queue, to=cluster.nodes[master])
        client.nack(*client.take(1))
        client.close()
        text(replica, "retry", queue, "--now", "--position", waiting(replica, queue)["position"])
        cluster.kill(master)
        successor = cluster.nodes[cluster.master(besides=master)["master"]]
        assert worker(queue, to=successor, events=[]).bodies(1) == [b"created"]
