"""udp:// connectors with ActiveMQ's Java client, and with hand-made datagrams."""

import os
import random
import re
import signal
import struct
import subprocess
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

from cluster_handle import binary, clean_environment, free_ports
from support.brokers.nodes import Standalone, until
from support.brokers.servers import Broker, ProtocolCluster
from support.clients import udp
from support.clients.udp import Datagrams, Java, JmsError
from support.lacking import not_tested
from support.namespace import network_namespace

RULES = '[[permission]]\nqueue = "orders"\nread = ["billing"]\nwrite = ["shop"]\nadmin = ["billing", "shop"]\n'
ADVISORIES = '[[permission]]\ntopic = "ActiveMQ.Advisory.>"\nread = ["*"]\nadmin = ["*"]\n'
USERS = {"shop:shop": "secret", "billing:billing": "secret"}


class UdpBroker(Broker):
    def __init__(self, folder, configuration="", users=None, options="", host="127.0.0.1"):
        (port,) = free_ports(1)
        self.udp, self.udp_url = (host, port), f"udp://{host}:{port}"
        keys = f'openwire = "tcp://127.0.0.1:{port},{self.udp_url}{options}"\namqp = "none"\nmqtt = "none"\n'
        super().__init__(folder, keys + configuration, users)


def depth(node, queue):
    (listed,) = node.command_json("queue", "list", "--search", queue)
    return listed["depth"]


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    with UdpBroker(tmp_path_factory.mktemp("udp")) as running:
        yield running


@pytest.fixture(scope="module")
def java():
    with Java() as running:
        yield running


@pytest.fixture
def client(java, broker):
    java("connect", broker.udp_url)
    yield java
    java("close")


def connect(java, url, *login):
    """Tries again after a timeout, because the client never repeats its first datagram."""

    def attempt():
        try:
            java("connect", f"{url}?jms.connectResponseTimeout=3000", *login)
        except JmsError as error:
            if "RequestTimedOut" not in str(error):
                raise
            return False
        return True

    until("the client connects", attempt)


def need_receive_buffer():
    if int(Path("/proc/sys/net/core/rmem_max").read_text()) < 4 << 20:
        # A setting of the whole machine, which the set-up must not change.
        not_tested("bursts need a larger receive buffer: sysctl -w net.core.rmem_max=4194304")


@pytest.mark.long
def test_thousands_of_messages_arrive_once_and_in_order(client, broker, name):
    need_receive_buffer()
    client.send(name, range(2000))
    assert client.receive(name, 2000) == list(range(2000))
    until("every message is acknowledged", lambda: depth(broker, name) == 0)


@pytest.mark.long
def test_messages_of_every_size_around_a_datagram(client, name):
    for size in range(3700, 4100):
        client.send(name, range(size, size + 1), size)
        assert client.receive(name, 1) == [size]


@pytest.mark.long
@pytest.mark.parametrize("size", [10_000, 100_000, 500_000, 3_000_000])
def test_large_messages(client, name, size):
    need_receive_buffer()
    client.send(name, range(3), size)
    assert client.receive(name, 3) == [0, 1, 2]


@pytest.mark.parametrize("size", [100, 10_000])
@pytest.mark.long
def test_threads_share_a_connection(client, name, size):
    need_receive_buffer()
    client("send-in-threads", name, 4, 100, size)
    assert sorted(client.receive(name, 400)) == list(range(400))


def test_transactions(client, broker, name):
    need_receive_buffer()
    client("transacted")
    client.send(name, range(900, 910))
    client("rollback")
    client.send(name, range(500), 1000)
    client("commit")
    assert client.receive(name, 500) == list(range(500))
    client("rollback")
    assert client("receive", name, 500).split() == [f"{number}r" for number in range(500)]
    client("commit")
    assert depth(broker, name) == 0


def test_topics_and_temporary_queues(client, name):
    assert client("request", name) == "ping-pong"


def test_an_invalid_selector_is_reported(client, name):
    with pytest.raises(JmsError, match="InvalidSelectorException"):
        client("select", name, "a=='")


def test_the_console_lists_the_connection_until_it_is_closed(java, broker, name):
    def listed():
        connections = broker.command_json("connection", "list")
        return [(one["protocol"], one["transport"]) for one in connections if one["client_id"] == name]

    java("connect", f"{broker.udp_url}?jms.clientID={name}")
    assert listed() == [("openwire", "udp")]
    assert name in broker.get("/admin/connections").text.replace("<wbr>", "")
    java("close")
    until("the connection is gone", lambda: not listed())


def test_failover_is_refused(java, broker):
    with pytest.raises(JmsError, match="failover: cannot be used with udp://"):
        java("connect", f"failover:({broker.udp_url})")
    java("close")


def test_logins_and_permissions(java, tmp_path):
    with UdpBroker(tmp_path, RULES + ADVISORIES, USERS) as secured:
        for login in ((), ("shop", "wrong")):
            with pytest.raises(JmsError, match="JMSSecurityException"):
                java("connect", secured.udp_url, *login)
        java("connect", secured.udp_url, "shop", "secret")
        java.send("orders", range(1))
        with pytest.raises(JmsError, match="JMSSecurityException"):
            java.receive("orders", 1)
        java("connect", secured.udp_url, "billing", "secret")
        assert java.receive("orders", 1) == [0]


