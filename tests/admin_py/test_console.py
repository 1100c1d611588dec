"""The web console in headless Chromium. Every test fails on a script error, a CSP violation or an outside request."""

import re
import subprocess
from pathlib import Path
from urllib.parse import urlencode, urlsplit

import pytest
from playwright.sync_api import expect

from support.brokers.nodes import Standalone, replicamq, until
from support.clients import chromium
from support.clients.stomp import Client
from support.java.programs import CLASS_PATH, compile_sources
from support.lacking import not_tested

PASSWORD = "secret"
MARKUP = "<img src=x onerror=alert(1)>\"'><script>alert(2)</script>"
# Shortens the interval of live updates.
HASTE = "{ const wait = setTimeout; window.setTimeout = (run, ms) => wait(run, Math.min(ms, 400)); }"
PAGES = {
    "": "Overview",
    "queues": "Queues",
    "topics": "Topics",
    "dead-letters": "Dead letters",
    "scheduled": "Scheduled messages",
    "connections": "Connections",
    "consumers": "Consumers",
    "subscriptions": "Durable subscriptions",
    "mqtt": "MQTT sessions",
    "retained": "Retained messages",
    "transactions": "Prepared transactions",
    "definitions": "Definitions Read-only",
    "nodes": "Nodes",
    "network": "Network",
}


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    """A broker with one user for each role, named after it, and the user `nobody` without a role."""
    folder = tmp_path_factory.mktemp("console")
    hashed = replicamq("hash-password", "n", stdin=PASSWORD + "\n").stdout.strip().split(":", 1)[1]
    roles = ("admin", "operator", "monitor")
    (folder / "users").write_text("".join(f"{user}:{hashed}:{user}s\n" for user in (*roles, "nobody")))
    keys = [f'users_file = "{folder}/users"', "anonymous_access = true", *(f'{r}_groups = "{r}s"' for r in roles)]
    with Standalone(folder, "\n".join(keys)) as started:
        yield started


@pytest.fixture(scope="module")
def sessions():
    """Cookies by node and user, because verifying a password is slow."""
    return {}


@pytest.fixture
def tab(browser, node, sessions):
    """Opens a tab, in which the user is logged in."""
    opened = []

    def open_tab(user="admin", password=PASSWORD, on=node, **options):
        console = chromium.Console(browser, on, **options)
        opened.append(console)
        console.context.add_init_script(HASTE)
        if (on, user) in sessions:
            console.context.add_cookies(sessions[on, user])
        elif user:
            console.open("login")
            console.log_in(user, password)
            sessions[on, user] = console.context.cookies()
        return console

    yield open_tab
    for console in opened:
        console.context.close()
    assert [fault for console in opened for fault in console.faults] == []


@pytest.fixture
def console(tab):
    return tab()


@pytest.fixture
def connect(node):
    clients = []

    def connect_client(**headers):
        clients.append(Client(node.address("stomp"), headers=headers))
        return clients[-1]

    yield connect_client
    for client in clients:
        client.close()


@pytest.fixture
def client(connect):
    return connect()


def fill(client, name, count):
    for number in range(count - 1):
        client.connection.send(f"/queue/{name}", f"body-{number}.", persistent="true", parity=number % 2)
    client.send(f"/queue/{name}", f"body-{count - 1}.", parity=(count - 1) % 2)


def schedule(client, name):
    client.with_receipt(
        client.connection.send, f"/queue/{name}", "later", persistent="true", AMQ_SCHEDULED_DELAY=3600000
    )


def previews(console):
    return console.page.locator(".preview").all_inner_texts()


def open_first_message(console, name):
    console.open("messages", name=name)
    with console.page.expect_navigation():
        console.page.locator("td.name a").first.click()


def refreshed(console):
    """Waits until the script has applied an update that it requested after this call."""
    for _ in range(2):
        with console.page.expect_request(lambda request: "x-console-background" in request.headers):
            pass


def test_login_returns_to_the_requested_page_and_logout_ends_the_session(tab):
    console = tab(user=None)
    console.open("topics", search="a b")
    console.log_in("admin", "wrong")
    expect(console.page.get_by_role("alert")).to_contain_text("password")
    console.log_in("nobody", PASSWORD)
    expect(console.page.get_by_role("alert")).to_contain_text("has no role")
    console.log_in("admin", PASSWORD)
    assert console.page.url.endswith("/admin/topics?search=a+b")
    cookies = console.context.cookies()
    console.follow("Log out", console.page.locator(".sidebar"))
    console.context.add_cookies(cookies)
    console.open("queues")
    expect(console.page.locator("h1")).to_have_text("Log in")


