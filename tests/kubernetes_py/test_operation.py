"""Three brokers behind the proxy: every port from outside, memory limits, refused upgrades and maintenance."""

import json
import os
import signal
import ssl

import pytest
from paho.mqtt import client as mqtt

import requests
from support.kubernetes.messaging import await_service, receive, send
from support.kubernetes.namespaces import temporary_namespace
from support.kubernetes.node import NODE_ADDRESS, OUTSIDE_ADDRESS
from support.kubernetes.programs import CommandError
from support.kubernetes.release import SMALL, Release
from support.kubernetes.waiting import until

CONNECTORS = [name + tls for name in ("openwire", "stomp", "amqp", "mqtt") for tls in ("", "-tls")] + ["ws", "wss"]
VALUES = SMALL | {
    "externalService": {"enabled": True, "ports": [*CONNECTORS, "admin"]},
    "tls": {"extraHosts": [NODE_ADDRESS]},
    "resources": {"limits": {"memory": "2Gi"}},
    "config": {"mqtt_retained_bytes_max": 3_000_000},
}


@pytest.fixture(scope="module")
def release(node):
    with temporary_namespace(node, "operation") as namespace:
        release = Release(namespace)
        release.install(VALUES)
        yield release


@pytest.fixture
def authority(release, tmp_path):
    path = tmp_path / "ca.crt"
    path.write_text(release.namespace.secret(f"{release.fullname}-tls")["ca.crt"])
    return path


def connect(release, connector, authority):
    """Every connector accepts MQTT, whose client has all four transports."""
    transport = "websockets" if connector.startswith("ws") else "tcp"
    client = mqtt.Client(mqtt.CallbackAPIVersion.VERSION2, connector, transport=transport)
    client.username_pw_set(*release.login())
    if connector.endswith(("-tls", "wss")):
        client.tls_set_context(ssl.create_default_context(cafile=authority))
    client.connect(*release.address(connector), keepalive=600)
    while not client.is_connected():
        assert client.loop() == mqtt.MQTT_ERR_SUCCESS, connector
    return client


def test_every_port_follows_the_master_and_shows_the_address_of_a_client_outside(release, authority):
    api = "https://{}:{}".format(*release.address("admin"))
    login = ("admin", release.namespace.secret(f"{release.fullname}-auth")["admin-password"])

    def get(path):
        with requests.Session() as session:
            session.trust_env = False
            return session.get(api + path, auth=login, verify=authority, timeout=60)

    for master in release.brokers()[:2]:
        release.make_master(master)
        await_service(release)
        with release.namespace.node.outside():
            clients = [connect(release, connector, authority) for connector in CONNECTORS]
            until("the admin port leads to the master", lambda: get("/health/master").ok)
            assert get("/api/v1/connections").text.count(f"{OUTSIDE_ADDRESS}:") == len(CONNECTORS)
        for client in clients:
            client.disconnect()


def test_memory_limits_follow_the_container_unless_they_are_configured(release):
    command = ["bash", "/run/replicamq/chart/serve.sh", "--check-config"]
    effective = release.namespace.exec(release.master(), *command).replace('"', "")
    assert "memory_bytes_max = 256MiB" in effective
    assert "connection_bytes_max = 512MiB" in effective
    assert "mqtt_retained_bytes_max = 3000000" in effective


@pytest.mark.parametrize(
    ("changes", "reason"),
    [
        ({"mode": "standalone"}, "mode cannot change"),
        ({"zookeeper": {"replicaCount": 3}}, "zookeeper.replicaCount cannot change"),
        ({"config": {"log_format": "yaml"}}, "invalid value 'yaml'"),
    ],
)
def test_an_invalid_upgrade_changes_nothing(release, changes, reason):
    before = release.namespace.get("statefulset", release.fullname)["spec"]
    with pytest.raises(CommandError, match=reason):
        Release(release.namespace, values=VALUES).upgrade(changes)
    assert release.namespace.get("statefulset", release.fullname)["spec"] == before


def test_pods_stay_if_their_members_cannot_be_removed(release):
    containers = release.containers()
    zookeeper = release.namespace.pid(f"{release.fullname}-zookeeper-0")
    os.kill(zookeeper, signal.SIGSTOP)
    try:
        with pytest.raises(CommandError, match="Cannot shrink"):
            Release(release.namespace, values=VALUES).upgrade({"replicaCount": 1})
    finally:
        os.kill(zookeeper, signal.SIGCONT)
    assert release.containers() == containers


def test_maintenance_stops_only_the_broker_of_a_deleted_pod(release):
    namespace, containers = release.namespace, release.containers()
    replica = min(set(release.brokers()) - {release.master()})
    release.upgrade({"maintenance": True}, wait=False)
    namespace.kubectl("delete", "pod", replica)
    until("the data is accessible", lambda: namespace.exec(replica, "ls", "/var/lib/replicamq/data", check=False))
    with pytest.raises(CommandError):
        namespace.exec(replica, "replicamq", "check", "live")

    release.upgrade({"maintenance": False})
    namespace.exec(replica, "replicamq", "check", "ready")
    assert len(release.containers() & containers) == len(containers) - 1


def test_a_cluster_shrinks_below_its_old_quorum_and_grows_onto_its_old_volumes(release):
    for count in (1, 3):
        send(release, "orders", f"before {count}")
        release.upgrade({"replicaCount": count})
        await_service(release)
        assert receive(release, "orders") == f"before {count}"
        nodes = json.loads(release.namespace.exec(release.master(), "replicamq", "cluster", "nodes", "--json"))["nodes"]
        assert [node["votes"] for node in nodes] == [True] * count