def test_limits_of_the_connector(java, tmp_path):
    with UdpBroker(tmp_path, options="?maximumConnections=1&wireFormat.maxFrameSize=20000") as limited:
        with ExitStack() as stack:
            for number in range(20):
                unverified = stack.enter_context(Datagrams(limited.udp))
                unverified.send(udp.connection_info(f"unverified-{number}"))
                unverified.expect(udp.KEEP_ALIVE)
            java("connect", limited.udp_url)
        with pytest.raises(JmsError, match="20000"):
            java.send("limited", range(1), 50_000)
        java.send("limited", range(1, 2), 10_000)
        assert java.receive("limited", 1) == [1]
        with pytest.raises(JmsError, match="connection limit is reached"):
            java("connect", limited.udp_url)
        assert "maximumConnections" in limited.log()


@pytest.mark.long
def test_the_messages_of_a_silent_client_are_redelivered(java, tmp_path):
    with UdpBroker(tmp_path, options="?wireFormat.maxInactivityDuration=4000") as impatient:
        with Java() as doomed:
            doomed("connect", impatient.udp_url)
            doomed("client-acknowledge")
            doomed.send("work", range(3))
            assert doomed.receive("work", 3) == [0, 1, 2]
        java("connect", impatient.udp_url)
        assert java("receive", "work", 3) == "0r 1r 2r"
        assert "no datagram received for 4000 ms" in impatient.log()


def test_a_client_learns_of_a_shutdown_and_of_a_restart(java, tmp_path):
    with UdpBroker(tmp_path) as restarted:
        java("connect", restarted.udp_url)
        restarted.stop()
        assert "Unknown data type" in java("failure")
        restarted.start()
        java("connect", restarted.udp_url)
        restarted.kill()
        restarted.start()
        with pytest.raises(JmsError):
            java.send("restart", range(1))


@pytest.mark.long
def test_an_idle_connection_outlives_the_timeouts_of_both_ends(client, name):
    assert client("failure") == "null"
    client.send(name, range(1))
    assert client.receive(name, 1) == [0]


def test_a_connector_from_activemq_xml(java, tmp_path):
    (port,) = free_ports(1)
    xml = tmp_path / "activemq.xml"
    xml.write_text(f"""<beans xmlns="http://www.springframework.org/schema/beans">
        <broker xmlns="http://activemq.apache.org/schema/core" dataDirectory="{tmp_path}/data">
        <transportConnectors><transportConnector name="udp" uri="udp://127.0.0.1:{port}"/></transportConnectors>
        </broker></beans>""")
    converted = subprocess.run(
        [binary(), "config", "convert", xml], env=clean_environment(), capture_output=True, text=True
    )
    (connector,) = re.findall(r"^openwire = .*", converted.stdout, re.MULTILINE)
    with Standalone(tmp_path / "broker", connector) as from_xml:
        until("the connector listens", lambda: "listening for OpenWire" in from_xml.log())
        java("connect", f"udp://127.0.0.1:{port}")
        assert java("request", "xml") == "ping-pong"


@pytest.mark.timing
def test_a_sender_without_a_login_gets_no_more_than_it_sent(tmp_path):
    with UdpBroker(tmp_path, 'connect_timeout = "2s"', USERS) as secured, Datagrams(secured.udp) as guest:
        guest.open(udp.connection_info("guest", "shop", "wrong"))
        number = 1
        while (datagram := guest.receive()) != udp.RESET:
            assert guest.received_bytes <= guest.sent_bytes
            # Asks for everything again, as often as the broker says anything.
            number += 1
            guest.send(udp.command(udp.REPLAY, number, struct.pack(">ii", 1, 1000)))
            assert number < 10_000, datagram
        assert number > 1 and guest.received_bytes <= guest.sent_bytes


def test_bad_input_ends_only_its_own_connection(client, broker, name):
    generator = random.Random(1)
    with Datagrams(broker.udp) as stranger:
        for size in range(100):
            stranger.send(generator.randbytes(size * 7))
        stranger.send(udp.command(udp.BYTES_MESSAGE, 77))
        assert stranger.receive() == udp.RESET
    for bad, reason in (
        (b"garbage", "neither an OpenWire command nor a fragment"),
        (udp.fragment(2, b"no head"), "do not add up"),
        (udp.command(udp.BYTES_MESSAGE, 2), "Message"),
    ):
        with Datagrams(broker.udp) as peer:
            peer.open(udp.connection_info(f"{name}-{len(bad)}"))
            peer.expect(udp.RESPONSE)
            peer.send(bad)
            assert reason.encode() in peer.expect(udp.CONNECTION_ERROR)
            until("the broker logs it", lambda: f":{peer.socket.getsockname()[1]}" in broker.log())
    assert client("request", name) == "ping-pong"


