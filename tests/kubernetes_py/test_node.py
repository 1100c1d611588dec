"""The properties of the test node on which the other tests rely."""

import os
import signal
import socket
from contextlib import closing, suppress
from http.client import HTTPConnection

import pytest

from support.kubernetes.namespaces import is_ready, temporary_namespace
from support.kubernetes.node import NODE_ADDRESS, OUTSIDE_ADDRESS
from support.kubernetes.programs import CommandError
from support.kubernetes.servers import start_server
from support.kubernetes.waiting import until

ECHO = "frontend echo\nmode http\nbind :8080\nhttp-request return content-type text/plain lf-string %[src]"


@pytest.fixture(scope="module")
def echo(node):
    """A namespace whose pod `echo` responds with the client's address."""
    script = f"echo '{ECHO}' >/data/echo.cfg && exec haproxy -n 100 -f /data/echo.cfg"
    with temporary_namespace(node, "node") as namespace:
        start_server(namespace, "echo", 8080, {"image": "localhost/haproxy:test", "args": ["sh", "-c", script]})
        yield namespace


def own_address(host, port):
    with suppress(OSError), closing(HTTPConnection(host, port, timeout=5)) as connection:
        connection.request("GET", "/")
        return connection.getresponse().read().decode()


def test_namespaces_enforce_the_restricted_level(echo):
    with pytest.raises(CommandError, match='violates PodSecurity "restricted'):
        echo.kubectl("run", "plain", "--image=localhost/pause:test", "--dry-run=server")


def test_a_volume_is_writable_only_through_the_pods_group(echo):
    volume = echo.volume("echo")
    assert (volume / "echo.cfg").exists()
    assert (volume.stat().st_uid, volume.stat().st_gid, volume.stat().st_mode & 0o002) == (0, 1000, 0)


def test_only_clients_inside_reach_services_and_pods(node, echo):
    name, pod = f"echo.{echo.name}.svc.cluster.local", echo.require("pod", "echo")["status"]["podIP"]
    interfaces = socket.if_nameindex()
    with node.inside():
        until("the Service responds", lambda: own_address(name, 8080))
        assert own_address(pod, 8080)
    with node.outside():
        assert not own_address(name, 8080)
        assert not own_address(pod, 8080)
    assert socket.if_nameindex() == interfaces


def test_a_node_port_preserves_the_address_of_a_client_outside(node, echo):
    echo.kubectl("patch", "service", "echo", "--patch", "spec: {type: NodePort, externalTrafficPolicy: Local}")
    port = echo.node_port("echo", "echo")
    with node.outside():
        assert until("the node port responds", lambda: own_address(NODE_ADDRESS, port)) == OUTSIDE_ADDRESS


def test_a_killed_container_restarts(echo):
    def last_exit():
        pod = echo.require("pod", "echo")
        return is_ready(pod) and pod["status"]["containerStatuses"][0]["lastState"].get("terminated")

    os.kill(echo.pid("echo"), signal.SIGKILL)
    assert until("the container restarts", last_exit)["exitCode"] == 128 + signal.SIGKILL
