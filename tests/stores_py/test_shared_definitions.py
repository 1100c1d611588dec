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
