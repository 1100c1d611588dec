"""How a standalone broker stores and enforces definitions."""

import hashlib
import re
import shutil
import tarfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from support.brokers.nodes import Standalone, until
from support.clients import grpc
from support.clients.defining import (
    PASSWORD,
    ROLES,
    admitted,
    define,
    definitions,
    first_definitions,
    operators,
    users,
)
from support.clients.logins import connect, is_member, log_in, may_send, rules
from support.clients.xmpp import Raw, XmppBroker
from support.services.issuers import Issuer

SECRET = "a-token-for-tests"
TOKEN = f'security_token = "{SECRET}"\n'
MANUAL = Path(__file__).parents[2] / "docs/definitions.md"


def prepend(node, text):
    node.configuration.write_text(text + node.configuration.read_text())


def startup_queue(name):
    return f'[[policy]]\nqueue = "{name}"\ncreate_at_startup = true\n'


def test_turning_logins_on_closes_the_connections_without_one(tmp_path):
    with XmppBroker(tmp_path, TOKEN) as node, Raw(node.xmpp) as chat, connect(node) as client:
        chat.log_in("anyone")
        define(node, startup_queue("orders"))
        client.send("/queue/orders", "a change without users closes nothing")
        define(node, users("shop"))
        until("the STOMP client is disconnected", lambda: client.inbox.gone)
        assert chat.end() == "not-authorized"
        assert "check the definitions of this broker" in log_in(node, "anyone", PASSWORD)
        with connect(node, "shop", PASSWORD) as shop:
            shop.subscribe("/queue/claims")
            shop.send("/queue/claims", "x", JMSXUserID="another")
            assert "JMSXUserID" not in shop.take(1)[0].headers
        define(node, "require_login = false")
        assert admitted(node, "anyone") == ["anyone"]


def test_a_change_reaches_open_connections_and_rest_consumers(start_broker):
    node = start_broker(TOKEN)
    define(node, users("moves", "leaves", group="old") + rules("old", "new"))

    def consumers():
        return node.get("/api/v1/queues/open.rest").json().get("status", {}).get("consumers")

    with (
        connect(node, "moves", PASSWORD) as moves,
        connect(node, "leaves", PASSWORD) as leaves,
        ThreadPoolExecutor() as pool,
    ):
        poll = pool.submit(node.get, "/api/message/open.rest?type=queue&readTimeout=20000", login=("leaves", PASSWORD))
        until("the REST client has subscribed", consumers)
        define(node, users("moves", group="new") + rules("old", "new"))
        until("the removed user is disconnected", lambda: leaves.inbox.gone)
        moves.send("/queue/open.rest", "x")
        assert may_send(moves, "new")
        assert not may_send(moves, "old")
        assert poll.result().status == 204


def test_a_change_warns_of_rights_that_it_moves_indirectly(start_broker):
    node = start_broker(TOKEN)
    define(node, ROLES + users("ann") + '[[certificate_user]]\nname = "ann"')
    done = node.command("definitions", "diff", "-", "--prune", stdin='admin_groups = "sso"\n' + users("ann"))
    assert 'the user "ann" loses the admin role' in done.stderr
    assert "no [[certificate_user]] is left" in done.stderr


def test_the_nodes_own_files_are_ignored_from_the_start_with_a_warning(start_broker):
    node = start_broker(TOKEN + "admin_login = true")
    define(node, ROLES + users("stored") + rules("ops"))
    node.stop()
    clean = node.configuration.read_text()
    node.configuration.write_text(clean + users("local") + rules("*") + startup_queue("local"))
    (node.folder / "data/definitions-copy.toml").unlink(missing_ok=True)
    node.start()
    assert admitted(node, "stored", "local") == operators(node, "stored", "local") == ["stored"]
    assert not is_member(node, "other", "stored", PASSWORD)
    assert node.get("/api/v1/queues/local").status == 404
    warning = "are ignored: policy, permission, user"
    assert warning in node.log() and warning in node.command("reload").stdout
    node.configuration.write_text(clean)
    assert node.command("reload").stdout == "alone: no changes to apply\n"
    assert admitted(node, "stored", "local") == ["stored"]