def test_a_return_address_stays_in_the_console(broker):
    for target in ("https://example.invalid/", "//example.invalid", "/\\example.invalid", "/admin/..//x", "/admin/\n"):
        path = "/admin/login?" + urlencode({"next": target})
        answer = broker.request("POST", path, "user=admin&password=admin", login=False)
        assert (answer.status, answer.headers["Location"]) == (303, "/admin/")


def test_tools_use_basic_credentials(broker):
    assert [broker.get(path, login=False).headers["Location"] for path in ("/", "/admin")] == ["/admin/"] * 2
    assert broker.get("/admin/queues", login=False).status == 401
    assert "<h1>Queues</h1>" in broker.get("/admin/queues").text
    assert broker.get("/admin/missing").status == 404


@pytest.mark.long
def test_every_page_fits_a_narrow_window(tab, client, name):
    name += "." + "long" * 30
    fill(client, name, 1)
    console = tab(viewport={"width": 390, "height": 800})
    about_queue = {f"{page}?name={name}": name for page in ("queue", "messages")}
    for page, heading in {**PAGES, **about_queue, "send": "Send a message", "queue?name=none": "Not found"}.items():
        console.open(page)
        expect(console.page.locator("h1")).to_have_text(heading)
        assert console.page.evaluate("document.documentElement.scrollWidth") <= 390, page
    console.page.get_by_label("Menu").click()
    console.follow("Topics", console.page.locator(".sidebar"))


@pytest.mark.long
def test_the_theme_follows_the_system_until_it_is_switched(tab):
    console = tab(color_scheme="dark")
    console.open("")
    expect(console.page.locator("body")).to_have_css("background-color", "rgb(14, 17, 23)")
    console.page.get_by_label("Switch theme").click()
    console.open("queues")
    expect(console.page.locator("body")).to_have_css("background-color", "rgb(245, 246, 249)")


@pytest.mark.long
def test_queues_are_searched_sorted_and_paged(console, client, name):
    for number in range(52):
        client.connection.send(f"/queue/{name}.{number:02}", "x")
    fill(client, f"{name}.30", 2)
    console.open("queues")
    console.page.keyboard.press("/")
    console.page.keyboard.type(name.upper())
    expect(console.page.locator(".pager")).to_contain_text("1–50 of 52")
    expect(console.page.get_by_role("searchbox")).to_be_focused()
    expect(console.control("Next")).to_have_attribute("href", re.compile(re.escape(name.upper())))
    console.follow("Next")
    expect(console.page.locator("td.name")).to_have_text([f"{name}.50", f"{name}.51"])
    console.follow("Messages")
    expect(console.page.locator("td.name").first).to_have_text(f"{name}.30")
    console.page.get_by_role("searchbox").fill("no such queue")
    expect(console.page.locator(".empty")).to_contain_text("No matches")


def test_a_queue_is_created_diagnosed_paused_purged_and_deleted(console, client, name):
    console.open("queues")
    console.control("Create queue").click()
    console.page.get_by_label("Name", exact=True).fill("a.>")
    console.page.keyboard.press("Enter")
    expect(console.page.locator("dialog [role=alert]")).to_contain_text("wildcard")
    console.page.get_by_label("Name", exact=True).fill(name)
    assert console.confirm() == f"Created the queue {name}."
    fill(client, name, 3)
    diagnosis = console.page.locator("#diagnosis")
    expect(diagnosis).to_contain_text(re.compile("no consumer", re.IGNORECASE))
    assert console.act("Pause") == f"Paused the queue {name}."
    expect(diagnosis).to_contain_text("paused")
    client.subscribe(f"/queue/{name}", ack="client", **{"activemq.prefetchSize": "1"})
    assert console.act("Resume") == f"Resumed the queue {name}."
    client.take(1)
    expect(diagnosis).to_contain_text("prefetch")
    expect(console.page.locator("#consumers")).to_contain_text("Full")
    expect(console.page.locator(".line").last).to_have_attribute("d", re.compile("^M"))
    assert console.act("Purge") == "Deleted 2 messages. Skipped 1 message held by consumers."
    client.with_receipt(client.connection.unsubscribe, "1")
    assert console.act("Delete queue") == f"Deleted the queue {name} with 1 message."
    console.page.reload()
    expect(console.page.locator("#outcome")).to_have_count(0)
    expect(console.row(name)).to_have_count(0)