@pytest.mark.long
def test_datagrams_behind_a_gap_are_held_within_the_memory_budget(tmp_path):
    need_receive_buffer()
    with UdpBroker(tmp_path, 'connection_bytes_max = "32MiB"') as small:
        # The second client finds the memory of the first released.
        for name in ("first", "second"):
            with Datagrams(small.udp) as peer:
                peer.open(udp.connection_info(name))
                peer.expect(udp.RESPONSE)
                for number in range(3, 53):
                    peer.send(udp.fragment(number, bytes(60_000)))
                limit = (256 << 10) + (32 << 20) // 16
                assert f"no buffer space for more than {limit} bytes".encode() in peer.expect(udp.CONNECTION_ERROR)


@pytest.mark.long
def test_no_confirmed_send_is_lost_when_the_master_is_killed(java, tmp_path):
    cluster = ProtocolCluster(tmp_path)
    urls = {}
    for name, node in cluster.members.items():
        tcp = node.key("openwire")
        urls[name] = tcp.replace("tcp", "udp")
        node.configuration.write_text(node.configuration.read_text().replace(tcp, f"{tcp},{urls[name]}"))

    with cluster:
        master = cluster.complete()["master"]
        with pytest.raises(JmsError, match="RequestTimedOut"):
            java("connect", next(urls[name] for name in urls if name != master) + "?jms.connectResponseTimeout=1000")
        connect(java, urls[master])
        java.send("ledger", range(200))
        java.send("ledger", range(200, 210), 50_000)
        java("client-acknowledge")
        assert java.receive("ledger", 5) == list(range(5))
        cluster.kill_master(signal.SIGKILL)
        connect(java, urls[cluster.master(besides=master)["master"]])
        java("transacted")
        assert java.receive("ledger", 210) == list(range(210))
        java("commit")
        assert cluster.depth("ledger") == (0, 0)


def run(line):
    return subprocess.run(line.split(), check=True, capture_output=True, text=True).stdout


def drop_packets(percent):
    """Drops incoming IP packets before reassembly, so that a full datagram has three chances to be lost."""
    run("nft add table ip loss")
    run("nft add chain ip loss in { type filter hook prerouting priority -500 ; }")
    run(f"nft add rule ip loss in ip protocol udp numgen random mod 100 < {percent} counter drop")


def dropped_packets():
    return int(re.search(r"counter packets (\d+)", run("nft list table ip loss"))[1])


@contextmanager
def lossy_network(folder, percent):
    """A broker on all addresses of one namespace, and a client in another. The body runs in the client's."""
    with network_namespace(), UdpBroker(folder, users=USERS, host="0.0.0.0") as broker:
        drop_packets(percent)
        with ExitStack() as stack:
            far = stack.enter_context(Path("/proc/thread-self/ns/net").open())
            enter = f"nsenter --net=/proc/{os.getpid()}/fd/{far.fileno()}"
            stack.enter_context(
                network_namespace(
                    f"link add near type veth peer name far netns {broker.process.pid}",
                    "address add 192.0.2.9/24 dev near",
                    "link set near up",
                )
            )
            for arguments in (
                "address add 192.0.2.1/24 dev far",
                "address add 192.0.2.2/24 dev far",
                "link set far up",
            ):
                run(f"{enter} ip {arguments}")
            drop_packets(percent)
            java = stack.enter_context(Java())
            # The broker answers from the first of its two addresses.
            url = f"udp://192.0.2.2:{broker.udp[1]}"
            connect(java, url, "shop", "secret")
            yield java, url
            assert dropped_packets() > 0
        assert dropped_packets() > 0


@pytest.mark.long
def test_five_percent_packet_loss(tmp_path, long):
    with lossy_network(tmp_path, 5) as (java, _):
        backlog = range(5000 if long else 500)
        java.send("lossy", backlog)
        assert java.receive("lossy", len(backlog)) == list(backlog)
        for number in range(50 if long else 5):
            java.send("lossy", range(number, number + 1), 100_000)
            assert java.receive("lossy", 1) == [number]
        java("transacted")
        for first in range(0, 1000 if long else 100, 10):
            java.send("lossy-transacted", range(first, first + 10))
            java("commit")
            assert java.receive("lossy-transacted", 10) == list(range(first, first + 10))
            java("commit")
        java("close")
    assert "closed a" not in (tmp_path / "node.log").read_text()


@pytest.mark.long
def test_a_burst_that_cannot_be_replayed_fails_its_whole_transaction(tmp_path):
    with lossy_network(tmp_path, 5) as (java, url):
        java("transacted")
        java.send("lossy", range(5))
        # With 5 % loss, a burst of 245 datagrams has a gap. The client hears no request for it (type 65) in time.
        run("nft add rule ip loss in ip protocol udp @th,96,8 65 drop")
        with pytest.raises(JmsError):
            java.send("lossy", range(5, 6), 1_000_000)
            java("commit")
        until("the broker logs it", lambda: "can replay only its last 47" in (tmp_path / "node.log").read_text())
        run("nft flush chain ip loss in")
        drop_packets(5)
        connect(java, url, "shop", "secret")
        java.send("lossy", range(6, 7))
        assert java.receive("lossy", 1) == [6]
        until("a packet is dropped", lambda: java("request", "lossy") and dropped_packets())
