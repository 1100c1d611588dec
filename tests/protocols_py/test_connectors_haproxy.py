"""The example in deploy/haproxy gives a cluster one address."""

import re
import select
import signal
import socket
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from pathlib import Path

import pytest

import requests
from connectors_clients import amqp, amqp_round_trip, mqtt
from support.brokers.nodes import WAIT_SECONDS, until
from support.brokers.servers import ProtocolCluster
from support.clients import stomp
from support.clients.jms import Jms, java_shell
from support.services.haproxy import haproxy, loopback_hosts

EXAMPLE = (Path(__file__).resolve().parents[2] / "deploy/haproxy/haproxy.cfg").read_text()
PROXY, *NODES = loopback_hosts(4)
# The example's ports are replaced, because a broker on this machine may hold them on every address.
MOVED = {int(port): 3700 + index for index, port in enumerate(re.findall(r"bind :(\d+)", EXAMPLE))}
USUAL = {"openwire": 61616, "stomp": 61613, "amqp": 5672, "mqtt": 1883, "admin": 8161}
PORTS = {key: MOVED[port] for key, port in USUAL.items()}


@pytest.fixture(scope="module")
def shared_cluster(tmp_path_factory):
    """Has the keys that the example's comment asks for."""
    keys = "\n".join(re.findall(r"(?m)^# +(proxy_\w+ = \S+)", EXAMPLE)).replace("10.0.0.5", PROXY)
    cluster = ProtocolCluster(tmp_path_factory.mktemp("cluster"), f"{keys}\nclient_login = false")
    for host, node in zip(NODES, cluster.members.values(), strict=True):
        for key, port in PORTS.items():
            old = "{}:{}".format(*node.address(key))
            for file in (node.configuration, cluster.folder / "cluster.env"):
                file.write_text(file.read_text().replace(old, f"{host}:{port}"))
    with cluster:
        yield cluster


@pytest.fixture
def proxy(cluster, tmp_path):
    """Runs the example with loopback addresses in place of its own. Returns the address for each protocol."""
    text = re.sub(r":(\d+)", lambda port: f":{MOVED[int(port[1])]}", EXAMPLE)
    text = re.sub(r"(# )?bind :", f"bind {PROXY}:", text).replace("mode tcp", f"mode tcp\n    source {PROXY}")
    for name, host in zip(cluster.members, NODES, strict=True):
        text = text.replace(f"{name}.example.com", host)
    assert "example.com" not in text
    with haproxy(tmp_path, text) as log:
        until("HAProxy has checked the replicas", lambda: log.read_text().count("Server master/") >= 2)
        yield {key: (PROXY, port) for key, port in PORTS.items()}


@pytest.fixture
def shell():
    with java_shell() as started:
        yield started


def amqp_nodes(address):
    with amqp(address) as connection:
        servers = connection.conn.remote_properties.get("failover-server-list", [])
        return {(server["network-host"], server["port"]) for server in servers}


def record(listener, address):
    """Relays one client to the address, and returns what the server sent."""
    received = b""
    listener.settimeout(WAIT_SECONDS)
    with listener.accept()[0] as client, socket.create_connection(address) as server, suppress(ConnectionError):
        while (ready := select.select([client, server], [], [], WAIT_SECONDS)[0]) and (data := ready[0].recv(65536)):
            if ready[0] is server:
                received += data
            (client if ready[0] is server else server).sendall(data)
    return received


def openwire_nodes(shell, address):
    """The addresses that a JMS client is sent."""
    with socket.create_server(("127.0.0.1", 0)) as listener, ThreadPoolExecutor() as pool:
        received = pool.submit(record, listener, address)
        Jms(shell, "failover:(tcp://{}:{})".format(*listener.getsockname())).close()
        return {(host.decode(), int(port)) for host, port in re.findall(rb"tcp://([\d.]+):(\d+)", received.result())}


@pytest.mark.long
def test_only_direct_clients_are_sent_the_nodes(cluster, proxy, shell):
    master = NODES[list(cluster.members).index(cluster.master()["master"])]
    direct = {(host, PORTS["amqp"]) for host in NODES}
    until("the direct ports are listed", lambda: amqp_nodes((master, PORTS["amqp"])) == direct)
    assert amqp_nodes(proxy["amqp"]) == set()
    assert openwire_nodes(shell, (master, PORTS["openwire"])) == {(host, PORTS["openwire"]) for host in NODES}
    # BrokerInfo has the broker's own URL, to which clients do not connect.
    assert openwire_nodes(shell, proxy["openwire"]) == {(master, PORTS["openwire"])}


def client_hosts(cluster, proxy):
    """The protocol and host of each connection, from the API behind the proxy."""
    url = "http://{}:{}/api/v1/connections".format(*proxy["admin"])
    with requests.Session() as session:
        session.trust_env = False
        listed = session.get(url, auth=cluster.members["broker-1"].login, timeout=WAIT_SECONDS).json()
    return {(one["protocol"], one["address"].split(":")[0]) for one in listed["connections"]}


@pytest.mark.parametrize("number", [signal.SIGKILL, pytest.param(signal.SIGSTOP, marks=pytest.mark.long)])
def test_clients_follow_the_master_through_haproxy(cluster, proxy, shell, name, number):
    with mqtt(proxy["mqtt"], client_id=name) as client:
        jms = Jms(shell, "failover:(tcp://{}:{})".format(*proxy["openwire"]))
        assert not client.connack()[0].session_present
        client.subscribe(name)
        client.publish(name, b"before")
        assert client.receive() == b"before"
        old_master = cluster.master()["master"]
        try:
            cluster.signal(old_master, number)
            assert client.connack()[0].session_present
        finally:
            cluster.run("kill-node", old_master.rsplit("-", 1)[1])
        client.publish(name, b"after")
        # The first message comes again if its acknowledgement was not committed.
        assert b"after" in (client.receive() for _ in range(2))
        jms("send", f"/queue/{name}.jms", "from JMS")
        with amqp(proxy["amqp"]) as connection, closing(stomp.Client(proxy["stomp"])) as consumer:
            assert amqp_round_trip(connection, name, "hello") == "hello"
            consumer.subscribe(f"/queue/{name}.jms")
            assert consumer.bodies(1) == [b"from JMS"]
            assert client_hosts(cluster, proxy) == {(key, "127.0.0.1") for key in PORTS if key != "admin"}