@pytest.mark.long
def test_messages_are_browsed_moved_copied_and_deleted(console, client, name):
    fill(client, name, 110)
    console.open("messages", name=name)
    for label, first in (("Next", 50), ("Next", 100), ("Previous", 50), ("Previous", 0)):
        console.follow(label)
        assert previews(console)[0] == f"body-{first}."
    for number in (0, 2):
        console.row(f"body-{number}.").get_by_role("checkbox").check()
    expect(console.page.locator("#selection")).to_contain_text("2 selected")
    assert console.act("Move", to=f"{name}.moved") == f"Moved 2 messages to {name}.moved."
    assert previews(console)[:2] == ["body-1.", "body-3."]
    for selector in ("parity = = 1", "parity = '1'"):
        console.page.get_by_label("Selector").fill(selector)
        console.follow("Browse")
        expect(console.page.locator("#content [role=alert]")).to_have_count(selector.count("= ="))
    assert console.act("Copy all", to=f"{name}.copied") == f"Copied 55 messages to {name}.copied."
    console.control("Delete all").click()
    expect(console.page.locator("#prompt")).to_contain_text("55 matching")
    assert console.confirm() == "Deleted 55 messages."
    expect(console.page.locator(".empty")).to_contain_text("No message matches")
    open_first_message(console, f"{name}.moved")
    address = console.page.url
    assert console.act("Delete") == "Deleted 1 message."
    assert previews(console) == ["body-2."]
    console.page.goto(address)
    expect(console.page.locator("#reason")).to_contain_text("not in the queue")


@pytest.mark.long
@pytest.mark.parametrize("is_stopped", [False, True])
def test_a_long_operation_continues_until_its_dialog_is_closed(console, client, name, is_stopped):
    """The form of an unfinished operation is simulated, because the server pauses only after a time."""
    fill(client, name, 5)
    console.open("messages", name=name)
    second, last = (console.page.locator("[name=at]").nth(n).input_value().split("-")[0] for n in (1, 4))
    fields = {"done": 1000, "next": second, "end": last, "to": f"{name}.2"}
    inputs = "".join(f'<input type="hidden" name="{key}" value="{value}">' for key, value in fields.items())

    def pause(route):
        form = f'<form id="prompt" action="{route.request.url}" data-continue>{inputs}<button>Continue</button></form>'
        if is_stopped:
            console.page.keyboard.press("Escape")
        route.fulfill(body=form, content_type="text/html")

    console.control("Move all").click()
    console.page.locator("dialog [name=to]").fill(f"{name}.2")
    console.page.route(re.compile("/admin/action"), pause, times=1)
    if is_stopped:
        assert console.confirm() == f"Moved 1,000 messages to {name}.2. You stopped the operation."
        assert len(previews(console)) == 5
    else:
        assert console.confirm() == f"Moved 1,003 messages to {name}.2."
        assert previews(console) == ["body-0.", "body-4."]


def test_a_stale_page_does_not_delete_another_message(tab, client, name):
    stale, other = tab(), tab()
    fill(client, name, 1)
    open_first_message(stale, name)
    other.open("queue", name=name)
    other.act("Delete queue")
    client.send(f"/queue/{name}", "newer")
    assert stale.act("Delete") == "Deleted 0 messages. Skipped 1 message that had already left the queue."
    assert previews(stale) == ["newer"]


