"""Which discovered addresses are dialed, the life of an announcement, and discovery through ZooKeeper."""

import signal
import socket

import pytest

from cluster_handle import free_ports
from dialing import LOGIN, entries, entry, lines, url
from support.brokers import doors
from support.brokers.nodes import until
from support.namespace import ADDRESS, network_namespace
from support.networks.network import Network, settle

MULTICAST = "multicast://default"
GROUP = ("239.255.2.3", 6155)
PATH = "/replicamq-network"


def datagram(state, address):
    return f"default.ActiveMQ-4.{state}.%localhost%{address}".encode()


def announce(*datagrams):
    """Only inside `multicast_network`."""
    with socket.socket(type=socket.SOCK_DGRAM) as sender:
        for one in datagrams:
            sender.sendto(one, GROUP)


def test_a_login_goes_only_to_allowed_or_verified_addresses(multicast_network, tmp_path):
    doors.certificates(tmp_path)
    announcing = f'discovery_uri = "{MULTICAST}"\n'
    keys = f'openwire = "ssl://127.0.0.1:{free_ports(1)[0]}"\n'
    keys += f'tls_certificate = "{tmp_path}/broker.pem"\ntls_key = "{tmp_path}/broker.key"'
    secure = multicast_network.broker("secure", announcing + keys)
    named = multicast_network.broker("named", f'{announcing}advertise_openwire = "tcp://localhost:0"')
    a = multicast_network.broker("a", announcing)
    a.dial(f"{MULTICAST}?networkInterface=near", name="nobody", **LOGIN)
    a.dial(MULTICAST, name="tls", tls_ca=f"{tmp_path}/ca.pem", **LOGIN)
    a.dial(MULTICAST, name="block", allowed_addresses=["127.0.0.0/8"], **LOGIN)
    a.dial(MULTICAST, name="host", allowed_addresses=["localhost"], **LOGIN)
    a.dial(MULTICAST, name="elsewhere", allowed_addresses=["192.0.2.128/25"])
    multicast_network.start()
    with socket.create_server((ADDRESS, 0)) as stranger:
        address = f"tcp://{ADDRESS}:{stranger.getsockname()[1]}"

        def all_refuse():
            announce(datagram("alive", address))
            return len(entries(a, address=address, state="not_allowed")) == 5

        until("every connector refuses the stranger", all_refuse)
        stranger.setblocking(False)
        with pytest.raises(BlockingIOError):
            stranger.accept()
    assert len(lines(a, f"does not dial {address}")) == 5
    for connector, states in {
        "nobody": ("not_allowed", "not_allowed"),
        "tls": ("connected", "not_allowed"),
        "block": ("failed", "connected"),
        "host": ("not_allowed", "connected"),
        "elsewhere": ("not_allowed", "not_allowed"),
    }.items():
        entry(a, connector=connector, address=url(secure, "ssl"), state=states[0])
        entry(a, connector=connector, address=url(named, host="localhost"), state=states[1])
        entry(a, connector=connector, address=url(a), state="own_broker")


@pytest.mark.long
def test_a_broker_announces_its_hostname_until_it_stops(multicast_network):
    port = free_ports(1)[0]
    keys = f'hostname = "{ADDRESS}"\nopenwire = "tcp://0.0.0.0:{port}"\nclient_login = false\n'
    keys += f'discovery_uri = "{MULTICAST}?networkInterface=near"'
    with socket.socket(type=socket.SOCK_DGRAM) as listener:
        listener.settimeout(60)
        listener.bind(GROUP)
        membership = socket.inet_aton(GROUP[0]) + socket.inet_aton(ADDRESS)
        listener.setsockopt(socket.IPPROTO_IP, socket.IP_ADD_MEMBERSHIP, membership)
        broker = multicast_network.broker("a", keys).start()
        alive = datagram("alive", f"tcp://{ADDRESS}:{port}")
        assert listener.recv(1000) == alive
        broker.stop()
        while (last := listener.recv(1000)) == alive:
            pass
        assert last == alive.replace(b"alive", b"dead")


@pytest.mark.timing
@pytest.mark.long
def test_a_withdrawn_address_is_forgotten_but_keeps_its_bridge(multicast_network):
    a, b, absent = multicast_network.brokers("abc")
    b.start()
    a.dial(f"{MULTICAST}?keepAliveInterval=200&interface={ADDRESS}").start()
    entry(a, state="searching")

    def is_dialed(member):
        announce(b"\xff\x00", datagram("alive", "tcp://\n:1"), datagram("alive", url(member)))
        return entries(a, address=url(member))

    until("b is dialed", lambda: is_dialed(b) and entries(a, state="connected"))
    announce(datagram("dead", url(b)))
    until("the absent broker is dialed", lambda: is_dialed(absent))
    until("its address expires", lambda: [one["address"] for one in entries(a)] == [url(b)])
    settle(a, b)
    b.stop()
    until("the search starts again", lambda: [one["state"] for one in entries(a)] == ["searching"])


@pytest.mark.long
def test_a_machine_without_a_multicast_route_is_told_once(tmp_path):
    with network_namespace(), Network(tmp_path) as network:
        a = network.broker("a", f'discovery_uri = "{MULTICAST}?keepAliveInterval=10"').dial(MULTICAST).start()
        assert "multicast route" in entry(a, state="failed", address="")["error"]
        until("the announcer complains", lambda: lines(a, "cannot announce"))
        a.stop()
        assert len(lines(a, "cannot announce")) == len(lines(a, "cannot discover")) == 1


def test_brokers_find_each_other_in_zookeeper_after_a_failover_and_an_expired_session(network):
    group = network.group("group", f'discovery_uri = "zookeeper:{PATH}"').dial(f"zookeeper:{PATH}")
    uri = f"zookeeper://{group.zookeeper}{PATH}"
    a, late = network.brokers(["a", "late"], f'discovery_uri = "{uri}"')
    # It dials nobody, so its entries are exactly the znodes.
    observer = network.broker("observer").dial(uri, allowed_addresses=["nobody"])

    def published(*members):
        expected = {url(member) for member in members}
        until(f"ZooKeeper lists {expected}", lambda: {one["address"] for one in entries(observer)} == expected)

    for member in (group, a.dial(uri), observer):
        member.start()
    published(group, a)
    group.kill_master()
    settle(a, group)
    settle(group, a)

    a.node.process.send_signal(signal.SIGSTOP)
    try:
        published(group)
    finally:
        a.node.process.send_signal(signal.SIGCONT)
    late.start()
    published(group, a, late)
    settle(a, late)
    late.stop()
    published(group, a)
