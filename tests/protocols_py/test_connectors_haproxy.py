"""The example in deploy/haproxy gives a cluster one address."""

import shutil
import signal
import subprocess
from pathlib import Path

import pytest

from cluster_handle import free_ports
from connectors_clients import amqp, amqp_round_trip, mqtt
from support.brokers.nodes import until
from support.lacking import not_tested

EXAMPLE = Path(__file__).resolve().parents[2] / "deploy/haproxy/haproxy.cfg"


@pytest.fixture
def proxy(cluster, tmp_path):
    """Runs the example with loopback addresses in place of its own. Returns the address for each protocol."""
    program = shutil.which("haproxy") or shutil.which("/usr/sbin/haproxy")
    if not program:
        not_tested("no HAProxy: run `make deps DEPS=tests`")
    addresses = {key: ("127.0.0.1", port) for key, port in zip(("mqtt", "amqp"), free_ports(2), strict=True)}
    text = EXAMPLE.read_text()
    for key, port in (("mqtt", 1883), ("amqp", 5672), ("admin", 8161)):
        for name, node in cluster.members.items():
            text = text.replace(f"{name}.example.com:{port}", "{}:{}".format(*node.address(key)))
        if key in addresses:
            text = text.replace(f"bind :{port}", "bind {}:{}".format(*addresses[key]))
    assert "example.com" not in text and "bind :" not in text
    (tmp_path / "haproxy.cfg").write_text(text)
    log = tmp_path / "node-haproxy.log"
    with log.open("wb") as output:
        process = subprocess.Popen([program, "-f", tmp_path / "haproxy.cfg"], stdout=output, stderr=output)
    try:
        until("HAProxy has checked the replicas", lambda: log.read_text().count("Server master/") >= 2)
        yield addresses
    finally:
        process.terminate()
        process.wait()


@pytest.mark.parametrize("number", [signal.SIGKILL, pytest.param(signal.SIGSTOP, marks=pytest.mark.long)])
def test_clients_follow_the_master_through_haproxy(cluster, proxy, name, number):
    with mqtt(proxy["mqtt"], client_id=name) as client:
        assert not client.connack()[0].session_present
        client.subscribe(name)
        client.publish(name, b"before")
        assert client.receive() == b"before"
        old_master = cluster.master()["master"]
        try:
            cluster.kill_master(number)
            assert client.connack()[0].session_present
        finally:
            cluster.run("kill-node", old_master.rsplit("-", 1)[1])
        client.publish(name, b"after")
        # The first message comes again if its acknowledgement was not committed.
        assert b"after" in (client.receive() for _ in range(2))
    with amqp(proxy["amqp"]) as connection:
        assert amqp_round_trip(connection, name, "hello") == "hello"
