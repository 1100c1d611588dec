"""The definitions file, merging, versions, and the checks that refuse a change."""

import re
import tomllib
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from urllib.parse import quote

import pytest

from support.brokers.nodes import Standalone, replicamq, until
from support.clients import grpc
from support.clients.logins import connect, is_member, rules

API = "/api/v1/definitions"
TOKEN = 'security_token = "a-token-for-tests"\n'
ROOT = ("root", "hunter2")
PAGE = Path(__file__).parents[2] / "docs" / "definitions.md"


def user(name, groups="", password="hunter2", table="user"):
    return f'[[{table}]]\nname = "{name}"\ngroups = "{groups}"\n' + (f'password = "{password}"\n' if password else "")


def policies(names, prefetch=1):
    return "".join(f'[[policy]]\nqueue = "{name}"\nprefetch = {prefetch}\n' for name in names)


def call(node, method, path="", status=200, login=True, **body):
    response = node.request(method, API + path, body or None, login=login)
    assert response.status == status, response.text[:2000]
    return response.json() if status == 200 else response.text


def apply(node, toml, **options):
    return call(node, "POST", toml=toml, **options)


def changes(update):
    return [f"{it['action']} {it['name']}" for it in update["changes"]]


def names(node, kind):
    return [it["name"].removeprefix("queue:") for it in call(node, "GET", f"/{kind}")["entries"]]


@pytest.fixture(scope="module")
def shared(tmp_path_factory):
    with Standalone(tmp_path_factory.mktemp("definitions"), TOKEN) as started:
        yield started


@pytest.fixture
def node(shared):
    apply(shared, "require_login = true", prune=True)
    return shared


@pytest.mark.long
@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_the_manuals_example_works_as_windows_saves_it(node, tmp_path, encoding):
    example = re.search(r"```toml\n(.*?)```", PAGE.read_text(), re.DOTALL)[1]
    (tmp_path / "file").write_text(example, encoding, newline="\r\n")
    done = node.command("definitions", "apply", tmp_path / "file")
    assert done.returncode == 0, done.stderr
    again = apply(node, example, login=("alice", "change-me"))
    assert (again["changed"], again["warnings"]) == (False, [])
    with connect(node, "shop", "change-me-too") as client:
        client.send("/queue/orders.new", "x")


def test_only_a_requested_export_shows_hashes(node):
    shown = [apply(node, user("shop", "a", "hunter1")), apply(node, user("shop", "b") + rules("b"))]
    assert shown[1]["changes"][0]["details"] == ['groups: ["a"] -> ["b"]', "password changed"]
    public, full = call(node, "GET"), call(node, "GET", "?with_hashes=true")
    assert tomllib.loads(full["toml"])["user"][0]["password_hash"].startswith("$argon2id$")
    for export in public, full:
        assert apply(node, export["toml"], prune=True)["version"] == shown[1]["version"]
    assert is_member(node, "b", "shop", "hunter2")
    assert call(node, "GET", "/user?search=argon2")["total"] == 0
    until("the export is audited", lambda: 'action="export password hashes"' in node.log())
    assert f"version {public['version']}: change user shop (groups: " in node.log()
    assert not re.search("hunter|argon2", str([shown, public, call(node, "GET", "/user"), node.log()]))


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("[[user]]\nname = 'a'\npassword = hunter2", "my.toml:3: "),
        ("[[user]]\nname = 'a'\npassword = 271828182", "my.toml:3: password must be text"),
        ("[[user]]\nname = 'a'\npassword = “hunter2”", "typographic quote"),
        ("[[user]]\nname = 'a'\npasword = 'hunter2'", "did you mean `password`"),
        ("[[user]]\nname = 'a'\npassword_hash = 'hunter2'", "no valid password_hash"),
        ("[[user]]\nname = 'a'\npassword_hash = '$argon2id$v=19$m=8,t=1,p=1$hunter22'", "no valid password_hash"),
        ("user = [{ password_hash = 'hunter2' }]", "my.toml:1: this [[user]] has no valid name"),
        ("shop:$argon2id$v=19$hunter2", "my.toml:1: "),
        (user("a") + user("a"), "my.toml:5: this [[user]] repeats"),
        (user("a") + "require_login = true", "my.toml:5: `require_login` is a top-level setting"),
        ("[[users]]", "did you mean `user`"),
        ("[user]", "with two brackets"),
        ("\nidentity_sources = ['kerberos']", "my.toml:2: "),
        ("users_file = 'users'", "each node's configuration"),
        (policies("a") + "[[permission]]\nqueue = 'a'", "my.toml:4: this [[permission]] grants nothing"),
        (policies("a") + "redelivery_delay = 5", "my.toml:4: "),
        ("<beans/>", "TOML is expected"),
    ],
)
def test_an_invalid_file_is_refused_without_quoting_secrets(node, text, expected):
    before = call(node, "GET")
    error = apply(node, text, file_name="my.toml", status=400)
    assert expected in error
    assert not re.search("hunter|271828182", error + node.log())
    assert call(node, "GET") == before


