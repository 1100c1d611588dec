"""A truncated, late or corrupt reply from ZooKeeper ends that connection, and the node connects again."""

import itertools
from contextlib import closing

import pytest

from support.brokers.nodes import Cluster, Standalone, until
from support.clients.stomp import Client
from support.faulty_proxy import FaultyProxy, Reply, delay, garbage, length_prefixed, overwrite, stall, truncate

NUMBERS = itertools.count()
# Offsets in a reply, which starts with its length, its request's id, a transaction id and an error code.
XID, BODY = 4, 20
HUGE = b"\x7f\xff\xff\xff"


def is_handshake(reply):
    return reply[XID : XID + 4] == bytes(4)


def is_listing(prefix):
    return lambda reply: reply[BODY + 8 :].startswith(prefix)


def is_json(reply):
    return reply[BODY + 4 :].startswith(b"{")


def once_rejoining(when):
    """Skips the replies to requests that the node abandoned at the disconnection, because it never reads them.

    The first znode that a node reads after it has reconnected is `cluster`.
    """
    is_rejoining = False

    def matches(reply):
        nonlocal is_rejoining
        is_rejoining |= reply[BODY + 4 :].startswith(b'{"cluster"')
        return (is_rejoining or is_handshake(reply)) and when(reply)

    return matches


def framed(body):
    return len(body).to_bytes(4) + body


def without_body(data, _):
    return Reply(framed(data[XID:BODY]))


# Each fault, and the replies that it applies to.
FAULTS = {
    "huge count": (overwrite(BODY, HUGE), is_listing(b"alone")),
    "huge name": (overwrite(BODY + 4, HUGE), is_listing(b"alone")),
    "name not in UTF-8": (overwrite(BODY + 8, b"\xff"), is_listing(b"alone")),
    "huge frame": (overwrite(0, HUGE), is_json),
    "long frame": (overwrite(1, b"\x01"), is_json),
    "huge data": (overwrite(BODY, HUGE), is_json),
    "unknown request": (overwrite(XID, HUGE), is_json),
    "no body": (without_body, is_json),
    "garbage": (garbage, is_json),
    "truncated": (truncate, is_json),
    "late": (delay(600), is_json),
    "stalled handshake": (stall, is_handshake),
    "truncated handshake": (truncate, is_handshake),
    "huge password": (overwrite(BODY, HUGE), is_handshake),
}


@pytest.fixture(scope="module")
def zookeeper(tmp_path_factory):
    cluster = Cluster(tmp_path_factory.mktemp("zookeeper"))
    cluster.run("start-zookeeper", quiet=True)
    yield int(cluster.settings()["ZOOKEEPER"].rsplit(":", 1)[1])
    cluster.run("stop", quiet=True)


@pytest.fixture
def proxy(zookeeper):
    with FaultyProxy(zookeeper, 1, length_prefixed) as started:
        yield started


@pytest.fixture
def node(proxy, tmp_path):
    keys = f'zk_address = "127.0.0.1:{proxy.port}"\nzk_path = "/replies-{next(NUMBERS)}"\n'
    with Standalone(tmp_path, keys + 'replicas = 1\nbind = "tcp://127.0.0.1:0"') as started:
        yield started


def wait_until_registered(node):
    until("the node is registered", lambda: "replicamq_zookeeper_connected 1" in node.get("/metrics").text)


@pytest.mark.parametrize("kind", FAULTS)
def test_a_bad_reply_ends_the_connection_and_the_node_keeps_serving(node, proxy, kind):
    fault, when = FAULTS[kind]
    with closing(Client(node.address("stomp"))) as client:
        injection = proxy.inject(fault, when=once_rejoining(when))
        # A node reads all its znodes after it has reconnected.
        proxy.disconnect()
        injection.wait_until_applied()
        client.send("/queue/a", "during")
        injection.wait_until_closed()
        wait_until_registered(node)
        client.subscribe("/queue/a")
        assert client.take(1)[0].body == b"during"


@pytest.mark.parametrize("data", [b"\xff", b'{"a":' + b"[" * 500_000], ids=["binary", "nested"])
def test_a_corrupt_znode_is_read_again(node, proxy, data):
    def fault(reply, _):
        stat = reply[BODY + 4 + int.from_bytes(reply[BODY : BODY + 4]) :]
        return Reply(framed(reply[XID:BODY] + framed(data) + stat))

    for skip in range(4):
        injection = proxy.inject(fault, skip, is_json)
        proxy.disconnect()
        injection.wait_until_applied()
        wait_until_registered(node)


def test_discovery_survives_a_huge_count(proxy, start_broker):
    uri = f"zookeeper://127.0.0.1:{proxy.port}/discovery"
    injection = proxy.inject(overwrite(BODY, HUGE), when=is_listing(b"broker-"))
    node = start_broker(f'discovery_uri = "{uri}"\n[[network]]\nuri = "{uri}"')
    injection.wait_until_closed()
    until("it finds its own znode", lambda: "own_broker" in node.get("/api/v1/network").text)
