"""Definitions through the JSON API, and through the console in Chromium."""

import json

import pytest
from playwright.sync_api import expect

from support.clients import chromium
from support.clients.stomp import Client
from test_api import FORM, Api
from test_console import HASTE, MARKUP

FILES = """
admin_groups = "admins"
operator_groups = "operators"
user = [
  {name = "root", password = "root-pw", groups = "admins"},
  {name = "olga", password = "olga-pw", groups = "operators"},
]
permission = [{queue = "orders.>", read = "billing", write = [], temporary = false}]
policy = [{queue = ">", redeliveries_max = 3}]
"""
TOKEN = 'security_token = "definitions-test-token"'
LIST, ENTRY = "/definitions/{kind}", "/definitions/{kind}/{name}"


@pytest.fixture
def files(start_broker):
    return Api(start_broker(TOKEN + FILES))


@pytest.fixture
def api(files):
    assert files("POST", "/definitions/adopt")["version"] == 1
    return files


@pytest.fixture
def console(browser, files):
    console = chromium.Console(browser, files.node)
    console.context.add_init_script(HASTE)
    console.open("definitions")
    console.log_in(*files.node.login)
    yield console
    console.context.close()
    assert console.faults == []


def save(console, **fields):
    for key, value in fields.items():
        console.page.locator(f"#content [name={key}]").fill(value)
    return console.submit("Save")


def settings(api, kind, name):
    return api("GET", ENTRY, kind, name)["settings"]


def test_the_api_edits_single_entries_and_restores_them(api):
    user = {"name": "a/b ü", "groups": ["operators"]}
    assert api("POST", LIST, "user", body={"settings": {**user, "password": "new-pw"}})["version"] == 2
    api("POST", LIST, "user", body={"settings": user}, status=409)
    promoted = {"settings": {**user, "groups": ["admins"]}}
    api("PUT", ENTRY, "user", "a/b ü", body={**promoted, "expected_version": 1}, status=409)
    api("DELETE", ENTRY, "user", "a/b ü", query="expected_version=1", status=409)
    assert api("DELETE", ENTRY, "user", "a/b ü", query="dry_run=true")["changes"][0]["action"] == "remove"
    assert settings(api, "user", "a/b ü") == user
    api("PUT", ENTRY, "user", "a/b ü", body={**promoted, "expected_version": 2})
    assert api.node.get("/api/v1/user", login=("a/b ü", "new-pw")).json()["role"] == "admin"
    api("DELETE", ENTRY, "user", "a/b ü")
    api("GET", ENTRY, "user", "a/b ü", status=404)
    api("POST", "/definitions/restore", body={"version": 2})
    assert api.node.get("/api/v1/user", login=("a/b ü", "new-pw")).json()["role"] == "operator"
    exported = api("GET", "/definitions")
    assert [one["version"] for one in exported["history"]] == [5, 4, 3, 2, 1]
    assert "argon2" not in json.dumps([exported, api("GET", LIST, "user")])
    assert "argon2" in api("GET", "/definitions", query="with_hashes=true")["toml"]
    assert "new-pw" not in api.node.log()