def test_adopted_files_admit_the_same_users(start_broker, tmp_path):
    digest = hashlib.md5(PASSWORD.encode()).hexdigest()
    files = {
        "users_properties": f"shop={PASSWORD}\nempty=\n",
        "groups_properties": "ops=shop\n",
        "admin_realm": f"plain: {PASSWORD}, ops\nhashed: MD5:{digest}, ops\n",
    }
    for key, text in files.items():
        (tmp_path / key).write_text(text)
    node = start_broker(TOKEN + ROLES + "".join(f'{key} = "{tmp_path / key}"\n' for key in files) + rules("ops"))
    assert "check the users_properties of this broker" in log_in(node, "shop", "wrong")
    assert node.command("reload").stdout.startswith("alone: no changes to apply\n")
    definitions(node, "adopt")
    names = "shop", "empty", "plain", "hashed"
    assert (admitted(node, *names), operators(node, *names)) == (["shop"], ["plain", "hashed"])
    assert is_member(node, "ops", "shop", PASSWORD)


def test_the_memory_store_begins_with_the_first_definitions_at_every_start(start_broker, tmp_path):
    first = first_definitions(tmp_path, f'[[user]]\nname = "first"\npassword = "{PASSWORD}"\n')
    node = start_broker(f'store = "memory"\n{TOKEN}{first}{users("local")}')
    assert admitted(node, "first", "local") == ["first"]
    define(node, users("second"))
    assert admitted(node, "first", "second") == ["second"]
    node.stop()
    assert admitted(node.start(), "first", "second") == ["first"]


def lose_store(node):
    """Stops the node, and leaves only a copy of definitions with the user `last` in its data directory."""
    define(node, users("last"))
    copy = node.folder / "data/definitions-copy.toml"
    text = until("the copy is written", lambda: copy.exists() and '"last"' in copy.read_text() and copy.read_text())
    node.stop()
    shutil.rmtree(copy.parent)
    copy.parent.mkdir()
    copy.write_text(text)
    return copy


@pytest.mark.parametrize(("file", "user"), [(None, "last"), ("[[console_user]]", "last"), ("[[user]]", "first")])
def test_an_empty_store_does_not_open_a_node_that_has_a_last_copy(start_broker, tmp_path, file, user):
    first = first_definitions(tmp_path, users("first").replace("[[user]]", file)) if file else ""
    node = start_broker(TOKEN + first)
    lose_store(node)
    assert admitted(node.start(), "first", "last", "anyone") == [user]
    assert "the first definitions" in definitions(node, "history")
    assert "the store has no definitions" in node.log()


def test_an_empty_store_with_a_corrupt_copy_is_not_served(start_broker):
    node = start_broker(TOKEN)
    lose_store(node).write_text("")
    done = node.command("serve")
    assert done.returncode > 0 and "delete the last copy" in done.stderr and "listening for STOMP" not in done.stderr


def test_first_definitions_for_the_console_alone_do_not_open_a_secured_broker(start_broker, tmp_path):
    first = first_definitions(tmp_path, ROLES + users("root").replace("[[user]]", "[[console_user]]"))
    node = start_broker(f'{first}admin_groups = "shops"\n{users("shop", group="shops")}')
    assert admitted(node, "shop", "root") == ["shop"]
    assert operators(node, "shop", "root") == ["shop", "root"]


@pytest.mark.parametrize("text", [None, "[[user]]\nnam = 'a'", "[[user]]\nname = 'a'\npassword_hash = 'b'"])
def test_a_broker_does_not_serve_without_its_first_definitions(tmp_path, text):
    node = Standalone(tmp_path, first_definitions(tmp_path, text or ""))
    if text is None:
        (tmp_path / "first.toml").unlink()
    done = node.command("serve")
    assert done.returncode > 0 and "first.toml" in done.stderr and "listening for STOMP" not in done.stderr


