"""Listed addresses: failures, self-connection, lists of alternatives, logins and TLS."""

import signal
import socket

import pytest

from cluster_handle import free_ports
from dialing import LOGIN, entries, entry, lines, url
from support.brokers import doors
from support.brokers.nodes import replicamq, until
from support.networks.network import settle, static, table

QUICKLY = "?maxReconnectDelay=20"


def test_a_wrong_address_is_logged_once_and_dialed_until_a_broker_answers(network):
    a, b = network.brokers("ab")
    a.dial(static(*b.addresses) + QUICKLY).start()
    assert "connection refused" in entry(a, attempts=20, state="failed", address=url(b))["error"]
    assert len(lines(a, url(b))) == 1
    b.start()
    settle(a, b)
    assert entry(a, state="connected")["broker_name"] == "b"
    b.kill()
    until("the new outage is logged", lambda: len(lines(a, "connection refused")) == 2)
    assert len(lines(a, "lost its bridge")) == 1


@pytest.mark.long
def test_a_port_of_another_protocol_is_logged_once(network):
    a, b = network.brokers("ab")
    a.dial(static(b.node.address("admin")) + QUICKLY)
    b.start()
    a.start()
    assert entry(a, attempts=10, state="failed")["error"]
    assert len(lines(a, "cannot connect")) == 1


@pytest.mark.long
def test_the_own_address_is_dialed_once(network):
    a, absent = network.brokers("ab")
    a.dial(static(*a.addresses, *absent.addresses) + QUICKLY).start()
    entry(a, state="own_broker")
    entry(a, attempts=entry(a, address=url(absent))["attempts"] + 10, address=url(absent))
    assert entry(a, address=url(a))["attempts"] == 1
    assert len(lines(a, "it is this broker")) == 1
    assert a.api("network")["peers"] == []


@pytest.mark.long
def test_two_addresses_of_one_broker_keep_one_bridge(network):
    a, b, absent = network.brokers("abc")
    a.dial(f"static:({url(b)},{url(b, host='localhost')},{url(absent)}){QUICKLY}")
    b.start()
    a.start()
    until("one address is on standby", lambda: any("standby" in one["error"] for one in entries(a)))
    settle(a, b)
    before = lines(a, "connected to broker")
    entry(a, attempts=entry(a, address=url(absent))["attempts"] + 20, address=url(absent))
    assert lines(a, "connected to broker") == before
    a.bridged(b)
    b.bridged(a)


def test_a_masterslave_list_passes_a_silent_address_and_keeps_one_bridge(network):
    a, b = network.brokers("ab")
    c = network.broker("c", 'log = "debug"')
    with socket.create_server(("127.0.0.1", 0)) as silent:
        a.dial(static(silent.getsockname(), *b.addresses, *c.addresses, scheme="masterslave"))
        b.start()
        a.start()
        settle(a, b)
        c.start()
        until("c has been probed", lambda: lines(c, "client disconnected") + lines(c, "a connection"))
        assert [(one["address"], one["state"]) for one in entries(a)] == [(url(b), "connected")]
        assert not lines(a, "cannot connect")
        b.kill()
        settle(a, c)
        assert [one["address"] for one in entries(a)] == [url(c)]


@pytest.mark.long
def test_a_frozen_master_is_replaced_without_waiting_for_its_heartbeats(network):
    group = network.group("group").start()
    # Without heartbeats, only the discovery of the new master can end the old bridge.
    addresses = ",".join(f"tcp://{host}:{port}?wireFormat.maxInactivityDuration=0" for host, port in group.addresses)
    a = network.broker("a").dial(f"masterslave:({addresses})").start()
    old = entry(a, state="connected")["address"]
    frozen = group.cluster.complete()["master"]
    group.cluster.signal(frozen, signal.SIGSTOP)
    try:
        until("another node has the bridge", lambda: entry(a, state="connected")["address"] != old)
    finally:
        group.cluster.signal(frozen, signal.SIGCONT)
    group.cluster.complete()
    settle(a, group)
    a.bridged(group)
    assert len(entries(a, state="connected")) == len(entries(a)) == 1


def test_a_broker_without_client_ports_dials(network):
    a, b = network.brokers("ab")
    keys = a.node.configuration.read_text().splitlines(keepends=True)
    kept = "".join(line for line in keys if not line.startswith(("stomp", "openwire")))
    a.node.configuration.write_text('stomp = "none"\nopenwire = "none"\n' + kept)
    b.start()
    a.dial(b).node.start(ready=b"connected to broker")
    b.bridged(a)


