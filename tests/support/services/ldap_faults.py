"""A real LDAP server behind a faulty proxy, and the BER encoding that its faults need."""

from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

from support.faulty_proxy import Fault, FaultyProxy, Reply
from support.services.slapd import BASE, MANAGER, MANAGER_PASSWORD, Slapd, dn, group, person

SEQUENCE, BIND_RESPONSE, SEARCH_ENTRY = 0x30, 0x61, 0x64
# A login gets seven replies: a bind, the user's entry and a result, two binds, a group's entry and a result.
REPLIES, USER_ENTRY, USER_BIND = 7, 1, 3


def header(tag: int, length: int) -> bytes:
    return bytes([tag, 0x84]) + length.to_bytes(4)


def element(tag: int, content: bytes = b"") -> bytes:
    return header(tag, len(content)) + content


def header_length(message: bytes) -> int:
    return 2 + max(0, message[1] - 0x80)


def framing(buffer: bytes) -> int | None:
    if buffer[0] != SEQUENCE:
        # TLS has started.
        return len(buffer)
    if len(buffer) < 2 or len(buffer) < (start := header_length(buffer)):
        return None
    return start + int.from_bytes(buffer[2:start] or buffer[1:2])


def operation(tag: int, content: bytes) -> Fault:
    """Replaces a reply, but keeps its message id."""
    return lambda data, _: Reply(element(SEQUENCE, data[header_length(data) :][:3] + element(tag, content)))


# The client library panics on an entry without a DN.
EMPTY_ENTRY = operation(SEARCH_ENTRY, b"")


@contextmanager
def proxied_directory(folder: Path) -> Iterator[tuple[FaultyProxy, str]]:
    """Yields the proxy and a broker's keys for it. The user is alice, with the password `secret`."""
    with closing(Slapd(folder)) as server, FaultyProxy(int(server.url.rsplit(":", 1)[1]), 1, framing) as proxy:
        server.change(
            f"dn: {BASE}\nobjectClass: domain\ndc: example\n",
            f"dn: ou=people,{BASE}\nobjectClass: organizationalUnit\nou: people\n",
            person("alice", "secret"),
            group("orders", dn("alice"), "people"),
        )
        keys = {
            "ldap_url": f"ldap://127.0.0.1:{proxy.port}",
            "ldap_bind_dn": MANAGER,
            "ldap_bind_password": MANAGER_PASSWORD,
            "ldap_user_base": f"ou=people,{BASE}",
            "ldap_group_base": f"ou=people,{BASE}",
            "populate_jmsx_user_id": "true",
            "security_token": "token",
            "monitor_groups": "orders",
        }
        yield proxy, "".join(f'{key} = "{value}"\n' for key, value in keys.items())
