"""One command shuts a user of any source out of all nodes."""

import pytest

from support.brokers.nodes import Cluster, until
from support.clients.defining import PASSWORD, ROLES, define, users
from support.clients.logins import connect
from support.services.issuers import Issuer

CONSOLE_USER = users("otto").replace("[[user]]", "[[console_user]]")


@pytest.fixture(scope="module")
def issuer():
    with Issuer() as running:
        yield running


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, issuer):
    with Cluster(tmp_path_factory.mktemp("cluster"), issuer.table(groups="ops")) as running:
        running.complete()
        define(running.master_node(), ROLES + 'identity_sources = ["token"]\n' + users("bob") + CONSOLE_USER)
        yield running


@pytest.mark.parametrize("user", ["corp:ann", "bob", "otto"])
def test_sessions_and_logins_end_on_every_node(cluster, issuer, user):
    master, login = cluster.master_node(), ("x", issuer.token()) if ":" in user else (user, PASSWORD)
    response = master.request("POST", "/admin/login", "user={}&password={}".format(*login), login=False)
    ways = [{"login": login}, {"login": False, "headers": {"Cookie": response.headers["Set-Cookie"].split(";")[0]}}]

    def statuses():
        return {node.get("/api/v1/queues", **way).status for node in cluster.nodes.values() for way in ways}

    until("every node admits the user", lambda: statuses() == {200})
    assert "Disabled" in cluster.replica_node().command("user", "disable", user).stdout
    until("every node refuses the user", lambda: statuses() == {401})
    assert "Enabled" in master.command("user", "enable", user).stdout
    until("the user is back", lambda: statuses() == {200})


@pytest.mark.parametrize("user", ["corp:eve", "bob"])
def test_connections_end(cluster, issuer, user):
    master, password = cluster.master_node(), issuer.token(sub="eve") if ":" in user else PASSWORD
    with connect(master, user, password) as client:
        master.command("user", "disable", user).check_returncode()
        until("the connection is closed", lambda: not client.connection.is_connected())
    with pytest.raises(AssertionError, match=r"wrong|not valid"), connect(master, user, password):
        pass
    assert "denied a login: the user is disabled" in master.log()
    master.command("user", "enable", user).check_returncode()


def test_the_last_administrator_cannot_be_disabled(start_broker):
    node = start_broker()
    define(node, ROLES + users("bob"))
    assert "lock out" in node.command("user", "disable", "bob", "--user", "bob", "--password", PASSWORD).stderr
