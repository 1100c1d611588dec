"""Logins against a real OpenLDAP server."""

import socket
from contextlib import closing

import pytest

from cluster_handle import free_ports
from support.brokers.nodes import Standalone, replicamq, until
from support.clients.logins import connect, is_member, java_logins, log_in, may_send, rules
from support.matrix import long_except
from support.services.legacy_certificates import REQUIREMENTS, legacy_certificate
from support.services.slapd import BASE, MANAGER, MANAGER_PASSWORD, Slapd, dn, group, person

WRONG = "the password is wrong"
UNAVAILABLE = "cannot use its LDAP server"
ODD = "o(d*d), {1}"
GROUPS = ("orders", "staff", "admins", "extra")


@pytest.fixture(scope="module")
def slapd(tmp_path_factory):
    with closing(Slapd(tmp_path_factory.mktemp("slapd"))) as server:
        server.change(
            f"dn: {BASE}\nobjectClass: domain\ndc: example\n",
            *(
                f"dn: ou={unit},{BASE}\nobjectClass: organizationalUnit\nou: {unit}\n"
                for unit in ("people", "groups", "other")
            ),
            *(person(user, "secret") for user in ("alice", "local", "leaver", "changer", ODD)),
            group("orders", f"{dn('alice')}\nmember: {dn(ODD)}\nmember: cn=staff,ou=groups,{BASE}"),
            group("staff", f"cn=orders,ou=groups,{BASE}"),
            group("admins", dn("alice"), "other"),
        )
        yield server


def keys(slapd, **changed):
    values = {
        "ldap_url": slapd.url,
        "ldap_bind_dn": MANAGER,
        "ldap_bind_password_file": slapd.folder / "password",
        "ldap_user_base": f"ou=people,{BASE}",
        "ldap_group_base": f"ou=groups,{BASE}",
        "ldap_timeout": "30s",
        "users_properties": slapd.folder / "users.properties",
        "groups_properties": slapd.folder / "groups.properties",
        "populate_jmsx_user_id": "true",
        "monitor_groups": "orders",
    }
    return "".join(f'{key} = "{value}"\n' for key, value in (values | changed).items()) + rules(*GROUPS)


@pytest.fixture(scope="module")
def shared(slapd, tmp_path_factory):
    (slapd.folder / "users.properties").write_text("local=own\n")
    (slapd.folder / "groups.properties").write_text("extra=alice\n")
    with Standalone(tmp_path_factory.mktemp("ldap"), keys(slapd)) as node:
        yield node, node.configuration.read_text().split("ldap_url")[0]


@pytest.fixture
def configure(slapd, shared):
    """Reloads the shared broker with changed keys, which also empties its cache."""
    node, fixed = shared

    def reload(**changed):
        node.configuration.write_text(fixed + keys(slapd, **changed))
        node.reload()
        return node

    return reload


@pytest.mark.parametrize(
    ("changed", "groups"),
    [
        ({}, {"orders", "extra"}),
        ({"ldap_nested_group_filter": "member={0}"}, {"orders", "staff", "extra"}),
        ({"ldap_group_filter": "(cn={1})", "ldap_user_group_attribute": "memberof"}, {"orders", "extra"}),
    ],
)
def test_groups_come_from_a_search_or_an_attribute(configure, changed, groups):
    node = configure(**changed)
    assert {one for one in GROUPS if is_member(node, one, "alice", "secret")} == groups


def test_a_password_is_verified_once_for_clients_and_http(configure, slapd):
    node, before = configure(), slapd.binds("alice")
    assert [log_in(node, "alice", "secret") for _ in range(2)] == ["alice"] * 2
    assert node.get("/metrics", login=("alice", "secret")).status == 200
    assert slapd.binds("alice") == before + 1
    assert WRONG in log_in(node, "alice", "wrong")


def test_names_stay_text_and_an_empty_password_is_refused(configure):
    node = configure()
    assert log_in(node, ODD, "secret") == ODD
    assert is_member(node, "orders", ODD, "secret")
    for user, password in [("ali*", "secret"), ("alice)(uid=*", "secret"), ("\\61lice", "secret"), ("alice", "")]:
        assert WRONG in log_in(node, user, password), user


def test_another_spelling_gives_no_other_identity(configure):
    node = configure()
    assert log_in(node, "ALICE", "secret") == "alice"
    assert log_in(node, "local", "own") == "local"
    assert all(WRONG in log_in(node, user, "secret") for user in ("local", "LOCAL"))
    assert WRONG in log_in(configure(ldap_user_filter="(cn={0})"), "Same", "secret")


@pytest.mark.parametrize("start_tls", [False, True])
def test_tls_needs_the_right_authority(configure, slapd, start_tls):
    secure = {"ldap_start_tls": "true"} if start_tls else {"ldap_url": slapd.secure_url}
    assert log_in(configure(**secure, ldap_ca=slapd.folder / "ca.pem"), "alice", "secret") == "alice"
    assert UNAVAILABLE in log_in(configure(**secure, ldap_ca=slapd.folder / "orders.pem"), "alice", "secret")
    assert UNAVAILABLE in log_in(configure(**secure), "alice", "secret")
    secure["ldap_url"] = secure.get("ldap_url", slapd.url).replace("127.0.0.1", "localhost")
    node = configure(**secure, ldap_ca=slapd.folder / "ca.pem")
    assert UNAVAILABLE in log_in(node, "alice", "secret")
    assert "not valid for name" in node.log()