@pytest.mark.long
def test_sent_bodies_reach_a_client_and_are_displayed(console, client, name, tmp_path):
    page, text, data = console.page, '\n{"id":12345678901234567890123,\n"price":1.10}', bytes(range(256))
    (tmp_path / "data").write_bytes(data)

    def send(suffix):
        page.get_by_label("Destination").fill(name + suffix)
        return console.submit("Send")

    console.open("send")
    page.locator("textarea[name=text]").fill(text)
    page.get_by_label("Name of the property").fill("region")
    page.get_by_label("Value of the property").fill("EU")
    console.control("Add property").click()
    page.keyboard.type("size")
    page.get_by_label("Type of the property").last.select_option("int")
    page.get_by_label("Value of the property").last.fill("7")
    page.get_by_label("Priority").fill("8")
    page.get_by_label("Time to live").fill("soon")
    assert "not a duration" in send(".text")
    page.get_by_label("Time to live").fill("1h")
    assert send(".text").startswith("Sent 1 message")
    page.get_by_label("Map").check()
    page.get_by_label("Name of the entry").fill("color")
    page.get_by_label("Value of the entry").fill("red")
    send(".map")
    page.get_by_label("Bytes").check()
    page.locator("#file").set_input_files(tmp_path / "data")
    expect(page.get_by_label("Base64")).not_to_be_empty()
    send(".bytes")

    open_first_message(console, f"{name}.text")
    assert page.locator("pre:visible").inner_text() == '{\n  "id": 12345678901234567890123,\n  "price": 1.10\n}'
    expect(console.row("size").locator("td")).to_have_text(["size", "int", "7"])
    open_first_message(console, f"{name}.map")
    expect(console.row("color")).to_contain_text("red")
    open_first_message(console, f"{name}.bytes")
    assert "00000040  40 41 42 43 44 45 46 47  48 49 4a 4b 4c 4d 4e 4f  @ABCDEFGHIJKLMNO" in page.inner_text("pre")
    with page.expect_download() as download:
        console.control("Download").click()
    assert Path(download.value.path()).read_bytes() == data
    client.subscribe(f"/queue/{name}.text")
    [frame] = client.take(1)
    assert (frame.body.decode(), frame.headers["region"], frame.headers["priority"]) == (text, "EU", "8")


@pytest.mark.long
def test_dead_letters_are_grouped_and_retried(console, client, name):
    for origin, count in ((f"{name}.a", 3), (f"{name}.b", 1)):
        fill(client, origin, count)
        client.subscribe(f"/queue/{origin}", ack="client-individual")
        for frame in client.take(count):
            client.nack(frame, requeue="false")
        client.with_receipt(client.connection.unsubscribe, "1")
    console.open("dead-letters")
    expect(console.page.locator("td.name")).to_have_text(["ActiveMQ.DLQ"])
    console.follow("ActiveMQ.DLQ")
    expect(console.page.locator("td.number")).to_have_text(["3", "1"])
    assert console.act("Retry", console.row(f"{name}.a")) == "Retried 3 messages."
    assert console.act("Delete", console.row(f"{name}.b")) == "Deleted 1 message."
    expect(console.page.locator(".empty")).to_contain_text("No dead letters")
    client.subscribe(f"/queue/{name}.a")
    assert client.bodies(3) == [b"body-0.", b"body-1.", b"body-2."]


@pytest.mark.long
def test_connections_subscriptions_and_schedules(console, connect, client, name):
    victim = connect(**{"client-id": name})
    victim.subscribe(f"/topic/{name}")
    console.open("connections", search=name)
    console.follow(name)
    expect(console.row(name)).to_contain_text(f"/topic/{name}")
    console.page.go_back()
    assert console.act("Close", console.row(name)) == "Closed 1 connection."
    until("the client is disconnected", lambda: victim.inbox.gone)

    console.open("subscriptions")
    assert console.act("Create subscription", client_id="app", name=name, topic=name).startswith("Created")
    client.send(f"/topic/{name}", "kept")
    expect(console.row(name).locator("td.number").first).to_have_text("1")
    assert console.act("Delete", console.row(name)) == f"Deleted the subscription {name} with 1 message."
    console.open("topic", name=name)
    assert console.act("Delete topic").startswith(f"Deleted the topic {name}")

    for number in range(3):
        schedule(client, f"{name}.{number}")
    console.open("scheduled")
    assert console.act("Delete", console.row(f"{name}.1")) == "Deleted 1 scheduled message."
    expect(console.page.locator("td.name strong")).to_have_text([f"/queue/{name}.0", f"/queue/{name}.2"])
    assert console.act("Delete all") == "Deleted 2 scheduled messages."


@pytest.mark.long
def test_prepared_transactions_are_completed(console, node, name):
    if not Path("/usr/share/java/activemq-client.jar").exists():
        not_tested("no ActiveMQ client: run `make deps DEPS=tests`")
    url = "tcp://{}:{}".format(*node.address("openwire"))
    compile_sources()
    command = ["java", "-XX:TieredStopAtLevel=1", "-cp", CLASS_PATH, "replicamq.permissions.Operations", url]
    lines = f"admin xa_prepare {name}\nadmin xa_prepare {name}.other\n"
    assert subprocess.run(command, input=lines, capture_output=True, text=True, timeout=120).stdout == "ok\nok\n"
    console.open("transactions")
    rows = console.page.locator("tbody tr")
    assert console.act("Commit", rows.first) == "Committed 1 transaction."
    assert console.act("Roll back", rows.last) == "Rolled back 1 transaction."
    for _ in range(2):
        assert console.act("Forget", rows.first) == "Forgot 1 transaction."
    expect(rows).to_have_count(0)
    console.open("queues", search=name, sort="depth", order="desc")
    expect(console.page.locator("td:nth-child(2)")).to_have_text(["1", "0"])