def test_invalid_forged_and_unauthorized_requests_change_nothing(api):
    for kind, body in [
        ("user", {}),
        ("usr", {"settings": {}}),
        ("policy", {"settings": {"queue": "a", "prefetch": "x"}}),
        ("user", {"settings": {"name": "a"}, "dryrun": True}),
    ]:
        api("POST", LIST, kind, body=body, status=400)
    api("PUT", ENTRY, "user", "absent", body={"settings": {"name": "absent"}}, status=404)
    node, olga = api.node, ("olga", "olga-pw")
    for path in ("/api/v1/definitions/policy", "/admin/definitions"):
        assert "redeliveries_max" in node.get(path, login=olga).text
    for path in ("", "/user", "/user/root", "/permission", "/settings"):
        assert node.get(f"/api/v1/definitions{path}", login=olga).status == 403
    assert node.request("DELETE", "/api/v1/definitions/policy/queue:%3E", login=olga).status == 403
    changes = ("definition?kind=user", "definitions-change?do=delete&kind=user&name=olga")
    for page in ("definitions?kind=user", "definitions-history", "explain", *changes):
        assert node.get(f"/admin/{page}", login=olga).status == 403
        assert node.get(f"/admin/{page}").status == 200
    for page in changes:
        assert node.request("POST", f"/admin/{page}", "version=1&name=x", FORM, login=olga).status == 403
        assert (
            node.request("POST", f"/admin/{page}", "version=1&name=x", {**FORM, "Sec-Fetch-Site": "cross-site"}).status
            == 403
        )
        assert node.request("POST", f"/admin/{page}", "name=x", FORM).status == 409
    assert api("GET", LIST, "user")["version"] == 1


@pytest.mark.long
def test_files_are_read_only_until_they_are_adopted(files, console):
    expect(console.row("olga")).to_contain_text("operators")
    assert "olga-pw" not in console.page.content()
    expect(console.page.locator("#entries .button")).to_have_count(0)
    assert "adopt" in files("DELETE", ENTRY, "user", "olga", status=409)["error"]
    assert "Stored version 1" in console.act("Adopt files")
    for kind, name in [
        ("user", "olga"),
        ("permission", "queue:orders.>"),
        ("policy", "queue:>"),
        ("settings", "settings"),
    ]:
        console.open("definition", kind=kind, name=name)
        assert "Nothing changed" in save(console)


def test_forms_create_a_user_a_rule_a_role_and_a_policy(api, console):
    console.follow("Add user")
    assert "add user sam" in save(console, name="sam", password=" sam pw", groups="cn=shop,dc=example\n staff \n")
    console.open("definition", kind="permission")
    assert "must be the last segment" in save(console, queue="a.>.b", write="cn=shop,dc=example", admin="staff")
    console.page.get_by_label("Temporary destinations").check()
    assert "Stored version 3" in save(console, queue="shop.>")
    assert settings(api, "permission", "queue:shop.> temporary")["write"] == ["cn=shop,dc=example"]
    console.follow("Settings")
    console.follow("Edit settings")
    save(console, monitor_groups="staff")
    assert api.node.get("/api/v1/user", login=("sam", " sam pw")).json()["role"] == "monitor"
    console.open("definition", kind="user", name="sam")
    save(console, password="changed")
    client = Client(api.node.address("stomp"), username="sam", passcode="changed")
    client.send("/queue/shop.a", "allowed")
    client.close()
    console.open("definition", kind="policy")
    save(console, toml='queue = "shop.*"\nredeliveries_max = 9\nprefetch = 4', position="1")
    console.open("queue", name="shop.a")
    expect(console.row("redeliveries_max")).to_contain_text("policy 2 (queue >)")
    console.follow("Show defaults")
    expect(console.page.locator("[data-key=prefetch]")).to_contain_text("policy 1 (queue shop.*)")
    expect(console.page.locator("[data-key=prioritized]")).to_contain_text("default")
    console.follow("Check access")
    for user, verdict, result in [("sam", "Allowed", "Grants"), ("olga", "Denied", "Not a member")]:
        console.page.locator("[name=user]").fill(user)
        console.follow("Check")
        expect(console.page.locator("#verdict")).to_contain_text(verdict)
        expect(console.row("queue shop.>")).to_contain_text(result)


