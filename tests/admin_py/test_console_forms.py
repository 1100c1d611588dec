"""The console's forms do what they say, with values as people type them and with clicks as people make them."""

import re
from contextlib import closing
from urllib.parse import urlencode

import pytest
from playwright.sync_api import expect

from support.brokers.nodes import until
from support.brokers.servers import Broker
from support.clients import chromium, mqtt
from support.clients.amqp import Amqp
from support.clients.bulk import Bulk
from support.clients.jms import Jms, java_shell
from support.clients.stomp import Client
from support.history import POLICY, find
from test_api import FORM


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    small = '\n[[policy]]\nqueue = "small.>"\nqueue_messages_max = 2\n'
    with Broker(tmp_path_factory.mktemp("forms"), POLICY + small) as started:
        yield started


@pytest.fixture
def console(browser, node):
    console = chromium.Console(browser, node, viewport={"width": 1280, "height": 800})
    console.open("login")
    console.log_in(*node.login)
    yield console
    console.context.close()
    assert console.faults == []


def send(node, address, count):
    with Bulk(node.address("stomp")) as client:
        client.send([address] * count)


def depth(node, name):
    return node.get(f"/api/v1/queues/{name}").json()["status"]["depth"]


def post(node, page, **fields):
    return node.request("POST", f"/admin/{page}", urlencode(fields), FORM)


def hidden_fields(node, page):
    return dict(re.findall(r'<input type="hidden" name="(\w+)" value="(\w*)">', node.get(f"/admin/{page}").text))


@pytest.mark.parametrize("action", ["do=purge", "do=delete&all=1", "do=delete&selector=true", "do=move&all=1"])
def test_a_confirmation_covers_only_the_messages_that_it_showed(node, name, action):
    send(node, f"/queue/{name}", 3)
    page = f"action?{action}&name={name}"
    shown = hidden_fields(node, page)
    send(node, f"/queue/{name}", 20)
    assert post(node, page, to=f"{name}.2", **shown).status == 303
    assert depth(node, name) == 20


@pytest.mark.parametrize("action", ["purge-durable", "delete-durable", "delete-destination"])
def test_a_deletion_spares_or_names_the_messages_that_arrived_meanwhile(node, name, action):
    node.command("durable", "create", name, name, "--client-id", "c")
    address = f"/{'topic' if 'durable' in action else 'queue'}/{name}"
    send(node, address, 3)
    page = f"action?do={action}&name={name}&client_id=c"
    shown = hidden_fields(node, page)
    send(node, address, 20)
    answer = post(node, page, **shown)
    if action == "purge-durable":
        assert node.get(f"/api/v1/durables?search={name}").json()["durables"][0]["depth"] == 20
    else:
        assert answer.status == 409 and "20 more messages arrived" in answer.text and "<dd>23</dd>" in answer.text
        assert 'name="size"' not in answer.text


@pytest.mark.parametrize("delivery", ["persistent", "non-persistent"])
def test_a_repeated_submission_sends_and_copies_once(node, name, delivery):
    form = {"kind": "queue", "name": name, "format": "text", "text": "x", "delivery": delivery}
    form |= hidden_fields(node, "send")
    for text in ("x", "x", "changed"):
        assert "Sent 1 message" in post(node, "send", **form | {"text": text}).text
    assert depth(node, name) == 2
    copy = f"action?do=copy&all=1&name={name}"
    shown = hidden_fields(node, copy)
    assert [post(node, copy, to=f"{name}.2", **shown).status for _ in range(2)] == [303, 303]
    assert depth(node, f"{name}.2") == 2


def test_a_submission_that_is_repeated_after_a_restart_sends_once(tmp_path):
    with Broker(tmp_path) as node:
        form = {"kind": "queue", "name": "q", "format": "text", "text": "x", **hidden_fields(node, "send")}
        post(node, "send", **form)
        node.kill()
        assert "Sent 1 message" in post(node.start(), "send", **form).text
        assert depth(node, "q") == 1