@pytest.mark.long
def test_reload_reports_each_node(console):
    console.open("nodes")
    assert console.act("Reload configuration").startswith("Reloaded 1 of 1 node. alone: ")


def test_hostile_text_stays_text(console, connect):
    name, shown = f"../{MARKUP}/..;a=%2e&b#\u202egnp", f"../{MARKUP}/..;a=%2e&b#‹U+202E›gnp"
    client = connect(**{"client-id": name})
    client.send(f"/queue/{name}", f"{MARKUP}\x1b\u2066\nend", correlation_id=name, **{MARKUP: "a\nb"})
    client.subscribe(f"/queue/{name}", selector=f"a = '{MARKUP[:28]}'")
    client.subscribe(f"/topic/{name}", id="2", **{"activemq.subscriptionName": name})
    schedule(client, name)

    def check():
        expect(console.page.locator("body")).to_contain_text(shown)
        expect(console.page.locator("main :is(img, script), dialog :is(img, script)")).to_have_count(0)
        assert "\u202e" not in console.page.inner_text("body")

    for page in ("topics", "connections", "consumers", "subscriptions", "scheduled"):
        console.open(page)
        check()
    console.act("Delete all")
    console.open("queues", search=name)
    expect(console.page.get_by_role("searchbox")).to_have_value(name)
    console.follow(shown)
    check()
    open_first_message(console, name)
    check()
    console.page.get_by_label("Hex").check()
    expect(console.page.locator("pre:visible")).to_contain_text("<img src=x onerr")
    expect(console.row(MARKUP)).to_contain_text("a‹U+000A›b")
    assert console.act("Copy", to=f"{name}2") == f"Copied 1 message to {shown}2."
    console.control("Purge").click()
    expect(console.page.locator("#prompt")).to_contain_text(shown)
    check()
    assert console.confirm() == "Deleted 1 message."
    console.open("send", name=f"{name}3")
    console.page.locator("textarea[name=text]").fill(f"</textarea>{MARKUP}\u2066\nend")
    console.submit("Send")
    check()
    open_first_message(console, f"{name}3")
    assert console.page.inner_text("pre") == f"</textarea>{MARKUP}‹U+2066›\nend"


def test_an_outcome_cannot_be_forged(console, name):
    forged = "eyJpc19jb21wbGV0ZSI6dHJ1ZSwibGluZXMiOlsiRm9yZ2VkIl19.AAAA"
    console.context.add_cookies([{"name": "replicamq-outcome", "value": forged, "url": console.node.url}])
    console.open("queues")
    expect(console.page.locator("#outcome")).to_have_count(0)
    console.act("Create queue", name=name)
    console.open("action", do="purge", name=name, done=99)
    assert console.confirm() == "Deleted 0 messages."


def test_roles_see_only_what_they_may_use(tab, node, client, name):
    client.send(f"/queue/{name}", "confidential")
    monitor, operator = tab("monitor"), tab("operator")
    for page in (*PAGES, f"queue?name={name}", f"messages?name={name}"):
        monitor.open(page)
        expect(monitor.page.locator("[data-dialog], [href^='/admin/send'], [type=checkbox], .error")).to_have_count(0)
        assert "confidential" not in monitor.page.content()
    open_first_message(monitor, name)
    expect(monitor.page.locator("#body")).to_contain_text("needs the operator role")
    download = "/admin/body?" + urlsplit(monitor.page.url).query
    assert node.get(download, login=("monitor", PASSWORD)).status == 403
    operator.open("queue", name=name)
    expect(operator.page.locator(".actions a")).to_have_text(["Send message", "Pause", "Purge"])
    for user, action in (("monitor", "purge"), ("operator", "delete-destination")):
        assert node.request("POST", f"/admin/action?do={action}&name={name}", login=(user, PASSWORD)).status == 403
    answer = node.get(download, login=("operator", PASSWORD))
    assert (answer.text, answer.headers.get_content_disposition()) == ("confidential", "attachment")