def test_a_backup_has_the_definitions_and_their_last_versions(start_broker, tmp_path):
    node = start_broker(TOKEN)
    for version in range(1, 23):
        define(node, users(f"user{version}"))
    assert node.command("backup", tmp_path / "backup").returncode == 0
    restored = Standalone(tmp_path / "restored", TOKEN)
    assert restored.command("restore", tmp_path / "backup").returncode == 0
    with restored:
        assert admitted(restored, "user3", "user22") == ["user22"]
        assert "not in the history" in restored.command("definitions", "restore", 2).stderr
        definitions(restored, "restore", 3)
        assert admitted(restored, "user3", "user22") == ["user3"]


def test_the_definitions_of_keyspace_7_are_read(tmp_path):
    """In this data directory, version 1 has the users u0 to u9999 in several chunks, and version 2 only `shop`."""
    with tarfile.open(Path(__file__).with_name("definitions-v7.tar.gz")) as archive:
        archive.extractall(tmp_path / "data", filter="data")
    with Standalone(tmp_path, TOKEN) as node:
        assert admitted(node, "shop", "u9999") == ["shop"]
        definitions(node, "restore", 1)
    with node:
        assert admitted(node, "shop", "u0", "u9999") == ["u0", "u9999"]


def test_the_manual_leads_back_in_and_the_token_need_not_be_a_password(start_broker, tmp_path):
    node = start_broker(first_definitions(tmp_path, ROLES + users("admin")) + "admin_token_login = false")
    assert node.command("definitions", "export").returncode == 1
    node.stop()
    prepend(node, TOKEN)
    node.start()
    assert (node.get("/metrics", login=("admin", SECRET)).status, operators(node, "admin")) == (401, ["admin"])
    assert node.get("/metrics", login=False, headers={"Authorization": f"Bearer {SECRET}"}).status == 200
    rescue = re.search(r"(?s)## Regaining access.*?```toml(.*?)```", MANUAL.read_text())[1]
    definitions(node, "apply", "-", stdin=rescue)
    assert node.get("/api/v1/definitions", login=("rescue", "change-me")).status == 200


def test_the_master_determines_the_role_of_a_forwarded_user_again(start_broker):
    """The test stands in for a replica with an outdated copy, in which each of these users is an admin."""
    node = start_broker(TOKEN)
    define(node, f'monitor_groups = ["watch"]\n{ROLES}{users("stays")}{users("demoted", group="watch")}')

    def forward(user, login=b"account", group=b"ops"):
        fields = {1: user, 2: b"admin", 3: b"127.0.0.1:1", 4: b"replica", 6: login, 7: group}
        caller = b"".join(grpc.field(*pair) for pair in fields.items())
        with grpc.connect(node, metadata=[("replicamq-token", SECRET), ("replicamq-caller-bin", caller)]) as call:
            return call("GetDefinitions", b"")

    assert b"demoted" in forward(b"stays")
    for arguments, reason in [
        ([b"demoted"], "role monitor"),
        ([b"removed"], "no role"),
        ([b"ldap", b"external"], "no role"),
        ([b"corp:ann", b"token"], "no role"),
    ]:
        with pytest.raises(grpc.RefusedError, match=reason):
            forward(*arguments)

    with Issuer() as issuer:
        node.configuration.write_text(node.configuration.read_text() + issuer.table())
        node.reload()
        definitions(node, "apply", "-", stdin='identity_sources = "token"\n[[user]]\nname = "corp:bo"\ngroups = "ops"')
        assert forward(b"corp:ann", b"token") == forward(b"corp:bo", b"token", b"none")
        for arguments in [(b"corp:ann", b"token", b"none"), (b"ldap", b"external")]:
            with pytest.raises(grpc.RefusedError, match="no role"):
                forward(*arguments)
