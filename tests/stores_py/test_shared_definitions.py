"""Definitions on a shared directory and in a database, whose standbys cannot read the store."""

import pytest

from support.brokers.nodes import until
from support.clients.defining import ROLES, admitted, define, definitions, first_definitions, operators, users


@pytest.mark.mariadb
def test_a_standby_follows_the_master_and_a_removed_user_stays_removed(groups, store, tmp_path):
    first_definitions(tmp_path, ROLES + users("stays", "leaves"))
    keys = {"definitions_file": str(tmp_path / "first.toml"), "security_token": "a-token-for-tests"}
    group = groups.start(store, login_failures_max=0, **keys)
    one, two = group.brokers
    until("the standby has the users", lambda: operators(two, "leaves"))
    define(two, ROLES + users("stays", "leaves", "later"))
    until("the standby has the change", lambda: operators(two, "later"))

    two.stop()
    define(one, ROLES + users("stays"))
    one.stop()
    two.start()
    assert admitted(group.master(), "stays", "leaves", "later") == ["stays"]
    definitions(two, "restore", 2)
    assert admitted(two, "later") == ["later"]


def test_a_standby_without_a_choice_of_login_stops_unless_the_store_has_users(groups, store):
    # Other machines can reach a port that accepts the PROXY protocol.
    one, two = groups.create(store, proxy_protocol="127.0.0.2").brokers
    one.configure(client_login=False).start()
    assert "client_login is not set" in two.refusal(2 if store.mode == "shared" else 1)
    define(one, users("shop"))
    until("its configuration is accepted", lambda: two.command("serve", "--check-config").returncode == 0)
    two.start()
    one.stop()
    until("it takes over", lambda: two.passes("master"))
    assert admitted(two, "shop", "stranger") == ["shop"]