@pytest.mark.long
def test_old_links_lead_to_the_right_page_and_change_nothing(console, client, name):
    client.send(f"/queue/{name}", "kept", message_id="it's")
    open_first_message(console, name)
    message_id = console.page.locator("#headers dd").first.inner_text()
    query = {"JMSDestination": name, "JMSDestinationType": "queue", "id": message_id, "messageId": message_id}
    headings = {
        **{"index.jsp": "Overview", "queues.jsp": "Queues", "topics.jsp": "Topics", "network.jsp": "Network"},
        **{"subscribers.jsp": "Durable subscriptions", "connections.jsp": "Connections", "browse.jsp": name},
        **{"scheduled.jsp": "Scheduled messages", "send.jsp": "Send a message", "queueConsumers.jsp": name},
        **{"purgeDestination.action": "Purge queue", "deleteDestination.action": "Delete queue"},
        **{"deleteMessage.action": "Delete messages", "message.jsp": "Message"},
    }
    for page, heading in headings.items():
        console.open(page, **query)
        expect(console.page.locator("h1")).to_have_text(heading)
    expect(console.page.locator("pre:visible")).to_have_text("kept")
    console.open("deleteMessage.action", **query)
    assert console.confirm() == "Deleted 1 message."


@pytest.mark.long
def test_an_action_needs_only_the_keyboard(console, client, name):
    fill(client, name, 2)
    page, focused = console.page, console.page.locator(":focus")
    console.open("queue", name=name)
    page.keyboard.press("Tab")
    expect(focused).to_have_text("Skip to content")
    for key in ("Enter", "Tab", "Tab", "Tab", "Tab"):
        page.keyboard.press(key)
    expect(focused).to_have_text("Purge")
    expect(focused).to_have_css("outline-style", "solid")
    for key, then in (("Enter", "Cancel"), ("Escape", "Purge"), ("Enter", "Cancel"), ("Tab", "Purge queue")):
        page.keyboard.press(key)
        expect(focused).to_have_text(then)
    page.keyboard.press("Enter")
    expect(page.locator("#outcome")).to_contain_text("Deleted 2 messages.")


@pytest.mark.long
def test_live_updates_leave_the_user_alone(console, client, name):
    page = console.page
    fill(client, f"{name}.a", 2)
    fill(client, f"{name}.b", 1)
    page.clock.install()
    console.open("queues", search=name, sort="depth", order="desc")
    names, link = page.locator("td.name"), console.control(f"{name}.b")
    link.focus()
    fill(client, f"{name}.b", 2)
    expect(names).to_have_text([f"{name}.b", f"{name}.a"])
    expect(link).to_be_focused()

    console.control("Create queue").click()
    page.get_by_label("Name", exact=True).press_sequentially("half")
    fill(client, f"{name}.c", 1)
    expect(names).to_have_count(3)
    expect(page.locator(":focus")).to_have_value("half")
    page.keyboard.press("Escape")

    page.locator("td.number").first.select_text()
    fill(client, f"{name}.b", 1)
    refreshed(console)
    assert page.evaluate("getSelection().toString()") == "3"

    changed = "document.dispatchEvent(new Event('visibilitychange'))"
    page.evaluate(f"Object.defineProperty(document, 'hidden', {{value: true, configurable: true}}); {changed}")
    page.evaluate("const real = fetch; window.calls = 0; window.fetch = (...all) => (calls++, real(...all)); null")
    page.clock.run_for(60_000)
    assert page.evaluate("calls") == 0
    page.evaluate(f"getSelection().empty(); delete document.hidden; {changed}")
    expect(page.locator("td.number").first).to_have_text("4")


@pytest.mark.long
def test_a_backlog_is_browsed_and_purged(console, tab, node, client, name):
    console.open("subscriptions")
    console.act("Create subscription", client_id=MARKUP, name=name, topic=name)
    for number in range(4):
        client.send(f"/topic/{name}", f"body-{number}.", parity=number % 2)
    console.follow(name)
    assert previews(console) == [f"body-{number}." for number in range(4)]
    monitor = tab("monitor")
    monitor.page.goto(console.page.url)
    assert "body-0" not in monitor.page.content() and monitor.control("Purge").count() == 0
    login = ("monitor", PASSWORD)
    assert node.request("POST", "/api/v1/durables/purge", {"name": name}, login=login).status == 403
    assert node.get(f"/api/v1/message-body?kind=durable&name={name}", login=login).status == 403
    console.page.locator("td.name a").first.click()
    expect(console.page.locator("#body")).to_contain_text("body-0.")
    assert console.act("Delete") == "Deleted 1 message."
    console.page.get_by_label("Selector").fill("parity = '1'")
    console.follow("Browse")
    assert console.act("Delete all matching") == "Deleted 2 messages."
    assert previews(console) == ["body-2."]
    assert console.act("Purge") == "Deleted 1 message."