def test_a_double_click_a_reload_and_an_ended_login_neither_repeat_nor_lose_a_message(console, node, name):
    page = console.page
    console.open("send", name=name)
    console.control("Send").dblclick(delay=60)
    assert console.outcome().startswith("Sent 1 message")
    page.reload()
    assert depth(node, name) == 1
    page.locator("textarea[name=text]").fill("typed")
    cookies = console.context.cookies()
    console.context.clear_cookies()
    console.control("Send").click()
    expect(page.locator("#banner")).to_contain_text("nothing was sent")
    expect(page.get_by_role("link", name="Log in again in a new tab")).to_be_visible()
    console.context.add_cookies(cookies)
    console.submit("Send")
    assert [it["body"]["text"] for it in node.get(f"/api/v1/queues/{name}/messages").json()["messages"]] == [
        "",
        "typed",
    ]


def test_names_addresses_and_durations_are_read_alike_in_forms_commands_and_routes(start_broker):
    node = start_broker()
    for text in ("a ", " /queue/a", "queue:// a"):
        assert post(node, "action?do=create&kind=queue", name=text).headers["Location"] == "/admin/queue?name=a"
        assert post(node, "send", kind="queue", name=text, format="text").status == 200
        assert node.command("queue", "create", text).returncode == node.command("queue", "send", text).returncode == 0
        route = "/api/v1/queues/" + urlencode({"": text})[1:].replace("+", "%20")
        assert node.request("PUT", route).status == node.request("POST", f"{route}/messages", {}).status == 200
    post(node, "action?do=copy&all=1&name=a", to=" b ")
    node.command("queue", "copy", "a", "b ")
    node.request("POST", "/api/v1/queues/a/copy", {"to": "/queue/ b"})
    for text in (" ", "/topic/a"):
        assert post(node, "action?do=create&kind=queue", name=text).status == 400
        assert node.command("queue", "create", text).returncode == 1
    assert [(it["name"], it["depth"]) for it in node.get("/api/v1/queues").json()["destinations"]] == [
        ("a", 9),
        ("b", 27),
    ]

    durable = {"client_id": "c ", "name": " d"}
    assert post(node, "action?do=create-durable", topic="/queue/prices", **durable).status == 400
    post(node, "action?do=create-durable", topic="/topic/prices ", **durable)
    assert node.request("POST", "/api/v1/durables", {"topic": "prices", **durable}).json()["count"] == 0
    assert [(it["client_id"], it["name"]) for it in node.command_json("durable", "list")] == [("c", "d")]

    for field, flag in (("delay", "--delay"), ("ttl", "--time-to-live")):
        assert "ambiguous" in post(node, "send", kind="queue", name="a", format="text", **{field: "5M"}).text
        assert "ambiguous" in node.command("queue", "send", "a", flag, "5M").stderr
    assert "due in 1 h 30 min" in post(node, "send", kind="queue", name="a", format="text", delay="1.5h").text
    assert node.command("queue", "send", "a", "--delay", "1h 30min").returncode == 0


def test_the_hints_name_the_usual_mistakes(node, name):
    send(node, f"/queue/{name}\namount:150", 60)
    assert "convert_string_expressions:" in node.get(f"/admin/messages?name={name}&selector=amount%3E100").text
    matching = node.get(f"/admin/messages?name={name}&selector=convert_string_expressions:amount%3E100&thorough=1")
    assert "50 matching messages on this page" in matching.text
    listed = node.get(f"/admin/history?name=/queue/{name}&since=2030-01-31+08:00").text
    assert "since 2030-01-31T08:00:00.000Z" in listed and "read as UTC" in listed


