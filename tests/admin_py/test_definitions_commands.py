"""`replicamq definitions`, and `replicamq user` with stored definitions."""

import json
import stat

import pytest

from support.brokers.nodes import Standalone, replicamq
from support.clients.logins import add_user, connect, log_in

KEYS = 'security_token = "the-token-of-this-broker"\npopulate_jmsx_user_id = true\n'
SHOP = '[[user]]\nname = "shop"\npassword = "hunter2"\ngroups = ["orders"]\n'
POLICY = '[[policy]]\nqueue = "orders.>"\nredeliveries_max = 3\n'


@pytest.fixture
def broker(tmp_path):
    with Standalone(tmp_path / "broker", KEYS) as broker:
        yield broker


def run(broker, line, stdin="", status=0):
    done = broker.command(*line.split(), stdin=stdin)
    assert done.returncode == status, done.stdout + done.stderr
    assert "hunter2" not in done.stdout + done.stderr
    return json.loads(done.stdout) if "--json" in line else done.stdout + done.stderr


def users(broker, options=""):
    return {user["name"]: user["groups"] for user in run(broker, f"user list --json {options}")}


def test_a_configuration_tool_converges_on_a_file(broker):
    assert "add user shop" in run(broker, "definitions diff -", SHOP + POLICY, status=3)
    assert run(broker, "definitions apply - --dry-run --json", SHOP + POLICY)["changed"]
    assert "no definitions" in run(broker, "definitions history")
    assert "Stored version 1" in run(broker, "definitions apply - --expected-version 0", SHOP + POLICY)
    again = run(broker, "definitions apply - --prune --json", SHOP + POLICY)
    assert (again["changed"], again["version"], again["changes"]) == (False, 1, [])

    exported = run(broker, "definitions export")
    assert "argon2" not in exported
    run(broker, "definitions diff - --prune", exported)
    run(broker, "definitions diff -", SHOP)
    [change] = run(broker, "definitions diff - --prune --json", SHOP, status=3)["changes"]
    assert (change["action"], change["kind"]) == ("remove", "policy")
    run(broker, "definitions apply - --prune --expected-version 1", SHOP)
    run(broker, "definitions apply - --expected-version 1", POLICY, status=4)

    assert run(broker, "definitions export --version 1 --json")["toml"] == exported
    run(broker, "definitions restore 1 --dry-run")
    run(broker, "definitions restore 1")
    run(broker, "definitions restore 9", status=1)
    assert run(broker, "definitions export") == exported
    assert [one["version"] for one in run(broker, "definitions history --json")["history"]] == [3, 2, 1]


def test_bad_files_change_nothing(broker, tmp_path):
    file = tmp_path / "wanted.toml"
    assert "cannot read" in run(broker, f"definitions diff {file}", status=1)
    for text, reason in [("\n", "is empty"), ("#" * (9 << 20), "larger than"), (SHOP + "grops = 1", "wanted.toml:5")]:
        file.write_text(text)
        assert reason in run(broker, f"definitions apply {file} --prune", status=1)
    file.write_text(SHOP, encoding="utf-16")
    assert run(broker, f"definitions apply {file} --json")["version"] == 1


def test_user_commands_follow_the_users_from_the_files_into_the_store(tmp_path):
    file = tmp_path / "users"
    add_user(file, "old", "one")
    broker = Standalone(tmp_path, f'{KEYS}users_file = "{file}"\n{SHOP}')
    assert users(broker) == {"old": [], "shop": ["orders"]}
    with broker:
        saved = run(broker, "user add ann --groups a,b", "two")
        assert "replicamq reload" in saved and "other nodes" not in saved
        run(broker, "definitions adopt")
        before = file.read_text()
        assert "--replace" in run(broker, "user add ann", "three", status=1)
        run(broker, "user add ann --replace", "three")
        run(broker, "user add otto --console --groups support", "four")
        with connect(broker, "old", "one") as client:
            run(broker, "user remove old")
            client.until(lambda: client.inbox.gone, "disconnection")
        assert "has no user old" in run(broker, "user remove old", status=1)
        assert users(broker) == {"ann": ["a", "b"], "shop": ["orders"]}
        assert users(broker, "--console") == {"otto": ["support"]}
        assert log_in(broker, "ann", "three") == "ann" != log_in(broker, "ann", "two")
        assert file.read_text() == before
    assert "no effect if the broker has stored definitions" in run(broker, "user remove ann")


@pytest.mark.long
def test_user_list_reads_every_page(broker):
    names = {f"u{number}" for number in range(1_001)}
    run(broker, "definitions apply -", SHOP + "".join(f'[[user]]\nname = "{name}"\ngroups = "a"\n' for name in names))
    node = "{}:{}".format(*broker.address("admin"))
    listed = replicamq("user", "--node", node, "list", "--json", "--security-token", broker.login[1])
    assert {user["name"] for user in json.loads(listed.stdout)} == names | {"shop"}


@pytest.mark.long
def test_definitions_move_from_a_backup_to_another_store(broker, tmp_path):
    file = tmp_path / "definitions.toml"
    export = ("definitions", "export", "--with-hashes", "--output", file, "--from-backup")
    run(broker, f"backup {tmp_path}/before")
    assert "has no definitions" in replicamq(*export, tmp_path / "before").stderr
    run(broker, "definitions apply -", SHOP + POLICY)
    run(broker, f"backup {tmp_path}/after")
    done = replicamq(*export, tmp_path / "after")
    assert done.returncode == 0, done.stderr
    assert stat.S_IMODE(file.stat().st_mode) == 0o600
    assert file.read_text() == run(broker, "definitions export --with-hashes")
    with Standalone(tmp_path / "new", f'{KEYS}store = "memory"\ndefinitions_file = "{file}"') as new:
        assert log_in(new, "shop", "hunter2") == "shop" != log_in(new, "shop", "wrong")
        run(new, f"definitions diff {file} --prune")
