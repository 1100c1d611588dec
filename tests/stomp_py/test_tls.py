"""TLS: stomp.py and our own tools over it, certificates of clients, and whoever takes the wrong port."""

import select
import signal
import socket
import ssl
import subprocess
import time

from support.brokers import doors
import pytest
from cluster_handle import binary, clean_environment, free_ports

from support.clients.stomp import WAIT_SECONDS, Bare, Client, tool
from support.clients.tunnel import through_tls


def address(text):
    host, port = text.rsplit(":", 1)
    return host, int(port)


@pytest.fixture
def secured(cluster):
    """Makes stomp.py clients of the master's port with TLS; `name`: with this certificate."""
    made = []

    def make(name=None):
        made.append(Client(through_tls(address(doors.of_master(cluster, "ssl")), cluster.folder, name)))
        return made[-1]

    yield make
    for one in made:
        one.close()


@pytest.fixture
def replicamq(cluster):
    """Runs our own client; `trusting` adds the authority."""

    def run(*arguments, trusting=True):
        more = ["--tls-ca", str(cluster.folder / "ca.pem")] if trusting else []
        return tool(*arguments, *more)

    return run


def logged(cluster, text):
    """Waits until a node has logged this."""
    deadline = time.monotonic() + WAIT_SECONDS
    while not any(text in log.read_text(errors="replace") for log in cluster.folder.glob("node-*.log")):
        assert time.monotonic() < deadline, f"nobody logged {text!r}"
        select.select([], [], [], 0.05)


def test_messages_go_through_tls(secured, queue):
    one = secured()
    body = b"x" * 3_000_000
    one.send(queue, body)
    one.send(queue, "发送的消息".encode())
    one.subscribe(queue, ack="client-individual")
    frames = one.take(2)
    assert [frame.body for frame in frames] == [body, "发送的消息".encode()]
    for frame in frames:
        one.ack(frame)


def test_the_log_names_whose_certificate_a_client_showed(cluster, secured):
    one = secured("orders")
    one.connection.ack("no-such-delivery")
    assert "no-such-delivery" in one.expect_error()
    logged(cluster, "(CN=orders,O=Shop)")


@pytest.mark.restarts_broker
def test_our_own_tools_find_the_master_over_tls_and_go_on_with_the_next(cluster, replicamq, queue):
    brokers = f"failover:({','.join(f'ssl://{host}' for host in doors.of(cluster, 'ssl').values())})"
    sent = replicamq("send", "--broker", brokers, queue, "before")
    assert sent.returncode == 0, sent.stderr
    master = cluster.complete()["master"]
    cluster.kill(master)
    try:
        sent = replicamq("send", "--broker", brokers, queue, "after")
        assert sent.returncode == 0, sent.stderr
        received = replicamq("receive", "--broker", brokers, queue, "--count", 2, "--timeout", f"{WAIT_SECONDS}s")
        assert received.stdout.split() == ["before", "after"], received.stderr
    finally:
        cluster.restart(master)
    cluster.complete()


def test_an_untrusted_broker_is_told_with_the_cure(cluster, replicamq, queue):
    broker = f"ssl://{doors.of_master(cluster, 'ssl')}"
    refused = replicamq("send", "--broker", broker, queue, "x", trusting=False)
    assert refused.returncode == 1
    assert "not signed by a trusted CA" in refused.stderr and "--tls-ca" in refused.stderr, refused.stderr


def test_whoever_takes_the_wrong_port_is_told(cluster):
    with Bare(address(doors.of_master(cluster, "ssl"))) as bare:
        bare.send(b"CONNECT\naccept-version:1.2\nhost:/\n\n\0")
        assert b"connect with ssl://" in bare.rest()
    plain = cluster.clients()[cluster.master()["master"]]
    with socket.create_connection(plain, timeout=WAIT_SECONDS) as connection, pytest.raises(ssl.SSLError):
        ssl.create_default_context().wrap_socket(connection, server_hostname="localhost")
    logged(cluster, "the first bytes look like TLS")


def test_replicas_keep_every_port_closed(cluster):
    leads = cluster.complete()["master"]
    for scheme in doors.SCHEMES:
        for node, host in doors.of(cluster, scheme).items():
            if node == leads:
                socket.create_connection(address(host), timeout=5).close()
            else:
                with pytest.raises(ConnectionRefusedError):
                    socket.create_connection(address(host), timeout=5)


def standalone(cluster, tmp_path, store, **files):
    """A broker alone with one port, which wants certificates; the process and its port."""
    port = free_ports(1)[0]
    files = {"certificate": "broker.pem", "key": "broker.key", "client-ca": "ca.pem"} | files
    command = [str(binary()), "serve", "--stomp", f"ssl://127.0.0.1:{port}", "--openwire", "none", "--admin", "none"]
    command += ["--directory", str(tmp_path / "data"), "--store", store]
    for name, file in files.items():
        command += [f"--tls-{name}", str(cluster.folder / file)]
    with open(tmp_path / "log", "w") as log:
        process = subprocess.Popen(command, env=clean_environment(), stdout=log, stderr=log)
    return process, ("127.0.0.1", port)


def test_a_client_without_a_certificate_is_refused_where_it_needs_one(cluster, tmp_path, store, queue):
    folder = cluster.folder
    process, host = standalone(cluster, tmp_path, store)
    try:
        deadline = time.monotonic() + WAIT_SECONDS
        while True:
            try:
                socket.create_connection(host, timeout=5).close()
                break
            except ConnectionRefusedError:
                assert process.poll() is None and time.monotonic() < deadline, (tmp_path / "log").read_text()
                select.select([], [], [], 0.05)
        context = ssl.create_default_context(cafile=folder / "ca.pem")
        with pytest.raises(ssl.SSLError, match="(?i)certificate"):
            with context.wrap_socket(socket.create_connection(host, timeout=WAIT_SECONDS), server_hostname="127.0.0.1") as one:
                # With TLS 1.3 a client learns it only when it reads.
                one.recv(1)
        client = Client(through_tls(host, folder, "orders"))
        client.send(queue, b"hello")
        client.close()
    finally:
        process.send_signal(signal.SIGTERM)
        process.wait(WAIT_SECONDS)


def test_a_wrong_file_is_refused_with_its_key_and_the_cure(cluster, tmp_path, store):
    process, _ = standalone(cluster, tmp_path, store, key="ca.key")
    assert process.wait(WAIT_SECONDS) == 2
    log = (tmp_path / "log").read_text()
    assert "--tls-key: " in log and "the key does not match the certificate in" in log and "hint: " in log, log
