"""The chart with one broker, with a SQL database, and with a ZooKeeper and Secrets that it did not create."""

import os
import secrets
import signal
import ssl
from contextlib import closing

import pytest
import stomp

import requests
from support.brokers import doors
from support.clients.stomp import Client
from support.kubernetes.messaging import await_service, receive, send
from support.kubernetes.namespaces import is_ready, temporary_namespace
from support.kubernetes.node import NODE_ADDRESS
from support.kubernetes.release import SMALL
from support.kubernetes.servers import start_postgres, start_zookeeper
from support.kubernetes.waiting import until

# These characters are special to the shell, sed, TOML or Kubernetes.
PASSWORD = "a \"b\" 'c' $(POD) &#/ü"
PUBLISHED = {"enabled": True, "ports": ["stomp-tls", "admin"]}


@pytest.fixture
def zookeeper(node):
    """The values for a ZooKeeper in another namespace."""
    with temporary_namespace(node, "zookeeper") as namespace:
        yield {"external": {"address": start_zookeeper(namespace)}}


def roles(release):
    return sorted(node["role"] for node in release.status().get("members", []))


def kill_master(release):
    os.kill(release.namespace.pid(release.master()), signal.SIGKILL)


def send_from_outside(release, authority, login, body):
    def with_tls(hosts, **options):
        connection = stomp.Connection12(hosts, **options)
        connection.set_ssl(hosts, ca_certs=str(authority), ssl_version=ssl.PROTOCOL_TLS_CLIENT)
        return connection

    with release.namespace.node.outside():
        client = Client(release.address("stomp-tls"), make=with_tls, username=login[0], passcode=login[1])
    with closing(client):
        client.send("/queue/orders", body)


def list_queues(release, authority, login):
    host, port = release.address("admin")
    with release.namespace.node.outside(), requests.Session() as session:
        session.trust_env = False
        return session.get(f"https://{host}:{port}/api/v1/queues", auth=login, verify=authority, timeout=60)


def test_a_standalone_broker_is_secured_and_keeps_its_messages(release, namespace, tmp_path):
    release.install({"mode": "standalone", "externalService": PUBLISHED, "tls": {"extraHosts": [NODE_ADDRESS]}})
    assert release.brokers() == ["mq-replicamq-0"]
    assert not release.pods("zookeeper,proxy,rollout")
    release.test()

    authority = tmp_path / "ca.crt"
    authority.write_text(namespace.secret("mq-replicamq-tls")["ca.crt"])
    send_from_outside(release, authority, release.login(), "kept")
    with pytest.raises(AssertionError, match="login denied"):
        send(release, "orders", "refused", ("app", "guess"))
    administrator = ("admin", namespace.secret("mq-replicamq-auth")["admin-password"])
    assert "orders" in list_queues(release, authority, administrator).text
    assert list_queues(release, authority, None).status_code == 401

    before = release.containers()
    release.upgrade({"config": {"log_format": "json"}})
    assert release.containers().isdisjoint(before)
    assert receive(release, "orders") == "kept"


def test_two_brokers_share_a_postgresql_database(release, namespace):
    address = start_postgres(namespace, PASSWORD)
    namespace.set_secret("database", {"secret": PASSWORD})
    login = {"user": "activemq", "existingSecret": "database", "passwordKey": "secret"}
    url = f"postgres://{address}/activemq?sslmode=disable"
    release.install(SMALL | {"mode": "sql", "sql": {"url": url, **login}})
    until("there is a standby", lambda: roles(release) == ["master", "standby"])
    assert not release.pods("zookeeper")
    send(release, "orders", "first")
    send(release, "orders", "second")
    assert namespace.exec("postgres", "psql", "activemq", "-Atc", "SELECT count(*) FROM activemq_msgs") == "2\n"

    before = release.containers()
    kill_master(release)
    until("the killed broker is back", lambda: release.containers() != before and all(map(is_ready, release.pods())))
    await_service(release)
    assert receive(release, "orders") == "first"

    before = release.containers()
    release.upgrade({"config": {"log_format": "json"}})
    assert release.containers().isdisjoint(before)
    assert receive(release, "orders") == "second"


def test_a_cluster_uses_an_existing_ensemble_and_existing_secrets(release, namespace, zookeeper, tmp_path):
    domain = f"{namespace.name}.svc.cluster.local"
    names = f"DNS:*.{domain},DNS:*.mq-replicamq-headless.{domain},DNS:localhost,IP:127.0.0.1,IP:{NODE_ADDRESS}"
    doors.authority(tmp_path)
    doors.issue(tmp_path, "broker", f"subjectAltName={names}")
    files = {"tls.crt": "broker.pem", "tls.key": "broker.key", "ca.crt": "ca.pem"}
    keys = ("token", "zk-password", "admin-password", "monitor-password", "test-password", "user-app")
    logins = {key: secrets.token_hex() for key in keys}
    namespace.set_secret("certificate", {key: (tmp_path / file).read_text() for key, file in files.items()})
    namespace.set_secret("logins", logins)
    # `kubectl create secret --from-file` keeps the file's final newline.
    namespace.set_secret("shop", {"password": PASSWORD + "\n"})

    auth = {"existingSecret": "logins", "users": [{"name": "app"}, {"name": "shop", "existingSecret": "shop"}]}
    tls = {"existingSecret": "certificate"}
    release.install(SMALL | {"zookeeper": zookeeper, "auth": auth, "tls": tls, "externalService": PUBLISHED})
    assert roles(release) == ["master", "replica", "replica"]
    assert not release.pods("zookeeper")
    assert not any(namespace.get("secret", f"mq-replicamq-{suffix}") for suffix in ("auth", "tls", "ca"))
    send_from_outside(release, tmp_path / "ca.pem", ("shop", PASSWORD), "hello")
    assert "orders" in list_queues(release, tmp_path / "ca.pem", ("admin", logins["admin-password"])).text

    epoch = release.status()["epoch"]
    kill_master(release)
    until("a new epoch begins", lambda: release.status().get("epoch", 0) > epoch)
    await_service(release, ("shop", PASSWORD))
    assert receive(release, "orders", ("app", logins["user-app"])) == "hello"

    namespace.set_secret("shop", {"password": "rotated"})
    release.upgrade()
    send(release, "orders", "accepted", ("shop", "rotated"))
    with pytest.raises(AssertionError, match="login denied"):
        send(release, "orders", "refused", ("shop", PASSWORD))
