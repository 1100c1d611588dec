"""The options of LDAPLoginModule, against OpenLDAP."""

from contextlib import closing

import pytest

from identities import REFUSED, identity, module, serve_realm
from support.java.stores import trust_store
from support.services.legacy_certificates import legacy_certificate
from support.services.slapd import BASE, MANAGER, MANAGER_PASSWORD, Slapd, dn, group, person
from variation import scenario

DEFAULTS = {
    "initialContextFactory": "com.sun.jndi.ldap.LdapCtxFactory",
    "connectionUsername": MANAGER,
    "connectionPassword": MANAGER_PASSWORD,
    "connectionProtocol": "s",
    "authentication": "simple",
    "userBase": f"ou=people,{BASE}",
    "userSearchMatching": "(uid={0})",
    "roleBase": f"ou=groups,{BASE}",
    "roleName": "cn",
    "roleSearchMatching": "(member={0})",
}


@pytest.fixture(scope="module")
def slapd(tmp_path_factory):
    folder = tmp_path_factory.mktemp("slapd")
    legacy_certificate(folder / "legacy", "self-signed")
    with closing(Slapd(folder, "by * read", "legacy/server")) as server:
        server.change(
            f"dn: {BASE}\nobjectClass: domain\ndc: example\n",
            *(f"dn: ou={unit},{BASE}\nobjectClass: organizationalUnit\nou: {unit}\n" for unit in ("people", "groups")),
            person("ann", "secret") + "title: blue\n",
            group("red", dn("ann")) + "description: blue\n",
            group("blue", f"cn=red,ou=groups,{BASE}") + "description: ann\n",
        )
        yield server


def serve(broker, url, changes=""):
    """`changes` are options, separated by semicolons."""
    changed = dict(option.split("=", 1) for option in changes.split(";") if option)
    serve_realm(broker, module("LDAPLoginModule", "required", DEFAULTS | {"connectionURL": url} | changed))


@scenario(
    "LDAPLoginModule",
    "LDAPLoginModule connectionUsername",
    "LDAPLoginModule connectionPassword",
    "LDAPLoginModule userSearchMatching",
    "LDAPLoginModule userRoleName",
    "LDAPLoginModule roleName",
    "LDAPLoginModule roleSearchMatching",
    "LDAPLoginModule expandRolesMatching",
    outcomes={
        "authentication=simple": "ann red",
        f"connectionUsername=cn=nobody,{BASE}": REFUSED,
        "connectionPassword=wrong": REFUSED,
        "connectionPassword=wrong;authentication=none": "ann red",
        f"userBase={BASE}": REFUSED,
        f"userBase={BASE};userSearchSubtree=true": "ann red",
        "userSearchMatching=(& (title=blue) (uid={0}))": "ann red",
        "userSearchMatching=(cn={0})": REFUSED,
        "userRoleName=title": "ann red blue",
        "roleName=description": "ann blue",
        f"roleBase={BASE}": "ann",
        f"roleBase={BASE};roleSearchSubtree=true": "ann red",
        "roleSearchMatching=(description={1})": "ann blue",
        "expandRoles=true;expandRolesMatching=(member={0})": "ann red blue",
        "expandRoles=true;expandRolesMatching=(owner={0})": "ann red",
    },
    # replicamq-config tests the translation of each option.
    long=[
        f"connectionUsername=cn=nobody,{BASE}",
        f"userBase={BASE};userSearchSubtree=true",
        "userSearchMatching=(cn={0})",
        "roleName=description",
        f"roleBase={BASE};roleSearchSubtree=true",
        "roleSearchMatching=(description={1})",
        "expandRoles=true;expandRolesMatching=(owner={0})",
    ],
)
def test_option(broker, slapd, value, expected):
    serve(broker, slapd.url, value)
    assert (identity(broker), identity(broker, password="wrong")) == (expected, REFUSED)


@scenario("LDAPLoginModule connectionURL", outcomes={BASE: "ann red", "dc=other": REFUSED})
@pytest.mark.long
def test_bases_are_relative_to_the_url(broker, slapd, value, expected):
    serve(broker, f"{slapd.url}/{value}", "userBase=ou=people;roleBase=ou=groups")
    assert identity(broker) == expected


@scenario("LDAPLoginModule", outcomes={"server.pem": "ann red", "ca.pem": REFUSED})
def test_ldaps_uses_the_trust_store_of_the_jvm(broker, slapd, value, expected):
    trusted = broker.conf / "trusted.pem"
    trusted.symlink_to(slapd.folder / "legacy" / value)
    broker.properties["javax.net.ssl.trustStore"] = str(trust_store(trusted, "secret"))
    broker.properties["javax.net.ssl.trustStorePassword"] = "secret"
    serve(broker, slapd.secure_url.replace("127.0.0.1", "localhost"))
    assert identity(broker) == expected