def test_a_replay_keeps_its_target_after_an_error_and_can_be_continued(console, node, name):
    send(node, f"/queue/{name}", 3)
    console.open("queue", name=name)
    console.act("Purge")
    outcome, dialog = console.page.locator("#outcome"), console.page.locator("dialog")
    console.control("Restore from history", outcome).click()
    expect(dialog.locator("dd").last).to_have_text("3 purged")
    dialog.locator("[name=to]").fill("a.>")
    dialog.locator("button").click()
    expect(dialog.get_by_role("alert")).to_contain_text("wildcard")
    expect(dialog.locator("[name=to]")).to_have_value("a.>")
    dialog.locator("[name=to]").fill(f"small.{name}")
    assert console.confirm().startswith("Replayed 2 messages.")
    node.command("queue", "purge", f"small.{name}")
    console.control("Restore from history", outcome).click()
    expect(dialog.locator("[name=to]")).to_have_value(f"small.{name}")
    assert console.confirm().startswith("Replayed 1 message.")


def test_a_scheduled_message_is_found_by_its_id_with_the_time_of_its_send(node, name):
    with closing(Client(node.address("stomp"))) as client:
        schedule = {"AMQ_SCHEDULED_DELAY": 300, "AMQ_SCHEDULED_PERIOD": 3_600_000, "AMQ_SCHEDULED_REPEAT": 1}
        client.with_receipt(client.connection.send, f"/queue/{name}", "x", persistent="true", **schedule)
    until("the first delivery is due", lambda: depth(node, name))
    [job] = node.get(f"/api/v1/scheduled?search={name}").json()["jobs"]
    own_id = node.get(f"/api/v1/scheduled/{job['id']}").json()["id"]
    assert job["id"] in node.get(f"/admin/scheduled?{urlencode({'search': own_id})}").text
    [waiting] = [it for it in find(node, own_id) if it["state"] == "waiting"]
    sent, due, _ = waiting["timeline"]
    assert due["time_ms"] - sent["time_ms"] >= 300 and own_id in due["text"]


def test_the_copies_of_a_message_are_listed_in_the_order_of_time(node, name):
    for earlier in ("c", "b", "a"):
        send(node, f"/queue/{name}.{earlier}", 1)
        node.command("queue", "move", f"{name}.{earlier}", f"{name}.other")
    send(node, f"/queue/{name}.a\ncorrelation-id:{name}", 1)
    for source, target in ("ab", "bc", "cd"):
        node.command("queue", "move", f"{name}.{source}", f"{name}.{target}")
    assert [it["destination"][-1] for it in find(node, name)] == list("abcd")


def test_mqtt_dialogs_show_the_clients_topic_and_count_the_waiting_messages(console, node, name):
    with mqtt.Client(name, clean=False).connect(node.mqtt) as away:
        away.subscribe("home/#")
    with mqtt.Client().connect(node.mqtt) as sensor:
        for topic in ("home/*", "home/b"):
            sensor.publish(topic, "21", retain=topic == "home/*")
    dialog = console.page.locator("dialog")
    console.open("retained")
    console.control("Delete").click()
    expect(dialog.locator("dd")).to_have_text("home/*")
    assert console.confirm() == "Deleted 1 retained message."
    console.open("mqtt", search=name)
    console.control("Delete").click()
    expect(dialog.locator("dd")).to_have_text([name, "2"])
    assert console.confirm() == f"Deleted the session {name} with 2 messages."


@pytest.mark.long
def test_a_file_of_any_content_fits_the_form_and_a_larger_text_is_not_lost(console, node, name, tmp_path):
    page, data = console.page, b"\xff" * (4 << 20)
    (tmp_path / "data").write_bytes(data)
    console.open("send", name=name)
    page.get_by_label("Bytes").check()
    page.locator("#file").set_input_files(tmp_path / "data")
    page.wait_for_function("() => document.querySelector('[name=data]').value.length > 0")
    assert console.submit("Send").startswith("Sent 1 message")
    assert node.get(f"/api/v1/message-body?kind=queue&name={name}&position=0").body == data
    console.open("send", name=name)
    # The layout of a million visible lines can take the browser a minute.
    page.evaluate("document.querySelector('[name=text]').style.display = 'none'")
    page.evaluate("document.querySelector('[name=text]').value = 'ä\\n'.repeat(1_000_000)")
    console.control("Send").click()
    expect(page.locator("#banner")).to_contain_text(re.compile("larger than 8 MiB|did not answer"))
    assert page.evaluate("document.querySelector('[name=text]').value.length") == 2_000_000


