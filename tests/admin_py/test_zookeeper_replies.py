"""A truncated, late or corrupt reply from ZooKeeper ends that connection, and the node connects again."""

import itertools
import re
import socket
import ssl
import subprocess
from contextlib import closing, suppress

import pytest

from cluster_handle import binary, clean_environment, free_ports, wait_for_port
from support.brokers.nodes import Standalone, until
from support.brokers.zookeeper import shared_zookeeper
from support.clients.stomp import Client
from support.faulty_proxy import FaultyProxy, Reply, delay, garbage, length_prefixed, overwrite, stall, truncate
from support.matrix import long_except
from support.namespace import with_hosts
from support.services.authority import Authority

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

    A node that has reconnected lists the members first.
    """
    is_rejoining = False

    def matches(reply):
        nonlocal is_rejoining
        is_rejoining |= is_listing(b"member-")(reply)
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
def zookeeper():
    return int(shared_zookeeper().settings()["ZOOKEEPER"].rsplit(":", 1)[1])


@pytest.fixture
def proxy(zookeeper):
    with FaultyProxy(zookeeper, 1, length_prefixed) as started:
        yield started


@pytest.fixture
def node(proxy, tmp_path):
    keys = f'zk_address = "127.0.0.1:{proxy.port}"\nzk_path = "/replies-{next(NUMBERS)}"\n'
    with Standalone(tmp_path, keys + 'replicas = 1\nbind = "tcp://127.0.0.1:0"') as started:
        yield started


@pytest.fixture
def tls_node(proxy, tmp_path):
    """HAProxy adds TLS behind the faults, as a faulty server would."""
    authority, (port,) = Authority(tmp_path / "tls"), free_ports(1)
    pem, settings = tmp_path / "server.pem", tmp_path / "haproxy.cfg"
    pem.write_text("".join(file.read_text() for file in authority.issue("server")))
    settings.write_text(
        "global\n maxconn 100\nlisten tls\n"
        f" bind 127.0.0.1:{port} ssl crt {pem} ca-file {authority.ca} verify required\n"
        f" server zookeeper 127.0.0.1:{proxy.port}\n"
    )
    keys = {"zk_address": f"127.0.0.1:{port}", "zk_path": f"/replies-{next(NUMBERS)}", "zk_tls_ca": authority.ca}
    keys |= authority.keys("zk_tls", "node") | {"bind": "tcp://127.0.0.1:0"}
    lines = "".join(f'{key} = "{value}"\n' for key, value in keys.items())
    with subprocess.Popen(["/usr/sbin/haproxy", "-db", "-f", settings]) as haproxy:
        try:
            wait_for_port(port, haproxy)
            with Standalone(tmp_path, lines + "replicas = 1") as started:
                yield started
        finally:
            haproxy.kill()


def wait_until_registered(node):
    until("the node is registered", lambda: "replicamq_zookeeper_connected 1" in node.get("/metrics").text)


@pytest.mark.parametrize("kind", long_except(FAULTS, "huge count", "huge frame", "garbage", "truncated handshake"))
def test_a_bad_reply_ends_the_connection_and_the_node_keeps_serving(node, proxy, kind):
    assert_survives(node, proxy, kind)


@pytest.mark.parametrize("kind", long_except(["huge count", "huge frame", "huge data", "truncated"], "huge count"))
def test_the_same_holds_over_tls(tls_node, proxy, kind):
    assert_survives(tls_node, proxy, kind)


@pytest.mark.parametrize("client", ["plain", "tls", "certificate"])
def test_no_other_process_reaches_zookeeper_with_the_certificate_of_the_node(tls_node, tmp_path, client):
    def sockets(*state):
        lines = subprocess.check_output(["ss", "-Htnp", *state], text=True).splitlines()
        return [re.findall(r"127\.0\.0\.1:(\d+)", line) for line in lines if f"pid={tls_node.process.pid}," in line]

    # The node has a connection to only one of its own ports.
    (relay,) = {ports[0] for ports in sockets("-l")} & {ports[1] for ports in sockets()}
    context = ssl.create_default_context()
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    if client == "certificate":
        context.load_cert_chain(*Authority(tmp_path / "other").issue("other"))
    new_session = framed(bytes(12) + (6000).to_bytes(4) + bytes(8) + framed(bytes(16)))
    reply = b""
    with (
        socket.create_connection(("127.0.0.1", int(relay)), timeout=30) as plain,
        suppress(ssl.SSLError, ConnectionError),
        plain if client == "plain" else context.wrap_socket(plain) as connection,
    ):
        connection.sendall(new_session)
        reply = connection.recv(100)
    assert not is_handshake(reply)


def assert_survives(node, proxy, kind):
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


@pytest.mark.parametrize("fault", [truncate, stall])
def test_a_cluster_command_connects_again_after_a_failed_handshake(node, proxy, fault):
    node.stop()
    injection = proxy.inject(fault, when=is_handshake)
    answer = node.command("cluster", "nodes")
    assert injection.applied.is_set()
    assert "claimed by alone" in answer.stdout, answer.stderr


def test_the_login_waits_for_the_reply_to_the_handshake():
    """ZooKeeper's Netty server can answer the two in the wrong order."""
    with socket.create_server(("127.0.0.1", 0)) as silent:
        command = [binary(), "cluster", "nodes", f"--zk-address=127.0.0.1:{silent.getsockname()[1]}"]
        login = {"REPLICAMQ_ZK_SASL_USER": "mq", "REPLICAMQ_ZK_SASL_PASSWORD": "secret"}
        with subprocess.Popen(command, env=clean_environment() | login) as client:
            try:
                with silent.accept()[0] as connection, connection.makefile("rb") as stream:
                    requests = stream.read()
            finally:
                client.kill()
    assert len(requests) == length_prefixed(requests)


