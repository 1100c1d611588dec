"""`replicamq cluster init`."""

import json
import re
import shutil
import ssl
import stat
import subprocess
import tomllib

import pytest
import stomp

from background import shell_in
from cluster_handle import caught_up, wait_for_port
from support.brokers.nodes import until
from support.clients.stomp import Client
from support.namespace import network_namespace

INIT = ("cluster", "init", "--zk-address", "127.0.0.1", "--output", "out")


@pytest.fixture
def shell(tmp_path):
    with shell_in(tmp_path) as shell:
        yield shell


@pytest.fixture
def zookeeper(tmp_path):
    """On port 2181 of a network namespace, in which the generated ports are free."""
    settings = f"tickTime=500\ndataDir={tmp_path}/zk\nclientPort=2181\nadmin.enableServer=false\n"
    (tmp_path / "zoo.cfg").write_text(settings)
    command = ["java", "-Xmx128m", "-XX:TieredStopAtLevel=1", "-cp", "/usr/share/java/zookeeper.jar"]
    command += ["org.apache.zookeeper.server.ZooKeeperServerMain", tmp_path / "zoo.cfg"]
    with network_namespace(), subprocess.Popen(command, stderr=subprocess.DEVNULL) as server:
        try:
            wait_for_port(2181, server)
            yield
        finally:
            server.kill()


def contents(folder):
    return {str(path.relative_to(folder)): path.read_bytes() for path in folder.rglob("*") if path.is_file()}


def test_a_cluster_runs_from_the_generated_files(zookeeper, shell, tmp_path):
    etc = tmp_path / 'e"t c'
    init = (*INIT, "127.0.0.1", "127.0.0.2,127.0.0.1", "--tls", "all")
    init += ("--config-directory", etc, "--data-directory", tmp_path / "data")
    shell.run(*init)
    # A certificate from a later run must be accepted by the earlier nodes.
    shutil.rmtree(tmp_path / "out/broker-3")
    output = shell.run(*init)
    for number in (1, 2, 3):
        shutil.copytree(tmp_path / f"out/broker-{number}", etc, dirs_exist_ok=True)
        shell.run("start", "--config", etc / f"broker-{number}.toml")

    def with_tls(hosts, **options):
        connection = stomp.Connection12(hosts, **options)
        connection.set_ssl(hosts, ca_certs=str(etc / "ca.pem"), ssl_version=ssl.PROTOCOL_TLS_CLIENT)
        return connection

    def status():
        answer = shell.spawn("status", "--json", "--config", etc / "broker-3.toml").communicate()[0]
        return answer.startswith("{") and caught_up(json.loads(answer)) and json.loads(answer)

    master = until("every replica is in sync", status)["master"]
    assert shell.run("status", "--config", etc / "broker-2.toml").count(" required") == 3
    addresses = [(host, int(port)) for host, port in re.findall(r"ssl://([\d.]+):(\d+)", output)]
    assert addresses == [("127.0.0.1", 61617), ("127.0.0.2", 61617), ("127.0.0.1", 61627)]
    shell.run("check", "ready", "--wait", "1m", "--config", etc / f"{master}.toml")

    host, port = addresses[int(master[-1]) - 1]
    # The broker's stop ends this connection. If stomp.py ended it, two threads could free the same TLS buffer.
    Client((host, port - 3), make=with_tls).send("/queue/orders", "replicated")
    shell.run("stop", "--config", etc / f"{master}.toml")
    uri = re.search(r"failover:\S+", output)[0]
    received = shell.run("receive", "/queue/orders", "--count", 1, "--broker", uri, "--tls-ca", etc / "ca.pem")
    assert "replicated" in received.splitlines()


@pytest.mark.long
def test_nodes_of_a_later_run_can_be_added(zookeeper, shell, tmp_path):
    etc = tmp_path / "etc"
    config = ("--config", etc / "broker-1.toml")

    def is_settled():
        nodes = json.loads(shell.run("cluster", "nodes", "--json", *config))["nodes"]
        return all(node["votes"] and not node["change"] for node in nodes)

    for count in (1, 2, 3):
        shell.run(*INIT, *["127.0.0.1"] * count, "--config-directory", etc, "--data-directory", tmp_path / "data")
        node = f"broker-{count}"
        shutil.copytree(tmp_path / "out" / node, etc, dirs_exist_ok=True)
        if count > 1:
            shell.run("cluster", "add", node, "--no-wait", *config)
        shell.run("start", "--config", etc / f"{node}.toml")
        shell.run("check", "ready", "--wait", "1m", "--config", etc / f"{node}.toml")
        until("the node votes", is_settled)
    assert json.loads(shell.run("status", "--json", *config))["replicas"] == 3