@pytest.mark.parametrize("refusing", ["a", "b"])
def test_a_refused_login_is_logged_once_and_retried(network, tmp_path, refusing):
    for name in "ab":
        (tmp_path / f"{name}.users").write_text(f"bridge={'other' if name == refusing else LOGIN['password']}\n")
    token = 'security_token = "a-token-for-these-tests"\n'
    a, b = (network.broker(name, f'{token}users_properties = "{tmp_path}/{name}.users"') for name in "ab")
    b.start()
    a.dial(static(*b.addresses) + QUICKLY, **LOGIN).start()
    assert "password" in entry(a, attempts=5, state="failed")["error"]
    assert len(lines(a, "cannot connect")) == 1
    (tmp_path / f"{refusing}.users").write_text(f"bridge={LOGIN['password']}\n")
    {"a": a, "b": b}[refusing].node.reload()
    b.bridged(a)
    shown = a.node.command("serve", "--check-config").stdout
    assert 'password = "***"' in shown
    assert LOGIN["password"] not in shown + a.log() + b.log() + str(a.api("network"))


@pytest.mark.long
def test_a_reload_reports_that_a_new_connector_needs_a_restart(network):
    a, b = network.brokers("ab")
    a.start().dial(b).node.reload()
    assert any("network" in line for line in lines(a, "restart"))
    assert entries(a) == []


def test_tls_verifies_both_ends(network, tmp_path):
    ours, foreign = tmp_path / "ours", tmp_path / "foreign"
    for folder in (ours, foreign):
        folder.mkdir()
        doors.certificates(folder)
    keys = f'openwire = "ssl://127.0.0.1:{free_ports(1)[0]}"\ntls_client_ca = "{ours}/ca.pem"\n'
    b = network.broker("b", f'{keys}tls_certificate = "{ours}/broker.pem"\ntls_key = "{ours}/broker.key"').start()
    a = network.broker("a")
    trust = {"tls_ca": f"{ours}/ca.pem"}
    identity = {"tls_certificate": f"{ours}/orders.pem", "tls_key": f"{ours}/orders.key"}
    a.dial(url(b, "ssl"), name="good", **trust, **identity)
    a.dial(url(b, "ssl"), name="foreign", tls_ca=f"{foreign}/ca.pem", **identity)
    a.dial(url(b, "ssl", "localhost"), name="misnamed", **trust, **identity)
    a.dial(url(b, "ssl"), name="anonymous", **trust)
    forged = {"tls_certificate": f"{foreign}/orders.pem", "tls_key": f"{foreign}/orders.key"}
    a.dial(url(b, "ssl"), name="forged", **trust, **forged)
    a.dial(url(b, "ssl"), name="system", **identity)
    a.dial(url(b), name="plain").start()
    settle(a, b)
    for name, cause in [
        ("foreign", "signed by tls_ca"),
        ("misnamed", "a name in its certificate"),
        ("anonymous", "set tls_certificate"),
        ("forged", "set tls_certificate"),
        ("system", "signed by tls_ca"),
        ("plain", "tcp:// against ssl://"),
    ]:
        assert cause in entry(a, connector=name, state="failed")["error"]
    assert [bridge["name"] for bridge in b.peer(a)["bridges"]] == ["good"]


def test_tls_trusts_the_system_authorities_by_default(network, tmp_path, monkeypatch):
    doors.certificates(tmp_path)
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "ca.pem"))
    keys = f'tls_certificate = "{tmp_path}/broker.pem"\ntls_key = "{tmp_path}/broker.key"'
    b = network.broker("b", f'openwire = "ssl://127.0.0.1:{free_ports(1)[0]}"\n{keys}').start()
    settle(network.broker("a").dial(url(b, "ssl")).start(), b)


def test_an_unusable_tls_file_is_refused_at_startup(tmp_path):
    doors.certificates(tmp_path)
    for files, problem in [
        ({"tls_ca": "missing.pem"}, "tls_ca = "),
        ({"tls_ca": "ca.pem", "tls_certificate": "orders.pem", "tls_key": "broker.key"}, "the private key of"),
    ]:
        paths = {key: str(tmp_path / name) for key, name in files.items()}
        (tmp_path / "node.toml").write_text('store = "memory"' + table("network", uri="ssl://127.0.0.1:1", **paths))
        done = replicamq("serve", "--check-config", "--config", tmp_path / "node.toml")
        assert done.returncode != 0
        assert "node.toml:2: " in done.stderr
        assert problem in done.stderr