def test_a_replaced_authority_is_used_and_an_unusable_one_is_reported(configure, slapd, tmp_path):
    ca = tmp_path / "trusted.pem"
    ca.write_text((slapd.folder / "orders.pem").read_text())
    node = configure(ldap_url=slapd.secure_url, ldap_ca=ca)
    assert UNAVAILABLE in log_in(node, "alice", "secret")
    ca.write_text("")
    until("the file is reported", lambda: f"a TLS file cannot be loaded: {ca}" in node.log())
    ca.write_text((slapd.folder / "ca.pem").read_text())
    until("the new CA is trusted", lambda: log_in(node, "alice", "secret") == "alice")
    until("the problem has ended", lambda: 'has ended problem="tls_file_unusable"' in node.log())


@pytest.mark.parametrize("form", long_except(REQUIREMENTS, "common-name"))
def test_a_legacy_certificate_works_or_the_log_says_what_it_needs(configure, tmp_path, form):
    legacy = legacy_certificate(tmp_path / "legacy", form)
    with closing(Slapd(tmp_path, certificate="legacy/server")) as server:
        server.change(
            f"dn: {BASE}\nobjectClass: domain\ndc: example\n",
            f"dn: ou=people,{BASE}\nobjectClass: organizationalUnit\nou: people\n",
            person("alice", "secret"),
        )

        def check(host, trusted, error):
            url = server.secure_url.replace("127.0.0.1", host)
            node = configure(ldap_url=url, ldap_ca=legacy / trusted, ldap_group_base=BASE)
            logged = len(node.log())
            outcome = log_in(node, "alice", "secret")
            if error:
                assert UNAVAILABLE in outcome
                until("the cause is logged", lambda: error in node.log()[logged:])
            else:
                assert outcome == "alice"

        check("localhost", "ca.pem", REQUIREMENTS[form])
        check("localhost", "server.pem", None)
        check("127.0.0.1", "server.pem", "must list the host in its subjectAltName")


def test_tls_trusts_the_system_authorities_by_default(slapd, shared, start_broker, monkeypatch):
    monkeypatch.setenv("SSL_CERT_FILE", str(slapd.folder / "ca.pem"))
    assert log_in(start_broker(keys(slapd, ldap_url=slapd.secure_url)), "alice", "secret") == "alice"


def test_an_outage_fails_new_logins_only_and_the_next_server_is_tried(configure, slapd):
    closed = f"ldap://127.0.0.1:{free_ports(1)[0]}"
    with socket.create_server(("127.0.0.1", 0)) as silent, connect(configure(), "alice", "secret") as client:
        node = configure(ldap_url=f"{closed},ldap://127.0.0.1:{silent.getsockname()[1]}", ldap_timeout="100ms")
        assert UNAVAILABLE in log_in(node, "alice", "secret")
        assert "did not answer within ldap_timeout" in node.log()
        assert java_logins(node, "alice:secret", "local:own") == ["JMSException", "ok"]
        assert may_send(client, "orders")
    assert log_in(configure(ldap_url=f"{closed} {slapd.url}"), "alice", "secret") == "alice"


def test_a_reload_rechecks_connections_against_the_directory(configure, slapd):
    node = configure()
    with (
        connect(node, "leaver", "secret") as leaver,
        connect(node, "changer", "secret") as changer,
        connect(node, "alice", "secret") as alice,
    ):
        slapd.change(
            f"dn: {dn('leaver')}\nchangetype: delete\n",
            f"dn: {dn('changer')}\nchangetype: modify\nreplace: userPassword\nuserPassword: new\n",
        )
        node.reload()
        until("both are disconnected", lambda: leaver.inbox.gone and changer.inbox.gone)
        assert may_send(alice, "orders")


def test_an_outage_does_not_keep_a_removed_local_user_connected(configure, slapd):
    with connect(configure(), "local", "own") as client:
        configure(ldap_url=f"ldap://127.0.0.1:{free_ports(1)[0]}", users_properties=slapd.folder / "groups.properties")
        until("it is disconnected", lambda: client.inbox.gone)


def test_configuration_errors_are_explained_without_the_password(configure, slapd):
    node = configure(ldap_bind_dn=f"cn=nobody,{BASE}")
    assert UNAVAILABLE in log_in(node, "alice", "secret")
    assert "check ldap_bind_dn" in node.log()
    checked = replicamq("serve", "--check-config", "--config", node.configuration, "--ldap-user-filter", "(&(uid={0})")
    assert (checked.returncode, "not a valid LDAP filter" in checked.stderr) == (2, True)
    assert MANAGER_PASSWORD not in node.log() + node.command("serve", "--check-config").stdout