@pytest.mark.long
def test_a_quota_is_added_changed_and_deleted(api, console):
    def poll():
        return api.node.get("/api/message/orders.a?type=queue&readTimeout=0", login=("olga", "olga-pw")).status

    api("DELETE", ENTRY, "permission", "queue:orders.>")
    console.follow("Quotas 0")
    console.follow("Add quota")
    assert "a rate of 0" in save(console, toml='user = "olga"\nmessages_per_second = 0')
    assert "add quota user:olga" in save(console, toml='user = "olga"\nconnections_max = 5\nbytes_per_second = "1MiB"')
    assert poll() == 204
    console.follow("Edit", console.row("user:olga"))
    assert "Nothing changed" in save(console)
    console.follow("Add quota")
    assert "exists" in save(console, toml='user = "olga"\nconnections_max = 1')
    console.open("definition", kind="quota", name="user:olga")
    save(console, toml='group = "operators"\nconnections_max = 0')
    assert poll() == 429
    assert "remove quota group:operators" in console.act("Delete", console.row("group:operators"))
    assert poll() == 204


@pytest.mark.long
def test_a_concurrent_change_is_shown_before_it_is_overwritten(api, console):
    console.follow("Edit", console.row("olga"))
    api("PUT", ENTRY, "user", "olga", body={"settings": {"name": "olga", "groups": ["theirs"]}})
    assert "changed while you were editing" in save(console, groups="mine", password="typed-pw")
    expect(console.page.locator("#current")).to_contain_text("theirs")
    assert "typed-pw" not in console.page.content()
    assert settings(api, "user", "olga")["groups"] == ["theirs"]
    assert "Stored version 3" in save(console, password="typed-pw")
    console.control("Delete", console.row("mine")).click()
    expect(console.page.locator("dialog")).to_contain_text("user olga")
    api("POST", LIST, "user", body={"settings": {"name": "other"}})
    console.page.locator("#prompt button").click()
    expect(console.page.locator("dialog [role=alert]")).to_contain_text("changed meanwhile")
    assert "remove user olga" in console.confirm()
    console.follow("History")
    assert "Stored version 6" in console.act("Restore", console.page.locator("[data-key='2']"))
    assert settings(api, "user", "olga")["groups"] == ["theirs"]


@pytest.mark.long
def test_lists_are_searched_and_paged(api, console):
    tables = "".join(f'[[permission]]\nqueue = "q.{number:03}"\nread = "g{number % 2}"\n' for number in range(120))
    api("POST", "/definitions", body={"toml": tables + "#" * (3 << 20)})
    page = api("GET", LIST, "permission", query="search=G1&offset=58&limit=5")
    assert (page["total"], [one["name"] for one in page["entries"]]) == (60, ["queue:q.117", "queue:q.119"])
    console.open("definitions", kind="permission")
    console.page.get_by_role("searchbox").fill("g1")
    expect(console.page.locator(".pager")).to_contain_text("50 of 60")
    console.follow("Next")
    expect(console.page.locator("tbody tr")).to_have_count(10)


@pytest.mark.long
def test_names_stay_text_and_pages_fit_a_phone(api, console):
    text = f"</textarea></pre>{MARKUP}"
    entries = {
        "user": {"name": text, "groups": [text]},
        "permission": {"queue": text, "read": [text]},
        "policy": {"queue": text, "dead_letter_queue": text},
    }
    pages = [("definitions-history", {"version": 4}), ("queue", {"name": text})]
    pages += [("explain", {"user": text, "groups": text, "action": "read", "destination": text})]
    for kind, entry in entries.items():
        named = {"kind": kind, "name": api("POST", LIST, kind, body={"settings": entry})["changes"][0]["name"]}
        pages += [("definitions", {"kind": kind}), ("definitions-change", {**named, "do": "delete"})]
        console.open("definition", **named)
        assert "Nothing changed" in save(console)
    api("PUT", "/queues/{name}", text)
    console.page.set_viewport_size({"width": 390, "height": 800})
    for page, query in pages:
        console.open(page, **query)
        expect(console.page.locator("#content")).to_contain_text("<script>alert(2)</script>")
        expect(console.page.locator("#content :is(img, script, .error)")).to_have_count(0)
        assert console.page.evaluate("document.documentElement.scrollWidth") <= 390, page
