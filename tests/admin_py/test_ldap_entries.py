"""One LDAP entry is one user in every spelling, and its groups are read whole."""

from contextlib import closing

import pytest

from support.brokers.nodes import Standalone, until
from support.clients.logins import connect, is_member, log_in, rules
from support.faulty_proxy import FaultyProxy
from support.services.ldap_faults import SEARCH_ENTRY, SEQUENCE, element, framing, operation
from support.services.slapd import BASE, Slapd, dn, group, person

STRING, SET = 0x04, 0x31
WRONG = "the password is wrong"
PEOPLE, GROUPS = f"ou=people,{BASE}", f"ou=groups,{BASE}"
# As in Active Directory, paging lifts the limit. The search account cannot read `description`.
PAGED = "size.soft=4 size.hard=4 size.pr=4 size.prtotal=unlimited"
ACCESS = "attrs=description by * search\naccess to * by * read"
UNITS = ("people", "groups", "other")
ENTRIES = [
    f"dn: {BASE}\nobjectClass: domain\ndc: example\n",
    *(f"dn: ou={unit},{BASE}\nobjectClass: organizationalUnit\nou: {unit}\n" for unit in UNITS),
    person("JSmith", "secret").replace("uid: ", "uid: john\nuid: ") + "mail: JSmith@Example.com\ndescription: JSmith\n",
    person("mallory", "secret") + "mail: jsmith@example.org\nmail: ann@example.org\nmail: me@example.org\n",
    person("ann", "secret") + "mail: jsmith@example.org\n",
    person("busy", "secret") + f"seeAlso;range=0-0: cn=g0,{GROUPS}\n",
    person("moved", "secret").replace("ou=people", "ou=other"),
    f"dn: {dn('moved')}\nobjectClass: alias\nobjectClass: extensibleObject\nuid: moved\n"
    f"aliasedObjectName: uid=moved,ou=other,{BASE}\n",
    *(group(f"g{number}", dn("ann")) for number in range(9)),
]


@pytest.fixture(scope="module")
def slapd(tmp_path_factory):
    with closing(Slapd(tmp_path_factory.mktemp("slapd"), ACCESS, size_limit=PAGED, entries=ENTRIES)) as server:
        yield server


@pytest.fixture(scope="module")
def configure(slapd, tmp_path_factory):
    """Reloads a shared broker with changed keys."""
    values = {"ldap_url": slapd.url, "ldap_user_base": PEOPLE, "ldap_group_base": GROUPS, "ldap_timeout": "30s"}

    def keys(**changed):
        return "".join(f'{key} = "{value}"\n' for key, value in (values | changed).items()) + rules("g0", "g8")

    with Standalone(tmp_path_factory.mktemp("ldap"), f"populate_jmsx_user_id = true\n{keys()}") as node:
        fixed = node.configuration.read_text().split("ldap_url")[0]

        def reload(**changed):
            node.configuration.write_text(fixed + keys(**changed))
            node.reload()
            return node

        yield reload


@pytest.mark.parametrize(
    "user_filter",
    ["(uid={0})", "(userid={0})", "(uid:caseIgnoreMatch:={0})", "(mail={0}@example.com)", "(description={0})"],
)
def test_every_spelling_is_the_same_user(configure, user_filter):
    node = configure(ldap_user_filter=user_filter)
    spellings = ["jsmith", "JSMITH"] + ["john"] * ("id" in user_filter)
    assert {log_in(node, name, "secret") for name in spellings} == {"JSmith"}


def test_a_value_that_another_entry_has_too_does_not_become_the_name(configure):
    assert log_in(configure(ldap_user_filter="(mail={0}@example.org)"), "me", "secret") == "me"


@pytest.mark.parametrize("disabled", ["jsmith", "John", "jsmith@example.com"])
def test_a_disabled_user_is_refused_in_every_spelling(slapd, start_broker, disabled):
    keys = f'ldap_url = "{slapd.url}"\nldap_user_base = "{PEOPLE}"\nldap_user_filter = "(|(uid={{0}})(mail={{0}}))"\n'
    node = start_broker(f'{keys}security_token = "token"\npopulate_jmsx_user_id = true\n')
    assert node.command("definitions", "adopt").returncode == 0
    with connect(node, "JSMITH", "secret") as client:
        assert node.command("user", "disable", disabled).returncode == 0
        until("the connection is closed", lambda: client.inbox.gone)
    for name in ("JSmith", "jsmith", "john", "ｊsmith", "JSmith@example.com"):
        assert WRONG in log_in(node, name, "secret"), name
    assert log_in(node, "ann", "secret") == "ann"
    assert node.command("user", "enable", disabled).returncode == 0
    assert log_in(node, "john", "secret") == "JSmith"


@pytest.mark.parametrize("attribute", ["cn", "commonName"])
def test_groups_beyond_the_size_limit_are_read_in_pages(configure, attribute):
    node = configure(ldap_group_attribute=attribute)
    assert all(is_member(node, name, "ann", "secret") for name in ("g0", "g8"))


def test_a_size_limit_that_paging_does_not_lift_is_named(configure, tmp_path):
    with closing(Slapd(tmp_path, "by * read", size_limit="4", entries=ENTRIES)) as server:
        node = configure(ldap_url=server.url)
        assert "cannot use its LDAP server" in log_in(node, "ann", "secret")
    assert "returns only 4 entries: raise its size limit" in node.log()


def test_the_later_ranges_of_an_attribute_are_requested(configure, slapd):
    """slapd cannot store the last range, so the proxy adds it to the reply, as Active Directory would."""
    values = element(SET, element(STRING, f"cn=g8,{GROUPS}".encode()))
    attributes = element(SEQUENCE, element(SEQUENCE, element(STRING, b"seeAlso;range=1-*") + values))
    last_range = operation(SEARCH_ENTRY, element(STRING, dn("busy").encode()) + attributes)
    with FaultyProxy(int(slapd.url.rsplit(":", 1)[1]), 1, framing) as proxy:
        node = configure(ldap_url=f"ldap://127.0.0.1:{proxy.port}", ldap_user_group_attribute="seeAlso")
        proxy.inject(last_range, when=lambda reply: b"uid=busy" in reply and b"range" not in reply)
        assert all(is_member(node, name, "busy", "secret") for name in ("g0", "g8"))
    # slapd logs the request for the range, but without the attribute, whose `*` it does not accept.
    assert f'SRCH base="{dn("busy")}" scope=0' in (slapd.folder / "slapd.log").read_text()


def test_an_alias_leads_to_its_entry(configure):
    assert log_in(configure(), "moved", "secret") == "moved"