@pytest.mark.long
def test_messages_of_jms_amqp_and_mqtt_clients_are_shown_moved_purged_and_restored(console, node, name):
    with java_shell() as shell, Amqp(node.amqp_url) as amqp:
        jms = Jms(shell, "tcp://{}:{}".format(*node.address("openwire")))
        jms("send", f"/queue/{name}", "from JMS")
        amqp.send(name, "from AMQP", {"key": 1})
        console.open("subscriptions")
        console.act("Create subscription", client_id="c", name=name, topic="sensors.room")
        with mqtt.Client().connect(node.mqtt) as sensor:
            sensor.publish("sensors/room", "from MQTT")
        console.follow(name)
        expect(console.page.locator(".preview")).to_have_text("from MQTT")
        console.act("Purge")
        assert console.act("Restore from history", console.page.locator("#outcome"), to=name) == "Replayed 1 message."
        console.open("messages", name=name)
        expect(console.page.locator(".preview")).to_contain_text(["from JMS", "from AMQP", "key", "from MQTT"])
        assert console.act("Move all", to=f"{name}.2 ") == f"Moved 4 messages to {name}.2."
        console.open("queue", name=f"{name}.2")
        console.act("Purge")
        assert console.act("Restore from history", console.page.locator("#outcome")) == "Replayed 4 messages."
        bodies = [it.body for it in amqp.receiver(f"{name}.2").take(4)]
        assert bodies == ["from JMS", "from AMQP", {"key": 1}, b"from MQTT"]


def test_a_retry_reaches_only_the_failed_subscription_and_its_button_is_in_view(console, node, name):
    clients = {it: Client(node.address("stomp"), headers={"client-id": f"{name}-{it}"}) for it in ("d1", "d2")}
    for client in clients.values():
        client.subscribe(f"/topic/{name}", ack="client-individual", **{"activemq.subscriptionName": "s"})
    clients["d1"].send(f"/topic/{name}", "first", persistent="true")
    clients["d1"].ack(clients["d1"].take_next())
    clients["d2"].nack(clients["d2"].take_next(), requeue="false")
    console.open("connections", search=name)
    expect(console.control("Close").first).to_be_in_viewport(ratio=1)
    console.page.set_viewport_size({"width": 390, "height": 800})
    console.open("dead-letters", name="ActiveMQ.DLQ")
    for shown in (console.control("Retry"), console.row(name).locator(".number")):
        expect(shown).to_be_in_viewport(ratio=1)
    assert console.act("Retry") == "Retried 1 message."
    clients["d1"].send(f"/topic/{name}", "second", persistent="true")
    assert (clients["d1"].bodies(1), clients["d2"].bodies(2)) == ([b"second"], [b"first", b"second"])
    for client in clients.values():
        client.close()


@pytest.mark.long
def test_the_overview_names_a_consumer_that_is_stuck_beside_working_ones(start_broker, name):
    # The overview names only a few queues, and the other tests leave stuck ones behind.
    node = start_broker()
    with closing(Client(node.address("stomp"))) as stuck, closing(Client(node.address("stomp"))) as working:
        stuck.subscribe(f"/queue/{name}", ack="client", **{"activemq.prefetchSize": "1"})
        stuck.send(f"/queue/{name}", "held")
        working.subscribe(f"/queue/{name}")

        def is_named():
            working.send(f"/queue/{name}", "handled")
            return name in node.get("/admin/").text.partition('id="stuck"')[2].partition("</div>")[0]

        until("the queue is named as stuck", is_named, 120, pause=2)