@pytest.mark.long
def test_backticks_in_a_message_become_code_and_markup_stays_text(console):
    console.open("subscription", name="<i>`<b>`")
    expect(console.page.locator("#reason > *")).to_have_text(["<b>"])
    expect(console.page.locator("#reason")).to_contain_text('"<i><b>"')


@pytest.mark.long
def test_a_scheduled_message_is_found_and_shown(console, node, client, name):
    schedule(client, name)
    console.open("scheduled", search=name, selector="JMSPriority = 9")
    expect(console.page.locator(".empty")).to_contain_text("No message matches")
    console.page.get_by_label("Selector").fill("")
    console.follow("Filter")
    assert console.control("Delete all").count() == 0
    link = console.row(name).locator("td.name a")
    hidden = node.get(f"/api/v1/scheduled/{link.inner_text()}", login=("monitor", PASSWORD)).json()["body"]
    assert (hidden["length"], hidden["text"], hidden["data"]) == (5, "", "")
    link.click()
    expect(console.page.locator("#body")).to_contain_text("later")
    assert console.act("Delete") == "Deleted 1 scheduled message."


@pytest.mark.long
def test_a_page_on_a_replica_survives_a_failover(tab, cluster, name):
    replica, master = cluster.replica_node(), cluster.master()["master"]
    [third] = cluster.nodes.keys() - {master, replica.key("node")}
    overview, queue, lost = (tab(*replica.login, on=on) for on in (replica, replica, cluster.nodes[third]))
    queue.open("queues")
    queue.act("Create queue", name=name)
    mover, purger, prepared = (tab(*replica.login, on=replica) for _ in range(3))
    purger.open("action", do="purge", name=name)
    prepared.open("transactions")
    mover.open("action", do="move", name=name, all=1, to="elsewhere")
    overview.open("")
    expect(overview.page.locator(".node.master")).to_contain_text(master)
    expect(overview.page.locator("#cluster")).to_contain_text("ZooKeeper connected")
    try:
        cluster.kill(third)
        cluster.kill(master)
        expect(overview.page.locator(".node.vacant")).to_contain_text("No master")
        expect(overview.page.locator("#problems")).to_be_visible()
        expect(queue.page.locator("#banner")).to_contain_text("Waiting for a master")
        expect(queue.page.locator("h1")).to_have_text(name)
        expect(lost.page.locator("#banner")).to_contain_text("does not answer")
        link = lost.page.locator("#banner").get_by_role("link", name=replica.key("node"))
        expect(link).to_have_attribute("href", f"{replica.url}/admin/")
        assert mover.confirm() == (
            "Moved 0 messages to elsewhere. The master changed or stopped answering, so the last batch may be "
            "missing from this count. Repeat the move for the remaining messages."
        )
        assert "The master changed" in purger.confirm()
        expect(purger.control("Restore from history", purger.page.locator("#outcome"))).to_be_visible()
        expect(prepared.page.locator("#banner")).to_contain_text("Waiting for a master")
        cluster.restart(third)
        successor = cluster.master(besides=master)["master"]
        expect(overview.page.locator(".node.master")).to_contain_text(successor)
        expect(overview.page.locator("#elections tbody tr").first).to_contain_text(successor)
        for console in (overview, queue, lost, prepared):
            expect(console.page.locator("#banner")).to_be_hidden()
        expect(prepared.page.locator("h1")).to_have_text("Prepared transactions")
        overview.open("nodes")
        expect(overview.page.locator("#members tr", has_text=master).locator("td.number")).to_have_text(["–"] * 3)
    finally:
        for stopped in (third, master):
            cluster.restart(stopped)
        cluster.complete()
    overview.open("nodes")
    outcome = overview.act("Make master", overview.row(master))
    assert outcome == f"Transferred the master role from {successor} to {master}."
    expect(overview.row(master).locator(".badge.accent")).to_have_text("Master")
    cluster.complete()
