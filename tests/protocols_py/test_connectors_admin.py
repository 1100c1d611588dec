"""AMQP and MQTT clients as operators see them: commands, the JSON API, metrics, Jolokia and the console."""

import pytest
from playwright.sync_api import expect

from connectors_clients import amqp, mqtt
from support.brokers.nodes import until
from support.brokers.servers import Broker
from support.clients import chromium

MARKUP = "<img src=x onerror=alert(1)>\x1b"
ROLES = 'anonymous_access = true\nmonitor_groups = "monitors"\nadmin_groups = "admins"'
USERS = {"mona:monitors": "secret", "ada:admins": "secret"}
ADMIN, MONITOR = ("ada", "secret"), ("mona", "secret")


def leave_session(node, client_id, topic):
    """Leaves an offline session that has one message waiting, which is also retained."""
    with mqtt(node.mqtt, client_id=client_id) as client:
        client.subscribe(f"{topic}/+/v1.0/#")
        client.subscribe(f"$share/workers/{topic}/jobs")
    until(
        "the session is offline",
        lambda: not node.command_json("mqtt", "sessions", "--search", client_id)[0]["connection"],
    )
    with mqtt(node.mqtt) as client:
        client.publish(f"{topic}/kitchen/v1.0", MARKUP.encode(), retain=True)


def test_connections_show_their_protocol(broker, name):
    with mqtt(broker.connector("mqtt", "ws"), "ws", client_id=f"{name}-m") as client, amqp(broker.amqp) as connection:
        client.connack()
        listed = {
            one["client_id"]: (one["protocol"], one["transport"]) for one in broker.command_json("connection", "list")
        }
        assert listed[f"{name}-m"] == ("mqtt", "ws")
        assert listed[connection.conn.container] == ("amqp", "tcp")
        page = broker.get("/admin/connections").text
        assert "<td>MQTT <span" in page and "<td>AMQP <span" in page
        pattern = "org.apache.activemq:type=Broker,connectorName=amqp,connectionViewType=clientId,*"
        (bean,) = broker.request("POST", "/api/jolokia", {"type": "search", "mbean": pattern}).json()["value"]
        assert connection.conn.container in bean


@pytest.mark.long
def test_a_replica_lists_and_deletes_sessions_and_retained_messages(cluster, name):
    replica = cluster.replica_node()
    leave_session(cluster.master_node(), name, name)
    (session,) = replica.command_json("mqtt", "sessions", "--search", f"workers/{name}")
    assert (session["client_id"], session["is_persistent"], session["depth"]) == (name, True, 1)
    assert [one["filter"] for one in session["subscriptions"]] == [f"{name}/+/v1.0/#", f"$share/workers/{name}/jobs"]
    assert f"{name}/+/v1.0/# (QoS 1)" in replica.command("mqtt", "sessions").stdout
    (stall,) = replica.get(f"/api/v1/queues/{session['queue']}").json()["stalls"]
    assert (stall["severity"], "is offline" in stall["summary"]) == ("info", True)
    table = replica.command("mqtt", "retained", "--search", name).stdout
    assert f"{name}/kitchen/v1.0" in table and "<img" in table and "\x1b" not in table

    assert replica.command_json("mqtt", "delete-retained", f"{name}/kitchen/v1.0") == {"count": 1}
    assert "does not exist" in replica.command("mqtt", "delete-retained", f"{name}/kitchen/v1.0").stderr
    assert "wildcards" in replica.command("mqtt", "delete-retained", "#").stderr
    assert replica.command_json("mqtt", "delete-session", name) == {"count": 1}
    with mqtt(cluster.master_node().mqtt, client_id=name) as client:
        assert not client.connack()[0].session_present
        assert "close its connection first" in replica.command("mqtt", "delete-session", name).stderr


@pytest.fixture(scope="module")
def guarded(tmp_path_factory):
    with Broker(tmp_path_factory.mktemp("guarded"), ROLES, USERS) as started:
        yield started


def test_retained_messages_are_paged_and_counted_and_a_monitor_sees_no_bodies(guarded):
    count = 1_100
    with mqtt(guarded.mqtt) as client:
        for number in range(1, count):
            client.client.publish(f"paged/{number:04}", b"confidential", retain=True)
        client.publish("paged/0000", b"confidential", retain=True)

    def page(query, login=ADMIN):
        found = guarded.get(f"/api/v1/mqtt/retained?{query}", login=login).json()
        return found["total"], found["messages"]

    for query, total, topics in (
        ("offset=499&limit=2", count, ["paged/0499", "paged/0500"]),
        ("offset=1099", count, ["paged/1099"]),
        ("search=D/10&offset=1&limit=1", 100, ["paged/1001"]),
    ):
        found, messages = page(query)
        assert (found, [one["topic"] for one in messages]) == (total, topics)
    assert page("limit=1")[1][0]["body"]["data"] == "Y29uZmlkZW50aWFs"
    hidden = page("limit=1", MONITOR)[1][0]["body"]
    assert (hidden["data"], hidden["length"]) == ("", len("confidential"))
    assert f"replicamq_retained_messages {count}\n" in guarded.get("/metrics", login=MONITOR).text


@pytest.mark.long
def test_the_console_shows_and_deletes_sessions_and_retained_messages(broker, name):
    leave_session(broker, f"{name}{MARKUP[:-1]}", name)
    with chromium.launch() as browser:
        console = chromium.Console(browser, broker)
        console.open("login")
        console.log_in(*broker.login)
        console.open("mqtt", search=name)
        expect(console.row(MARKUP[:-1])).to_contain_text(f"{name}/+/v1.0/#")
        assert console.act("Delete", console.row(name)) == f"Deleted the session {name}{MARKUP[:-1]} with 1 message."
        console.follow("Retained messages")
        console.open("retained", search=name)
        assert console.act("Delete", console.row(f"{name}/kitchen/v1.0")) == "Deleted 1 retained message."
        expect(console.page.locator("#content")).to_contain_text("No matches")
        assert console.faults == []