def test_each_node_gets_its_own_files(shell, tmp_path):
    output = shell.run(*INIT, "east=MQ1.example.com", "192.0.2.7", "[2001:db8::1]")
    out = tmp_path / "out"
    token = (out / "token").read_text().strip()
    assert len(token) == 64 and token not in output
    assert "failover:(tcp://mq1.example.com:61616,tcp://192.0.2.7:61616,tcp://[2001:db8::1]:61616)" in output
    modes = {path.name: stat.S_IMODE(path.stat().st_mode) for path in [out, out / "ca.key", *(out / "east").iterdir()]}
    public = dict.fromkeys(["east.toml", "east.env", "east.pem", "ca.pem"], 0o644)
    assert modes == public | {"out": 0o700, "ca.key": 0o600, "east.key": 0o600, "token": 0o600}

    for node, check, host, interface in [
        ("east", "-verify_hostname", "mq1.example.com", "0.0.0.0"),
        ("broker-2", "-verify_ip", "192.0.2.7", "0.0.0.0"),
        ("broker-3", "-verify_ip", "2001:db8::1", "[::]"),
    ]:
        keys = tomllib.loads((out / node / f"{node}.toml").read_text())
        assert (keys["hostname"], keys["replicas"], keys["admin"]) == (host, 3, f"https://{interface}:8161")
        assert (out / node / "token").read_text().strip() == token
        for purpose in ("sslserver", "sslclient"):
            verify = ["openssl", "verify", "-x509_strict", "-purpose", purpose, check, host, "-CAfile", "ca.pem"]
            subprocess.run([*verify, f"{node}.pem"], cwd=out / node, check=True)
    assert len({path.read_text() for path in out.rglob("*.key")}) == 4


def test_a_second_run_only_adds_nodes(shell, tmp_path):
    out = tmp_path / "out"
    shell.run(*INIT, "a")
    before = contents(out)
    assert "odd number" in shell.run(*INIT, "a", "b")
    after = contents(out)
    assert before.items() < after.items()
    assert (after["broker-2/token"], after["broker-2/ca.pem"]) == (before["token"], before["ca.pem"])

    for arguments in (["c", "a", "b"], ["a", "b", "c", "--zk-path", "/other"], ["a", "b", "c", "--tls", "off"]):
        assert "but would now be" in shell.run(*INIT, *arguments, status=1)
    assert contents(out) == after
    (out / "ca.key").write_bytes(before["broker-1/broker-1.key"])
    assert "restore both files" in shell.run(*INIT, "a", "b", "c", status=1)
    (out / "token").unlink()
    assert "token is missing" in shell.run(*INIT, "other=c", status=1)


def test_without_tls_the_configuration_needs_no_certificates(shell, tmp_path):
    folder = tmp_path / "out/broker-1"
    shell.run(*INIT, "localhost", "--tls", "off", "--config-directory", folder)
    assert sorted(contents(tmp_path / "out")) == ["broker-1/broker-1.toml", "broker-1/token", "token"]
    assert 'admin = "tcp://localhost:8161"' in shell.run(
        "serve", "--check-config", "--config", folder / "broker-1.toml"
    )


@pytest.mark.parametrize(
    ("hosts", "status", "reason"),
    [
        ("a:61616", 2, "not a host name"),
        ("a,,b", 2, "not a host name"),
        ("0.0.0.0", 2, "cannot connect"),
        ("../up=a", 2, "../up"),
        ("broker-2=a,b", 1, "two nodes are named broker-2"),
        ("ca=a", 1, "collide"),
        ("localhost,b,c", 1, "cannot reach localhost"),
        ("a,b,c,d,e,f,g,h,i,j", 1, "at most 9"),
    ],
)
def test_bad_hosts_are_refused_before_anything_is_written(shell, tmp_path, hosts, status, reason):
    assert reason in shell.run(*INIT, hosts, status=status)
    assert list(tmp_path.iterdir()) == []