def test_discovery_survives_a_huge_count(proxy, start_broker):
    uri = f"zookeeper://127.0.0.1:{proxy.port}/discovery"
    injection = proxy.inject(overwrite(BODY, HUGE), when=is_listing(b"broker-"))
    node = start_broker(f'discovery_uri = "{uri}"\n[[network]]\nuri = "{uri}"')
    injection.wait_until_closed()
    until("it finds its own znode", lambda: "own_broker" in node.get("/api/v1/network").text)


def start_with_hosts(node, hosts):
    """Starts the node in a mount namespace where `hosts` is its only source of names."""
    command = [*with_hosts(hosts), binary(), "serve", "--config", node.configuration]
    with node.configuration.with_suffix(".log").open("ab") as log:
        node.process = subprocess.Popen(command, env=clean_environment(), stdout=log, stderr=log)


@pytest.mark.parametrize(
    "name",
    [pytest.param("first.test", id="moved"), pytest.param("second.test", id="resolved late", marks=pytest.mark.long)],
)
def test_a_session_continues_at_an_address_that_was_unknown_when_it_began(zookeeper, tmp_path, name):
    hosts, (port,) = tmp_path / "hosts", free_ports(1)
    hosts.write_text("")
    keys = f'zk_address = "first.test:{port},second.test:{port}"\nzk_path = "/replies-{next(NUMBERS)}"\n'
    node = Standalone(tmp_path, keys + 'zk_session_timeout = "10s"\nreplicas = 1\nbind = "tcp://127.0.0.1:0"')
    replies = bytearray()

    def record(data):
        replies.extend(data)
        return len(data)

    start_with_hosts(node, hosts)
    try:
        until("the node misses the name", lambda: "cannot resolve first.test" in node.log())
        assert node.get("/health/live").status == 200
        with FaultyProxy(zookeeper, framing=record, address=("127.0.0.2", port)) as new:
            with FaultyProxy(zookeeper, address=("127.0.0.1", port)):
                hosts.write_text("127.0.0.1 first.test\n")
                until("the node serves", lambda: "listening for STOMP" in node.log())
                hosts.write_text(f"127.0.0.2 {name}\n")
            until("the node uses the new address", lambda: new.connections)
            # The node logs no reconnection if the loss interrupted a request, so read the ID in ZooKeeper's handshake.
            until("ZooKeeper answers", lambda: len(replies) >= 20)
            assert f"session={int.from_bytes(replies[12:20]):#x} " in node.log()
            assert node.log().count("connected to ZooKeeper at") == 1
            node.stop()
    finally:
        node.stop()
