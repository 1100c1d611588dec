"""Backups and restores, `helm test`, and the ServiceMonitor's scrape."""

import base64
import http.client
import socket
import ssl

import pytest

from support.kubernetes.messaging import await_service, receive, send
from support.kubernetes.namespaces import temporary_namespace
from support.kubernetes.programs import CommandError
from support.kubernetes.release import SMALL, Release
from support.kubernetes.rendering import find, render


@pytest.fixture(scope="module")
def standalone(node):
    with temporary_namespace(node, "options") as namespace:
        release = Release(namespace)
        release.install({"mode": "standalone"})
        yield release


def replicamq(release, *arguments):
    return release.namespace.exec(f"{release.fullname}-0", "replicamq", *arguments)


def back_up(release, job):
    """Returns the names of the backups on the volume."""
    namespace, name = release.namespace, f"{release.fullname}-backup"
    namespace.kubectl("create", "job", job, f"--from=cronjob/{name}")
    namespace.kubectl("wait", f"job/{job}", "--for=condition=complete", "--timeout=5m")
    return sorted(path.name for path in namespace.volume(name).glob("*Z"))


def helm_test(release):
    return release.namespace.helm("test", release.name, "--logs")


def test_the_settings_of_the_service_monitor_give_metrics(standalone):
    namespace = standalone.namespace
    objects = render(
        standalone.values | {"monitoring": {"serviceMonitor": {"enabled": True}}}, namespace=namespace.name
    )
    [endpoint] = find(objects, "ServiceMonitor")["spec"]["endpoints"]
    tls, login = endpoint["tlsConfig"], endpoint["basicAuth"]
    references = login["username"], login["password"], tls["ca"]["secret"]
    user, password, ca = (namespace.secret(each["name"])[each["key"]] for each in references)
    ports = namespace.require("service", f"{standalone.fullname}-headless")["spec"]["ports"]
    [port] = [each["port"] for each in ports if each["name"] == endpoint["port"]]
    address = standalone.pods()[0]["status"]["podIP"], port
    with namespace.node.inside(), socket.create_connection(address) as plain:
        scrape = http.client.HTTPConnection(*address)
        scrape.sock = ssl.create_default_context(cadata=ca).wrap_socket(plain, server_hostname=tls["serverName"])
        credentials = base64.b64encode(f"{user}:{password}".encode()).decode()
        scrape.request("GET", "/metrics", headers={"Authorization": f"Basic {credentials}"})
        assert b"\nreplicamq_master 1" in scrape.getresponse().read()
        scrape.close()


def test_helm_test_passes_only_if_a_message_gets_through(standalone):
    assert f"received through ssl://{standalone.host}:61612" in helm_test(standalone)
    assert "helm-test" not in replicamq(standalone, "queue", "list")
    replicamq(standalone, "user", "remove", "helm-test")
    with pytest.raises(CommandError, match=r"Phase:\s+Failed"):
        helm_test(standalone)
    standalone.upgrade({"connectors": {"stomp": {"enabled": False}, "stomp-tls": {"enabled": False}}})
    assert "read through the admin port" in helm_test(standalone)


@pytest.mark.timeout(1800)
def test_a_backup_outlives_its_release_and_becomes_a_cluster(release):
    release.install({"mode": "standalone", "backup": {"enabled": True, "keep": 2, "rate": "50MiB"}})
    for body in ("first", "second", "third"):
        send(release, "orders", body)
        backups = back_up(release, body)
    assert len(backups) == 2
    release.uninstall()

    restored = Release(release.namespace, "restored", SMALL)
    restored.install({"replicaCount": 1, "restore": {"claim": f"{release.fullname}-backup", "backup": backups[0]}})
    restored.upgrade({"replicaCount": 3, "restore": {"claim": ""}, "backup": {"enabled": True}})
    await_service(restored)
    send(restored, "orders", "fourth")
    assert len(back_up(restored, "cluster")) == 1
    restored.make_master(f"{restored.fullname}-1")
    await_service(restored)
    assert [receive(restored, "orders") for _ in range(3)] == ["first", "second", "fourth"]
