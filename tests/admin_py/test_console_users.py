"""Changes of users neither lock the administrator out nor disconnect clients by surprise."""

from contextlib import closing

import pytest
from playwright.sync_api import expect

from support.brokers.nodes import Cluster, until
from support.clients import chromium
from support.clients.stomp import Client
from test_api import FORM, Api
from test_definitions_http import ENTRY, FILES, LIST, TOKEN, save


@pytest.fixture
def api(start_broker):
    api = Api(start_broker(TOKEN + FILES))
    api("POST", "/definitions/adopt")
    return api


@pytest.fixture
def open_console(browser):
    opened = []

    def open_for(node):
        opened.append(chromium.Console(browser, node))
        opened[-1].open("definitions")
        opened[-1].log_in(*node.login)
        return opened[-1]

    yield open_for
    for console in opened:
        console.context.close()
        assert console.faults == []


def log_in(node, user, password):
    return node.request("POST", "/admin/login", f"user={user}&password={password}", FORM, login=False)


def test_the_first_user_needs_an_administrator_and_a_confirmation(start_broker, open_console):
    node = start_broker()
    console = open_console(node)
    console.act("Adopt files")
    with closing(Client(node.address("stomp"))) as one, closing(Client(node.address("stomp"))):
        console.follow("Add user")
        assert "would lock out every administrator" in save(console, name="ann", password="ann-pw", groups="x, admins")
        console.open("definition", kind="settings", name="settings")
        save(console, admin_groups="admins")
        console.open("definition", kind="user")
        warning = save(console, name="ann", password="ann-pw", groups="x, admins")
        assert "Nothing was saved" in warning and "disconnects 2 clients" in warning and "built-in user" in warning
        one.send("/queue/q", "still connected")
        console.follow("Save")
        until("the client is disconnected", lambda: one.inbox.gone)
    console.log_in("ann", "ann-pw")
    expect(console.row("ann").locator(".tag")).to_have_text(["admins", "x"])


def test_a_local_command_can_undo_the_first_user(start_broker):
    node = start_broker()
    node.command("definitions", "adopt")
    assert node.command("user", "add", "shop", stdin="shop-pw\n").returncode == 0
    assert node.get("/api/v1/status").status == 401
    assert node.command("definitions", "restore", "1").returncode == 0
    assert node.get("/api/v1/status").status == 200


def test_only_the_connections_whose_login_ends_are_counted(api):
    with closing(Client(api.node.address("stomp"), username="olga", passcode="olga-pw")):
        for settings, disconnects in (({}, 0), ({"password": "olga-pw"}, 0), ({"password": "other"}, 1)):
            body = {"settings": {"name": "olga", **settings}, "dry_run": True}
            assert api("PUT", ENTRY, "user", "olga", body=body)["disconnects"] == disconnects
        assert api("DELETE", ENTRY, "user", "olga", query="dry_run=true")["disconnects"] == 1
        assert "disconnects 1 client" in api.node.command("user", "disable", "olga").stderr


@pytest.mark.parametrize("change", ["delete", "password"])
def test_a_restore_revives_no_ended_session(api, change):
    sessions = {
        user: {"login": False, "headers": {"Cookie": log_in(api.node, user, f"{user}-pw").headers["Set-Cookie"]}}
        for user in ("olga", "root")
    }
    if change == "delete":
        api("DELETE", ENTRY, "user", "olga")
    else:
        api("PUT", ENTRY, "user", "olga", body={"settings": {"name": "olga", "password": "new"}})
    api("POST", "/definitions/restore", body={"version": 1})
    assert [api.node.get("/admin/queues", **it).status for it in sessions.values()] == [401, 200]
    assert log_in(api.node, "olga", "olga-pw").status == 303


def test_a_correct_password_without_a_role_is_not_called_wrong(api):
    api("POST", LIST, "console_user", body={"settings": {"name": "nora", "password": "nora-pw"}})
    assert "has no role" in log_in(api.node, "nora", "nora-pw").text
    assert "rong user name or password" in log_in(api.node, "nora", "guess").text


@pytest.mark.long
def test_a_node_without_its_users_says_so(tmp_path):
    first = tmp_path / "first.toml"
    first.write_text('admin_groups = "a"\nconsole_user = [{name = "ann", password = "ann-pw", groups = "a"}]\n')
    cluster = Cluster(tmp_path / "cluster", f'definitions_file = "{first}"')
    node = cluster.nodes["broker-1"]
    try:
        cluster.run("start-node", "1", quiet=True)
        answer = until("the node answers", lambda: attempt(node))
        assert answer.status == 503 and "waits for a master" in answer.text
    finally:
        cluster.__exit__()


def attempt(node):
    try:
        return log_in(node, "ann", "ann-pw")
    except ConnectionError:
        return None


def test_a_user_is_disabled_shown_as_such_and_enabled(api, open_console):
    node, console = api.node, open_console(api.node)
    console.act("Disable", console.row("olga"))
    expect(console.row("olga")).to_contain_text("Disabled")
    assert "olga (disabled)" in node.command("user", "list").stdout
    assert "user is disabled" in node.get("/admin/explain?user=olga&action=read&destination=orders.a").text
    assert log_in(node, "olga", "olga-pw").status == 401
    console.act("Enable", console.row("olga"))
    assert log_in(node, "olga", "olga-pw").status == 303
