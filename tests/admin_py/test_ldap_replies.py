"""A truncated, late or corrupt reply from the LDAP server fails one login, and nothing else."""

import pytest

from support.brokers.nodes import Standalone
from support.clients.logins import connect, log_in
from support.faulty_proxy import corrupt, delay, garbage, replace, stall, truncate
from support.services.ldap_faults import (
    BIND_RESPONSE,
    EMPTY_ENTRY,
    REPLIES,
    SEARCH_ENTRY,
    SEQUENCE,
    USER_BIND,
    USER_ENTRY,
    element,
    header,
    operation,
    proxied_directory,
)

UNAVAILABLE = "cannot use its LDAP server"
NESTED = b"".join(header(SEQUENCE, 6 * level) for level in reversed(range(200_000)))
MALFORMED = {
    "an element is incomplete": replace(b"\x30\x00"),
    "levels of nesting": replace(NESTED),
    "the replies exceed": replace(header(SEQUENCE, 0xFFFFFFFF)),
    "a number is too large": replace(b"\x30\x88" + b"\xff" * 8),
    "500000 elements": operation(SEARCH_ENTRY, b"\x04\x00" * 600_000),
    "a number is empty": operation(BIND_RESPONSE, b"\x0a\x00\x04\x00\x04\x00"),
    "unexpected operation": operation(SEARCH_ENTRY, b"\x0a\x01\x00\x04\x00\x04\x00"),
}


@pytest.fixture(scope="module")
def directory(tmp_path_factory):
    folder = tmp_path_factory.mktemp("slapd")
    with proxied_directory(folder) as (proxy, keys):
        yield proxy, keys + 'store = "memory"\nlogin_failures_max = 0\nldap_timeout = "30s"\n', folder


@pytest.fixture
def proxy(directory):
    directory[0].heal()
    return directory[0]


@pytest.fixture
def node(directory, proxy, tmp_path):
    with Standalone(tmp_path, directory[1]) as started:
        yield started


def attempt(node, proxy, fault, skip, password="secret"):
    # A reload empties the cache of logins.
    node.reload()
    injection = proxy.inject(fault, skip)
    outcome = log_in(node, "alice", password)
    injection.wait_until_closed()
    return outcome


def set_timeout(node, old, new):
    node.configuration.write_text(node.configuration.read_text().replace(f'"{old}"', f'"{new}"'))
    node.reload()


@pytest.mark.parametrize("cause", MALFORMED)
def test_a_malformed_refusal_admits_nobody(node, proxy, cause):
    assert UNAVAILABLE in attempt(node, proxy, MALFORMED[cause], USER_BIND, "wrong")
    assert cause in node.log()
    assert log_in(node, "alice", "secret") == "alice"


def test_a_refusal_in_latin_1_is_a_wrong_password(node, proxy):
    refusal = operation(BIND_RESPONSE, b"\x0a\x01\x31\x04\x00" + element(4, "ungültig".encode("latin-1")))
    assert "the password is wrong" in attempt(node, proxy, refusal, USER_BIND, "wrong")


def test_a_panic_in_the_library_is_logged_and_counted(node, proxy):
    with connect(node, "alice", "secret") as bystander:
        # More than the 16 connections that the broker opens at a time.
        for _ in range(20):
            proxy.inject(EMPTY_ENTRY, when=lambda reply: b"uid=alice" in reply)
            assert node.get("/metrics", login=("alice", "other")).status == 503
        bystander.send("/queue/open", "x")
    assert 'replicamq_panics_total{scope="login"} 20' in node.get("/metrics").text
    assert node.log().count("contained a panic") == 20


def test_every_reply_can_be_truncated(node, proxy):
    for skip in range(REPLIES):
        assert UNAVAILABLE in attempt(node, proxy, truncate, skip), skip
    assert log_in(node, "alice", "secret") == "alice"


@pytest.mark.timing
def test_late_and_corrupt_replies_end_their_connection(node, proxy):
    set_timeout(node, "30s", "2s")
    assert UNAVAILABLE in attempt(node, proxy, stall, USER_ENTRY)
    assert UNAVAILABLE in attempt(node, proxy, delay(600), USER_BIND)
    for skip in range(REPLIES):
        assert UNAVAILABLE in attempt(node, proxy, garbage, skip), skip
        # A changed byte can leave the reply well-formed, so the login may succeed.
        attempt(node, proxy, corrupt, skip)
    set_timeout(node, "2s", "30s")
    assert log_in(node, "alice", "secret") == "alice"


def test_a_bad_reply_to_start_tls_never_leads_to_clear_text(directory, proxy, start_broker):
    _, keys, folder = directory
    node = start_broker(f'{keys}ldap_start_tls = true\nldap_ca = "{folder}/ca.pem"')
    binds = (folder / "slapd.log").read_text().count("BIND dn")
    refusal = operation(0x78, b"\x0a\x01\x02\x04\x00\x04\x00")
    for fault in (replace(b"\x30\x00"), replace(NESTED), truncate, refusal):
        assert UNAVAILABLE in attempt(node, proxy, fault, 0)
    assert (folder / "slapd.log").read_text().count("BIND dn") == binds
    assert log_in(node, "alice", "secret") == "alice"