def test_merging_and_pruning_keep_the_order_of_policies(node):
    apply(node, policies("abcd"))
    assert changes(apply(node, policies("xby", 2))) == ["add queue:x", "change queue:b", "add queue:y"]
    assert names(node, "policy") == list("axbcdy")
    apply(node, policies("daa"))
    assert names(node, "policy") == [*"dxbcay", "a (2)"]
    apply(node, "require_login = true\n" + policies("abcd"), prune=True)
    planned = apply(node, "require_login = true\n" + policies("dab"), prune=True, dry_run=True)
    assert changes(planned) == ["move queue:d", "remove queue:c"]
    assert names(node, "policy") == list("abcd")
    call(node, "PUT", "/policy/queue:a", settings={"queue": "a", "prefetch": 1}, position=3)
    call(node, "PUT", "/policy/queue:c", settings={"queue": "z", "prefetch": 1})
    assert names(node, "policy") == list("bzad")


def test_a_file_replaces_every_rule_of_a_target(node):
    second = '[[permission]]\nqueue = "only.a"\nwrite = "b"\nadmin = "b"\n'
    apply(node, user("shop", "b") + rules("a") + second)
    assert is_member(node, "a", "shop", "hunter2")
    assert call(node, "GET", quote("/permission/queue:only.a (2)"))["settings"]["write"] == ["b"]
    assert changes(apply(node, rules("a"))) == ["remove queue:only.a (2)"]
    assert not is_member(node, "a", "shop", "hunter2")


def test_concurrent_edits_conflict_or_are_all_kept(node):
    def add(name, version=None):
        return node.request("POST", API, {"toml": policies(name), "expected_version": version}).status

    with ThreadPoolExecutor(6) as pool:
        assert sorted(pool.map(add, "abcdef", [call(node, "GET")["version"]] * 6)) == [200] + [409] * 5
        assert list(pool.map(add, "uvwxyz")) == [200] * 6
    assert len(names(node, "policy")) == 7


def test_grpc_edits_tables_and_reports_a_conflict_as_aborted(start_broker):
    node = start_broker()
    apply(node, policies("a"), expected_version=0)
    kind = grpc.field(1, b"policy")
    with grpc.connect(node) as send:
        send("EditDefinition", kind + grpc.field(3, policies("b").encode()))
        send("EditDefinition", kind + grpc.field(2, b"queue:b") + grpc.field(6, 1))
        for request, error in [
            (grpc.field(3, policies("c").encode()) + grpc.field(8, 0), "ABORTED"),
            (grpc.field(3, policies("cd").encode()), "exactly one policy"),
            (grpc.field(3, user("a").encode()), "exactly one policy"),
            (grpc.field(2, b"queue:c") + grpc.field(5, 1), "NOT_FOUND"),
        ]:
            with pytest.raises(grpc.RefusedError, match=error):
                send("EditDefinition", kind + request)
    assert names(node, "policy") == ["b", "a"]


def test_restoring_brings_back_a_user_with_its_password(node):
    version = apply(node, user("shop", "a") + rules("a"))["version"]
    assert "already exists" in call(node, "POST", "/user", 409, settings={"name": "shop"})
    call(node, "DELETE", "/user/shop")
    assert "shop" in call(node, "GET", f"?version={version}")["toml"]
    assert call(node, "POST", "/restore", version=version)["version"] == version + 2
    assert is_member(node, "a", "shop", "hunter2")
    summaries = [it["summary"] for it in call(node, "GET")["history"][:2]]
    assert summaries == [f"restore version {version}: add user shop", "remove user shop"]
    call(node, "POST", "/restore", 404, version=version + 3)


def test_an_operator_may_only_list_policies(node):
    apply(node, 'operator_groups = "ops"\n' + user("root", "ops") + policies("a"))
    assert call(node, "GET", "/policy", login=ROOT)["total"] == 1
    for path in "", "?with_hashes=true", "/user", "/permission", "/settings":
        call(node, "GET", path, 403, ROOT)
    for path in "", "/adopt", "/restore":
        call(node, "POST", path, 403, ROOT, dry_run=True)
    call(node, "DELETE", "/policy/queue:a", 403, ROOT)


@pytest.mark.parametrize("keys", ["", TOKEN + "admin_token_login = false\n"])
def test_the_last_administrator_cannot_be_locked_out(start_broker, keys):
    node = start_broker(keys + 'admin_groups = "ops"\n' + user("root", "ops"))
    call(node, "POST", "/adopt", login=ROOT, dry_run=False)
    for text in [
        user("root", "other"),
        user("root", "other") + user("heir", "ops", password=None),
        user("root", table="console_user"),
        'admin_groups = "opps"',
        "admin_groups = []",
        "user_roles = false",
        'identity_sources = "ldap"\n' + user("root"),
    ]:
        assert "lock out every administrator" in apply(node, text, login=ROOT, status=409)
    assert "lock out" in call(node, "DELETE", "/user/root?dry_run=true", 409, ROOT)
    apply(node, user("heir", "ops") + user("root"), login=ROOT)
    assert call(node, "GET", login=("heir", "hunter2"))["version"] == 2


def test_logins_are_not_turned_off_by_accident(node):
    apply(node, user("shop") + rules(), prune=True)
    assert "require_login" in call(node, "DELETE", "/user/shop", 409)
    assert "is empty" in apply(node, "# nothing", prune=True, status=409)
    assert "every destination" in str(apply(node, "require_login = false", prune=True)["warnings"])
    with connect(node) as client:
        client.send("/queue/anything", "x")


def test_files_are_read_only_until_they_are_adopted(start_broker):
    node = start_broker(TOKEN + user("shop", "a") + policies("ba") + rules("a"))
    files = call(node, "GET")
    assert (files["version"], files["source"]) == (0, "files")
    assert "$argon2id$" in call(node, "GET", "?with_hashes=true")["toml"]
    assert "adopt" in call(node, "DELETE", "/user/shop", 409)
    assert "adopt" in apply(node, user("other"), status=409)
    assert changes(apply(node, files["toml"], dry_run=True)) == []
    assert "add shop" in changes(call(node, "POST", "/adopt", dry_run=False))
    assert call(node, "GET")["toml"] == files["toml"]
    assert is_member(node, "a", "shop", "hunter2")
    assert "already has definitions" in call(node, "POST", "/adopt", 409, dry_run=False)
    assert not call(node, "POST", "/adopt", expected_version=1)["changed"]


@pytest.mark.long
def test_ten_thousand_users_and_a_thousand_rules(start_broker):
    node = start_broker(TOKEN)
    hashed = replicamq("hash-password", "a", stdin="hunter2").stdout.strip().removeprefix("a:")
    users = "".join(user(f"u{n:04}", f"g{n % 1000}", None) + f'password_hash = "{hashed}"\n' for n in range(10_000))
    assert len(apply(node, users + rules(*(f"g{n}" for n in range(998))))["changes"]) == 11_000
    assert is_member(node, "g997", "u9997", "hunter2")
    call(node, "PUT", "/user/u9997", settings={"name": "u9997"})
    assert not is_member(node, "g997", "u9997", "hunter2")
    page = call(node, "GET", "/user?search=U99&offset=98")
    assert (page["total"], [it["name"] for it in page["entries"]]) == (100, ["u9998", "u9999"])
    assert len(call(node, "GET", "?with_hashes=true")["toml"]) < 2 << 20
    assert "larger than 8 MiB" in apply(node, "#" * (9 << 20), status=400)
