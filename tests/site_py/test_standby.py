"""The nodes of a standby site: closed ports, startup, logins, lists of servers and cluster maintenance."""

import contextlib
import socket

import pytest
from proton.utils import BlockingConnection

from cluster_handle import free_ports
from support.brokers.nodes import WAIT_SECONDS, until
from support.sites.site import SiteNode

QUEUE = "/queue/orders"
CLUSTER = pytest.param(3, marks=pytest.mark.long)


def test_only_the_primary_opens_its_ports_and_messages_follow_each_switchover(pair):
    sent = []
    for _ in range(3):
        sent += pair.primary.fill(QUEUE, 20, first=len(sent))
        assert not pair.standby.is_serving()
        pair.switchover()
    assert pair.west.drain(QUEUE) == sent


def test_the_store_of_a_standby_site_does_not_serve_without_the_site_keys(pair):
    sent = pair.east.fill(QUEUE, 5)
    pair.sync()
    pair.west.stop()
    pair.west.paired(False).start()
    until("the log explains it", lambda: "restore site_name" in pair.west.log())
    assert not pair.west.is_serving()
    pair.west.stop()
    pair.west.paired(True)
    pair.start().switchover()
    assert pair.west.drain(QUEUE) == sent


def test_a_primary_that_stops_waits_for_its_last_changes_to_be_copied(pair):
    pair.wan.freeze()
    pair.east.fill(QUEUE, 5)
    pair.east.stop()
    assert "stopping before the standby site has confirmed" in pair.east.log()


@pytest.mark.long
def test_a_standby_site_starts_in_the_background_without_its_primary(new_pair):
    site = new_pair().west
    try:
        site.run("start")
        assert site.master().get("/health/ready").status == 200
        assert not site.is_serving()
    finally:
        site.run("stop")


@pytest.mark.long
def test_an_occupied_site_port_stops_the_start(new_pair):
    node = new_pair().west.master()
    with socket.create_server(node.site_address):
        done = node.command("serve")
    assert done.returncode == 1 and "site_bind" in done.stderr


def define_admin(site, name):
    file = site.folder / "definitions.toml"
    text = f'admin_groups = ["ops"]\n[[user]]\nname = "{name}"\npassword = "{name}-secret"\ngroups = ["ops"]\n'
    file.write_text(text)
    site.run("definitions", "apply", file, "--prune")


def logins(site, name):
    return {node.get("/api/v1/site", login=(name, f"{name}-secret")).status for node in site.nodes}


def await_definitions(site, version):
    line = f"enforcing version {version} of"
    until(line, lambda: all(line in node.log() for node in site.nodes))


@pytest.mark.parametrize("size", [1, CLUSTER])
def test_the_admin_ports_of_a_standby_site_follow_the_stored_users(new_pair, size):
    pair = new_pair(nodes=(1, size)).start()
    define_admin(pair.east, "alice")
    await_definitions(pair.west, 1)
    assert logins(pair.west, "alice") == {200}
    pair.switchover()
    define_admin(pair.west, "bob")
    await_definitions(pair.east, 2)
    assert (logins(pair.east, "alice"), logins(pair.east, "bob")) == ({401}, {200})


def announced_servers(site):
    node = site.serving()
    with contextlib.closing(BlockingConnection(node.amqp_url, timeout=WAIT_SECONDS)) as connection:
        servers = connection.conn.remote_properties.get("failover-server-list", [])
    return {(server["network-host"], server["port"]) for server in servers} | {node.amqp}


@pytest.mark.parametrize("size", [1, CLUSTER])
def test_clients_are_told_the_nodes_of_both_sites_even_without_a_link(new_pair, size):
    pair = new_pair("update_cluster_clients = true", nodes=(1, size)).start()
    expected = {node.amqp for site in pair.sites for node in site.nodes}
    until("east lists both sites", lambda: announced_servers(pair.east) == expected)
    pair.switchover()
    pair.east.kill()
    pair.west.fail_over()
    if size == 1:
        pair.west.resume()
    until("west lists both sites", lambda: announced_servers(pair.west) == expected)


def local_roles(site):
    return {node.command_json("status", "--local")["site_role"] for node in site.nodes if node.is_running()}


@pytest.mark.long
def test_a_standby_cluster_is_handed_over_restarted_and_resized(new_pair):
    pair = new_pair(nodes=(1, 3)).start()
    west, sent = pair.west, pair.east.fill(QUEUE, 50)
    successor = west.replica()
    west.run("cluster", "transfer", successor.name)
    assert west.master() is successor
    for node in west.nodes:
        until("the node can stop", lambda node=node: node.command("check", "can-stop").returncode == 0)
        node.stop()
        sent += pair.east.fill(QUEUE, 10, first=len(sent))
        west.start()
    until("every node knows its role", lambda: local_roles(west) == {"standby"})

    added = SiteNode(west.folder / "west-4", "")
    shared = ("zk_address", "replicas", "broker_name", "security_token_file", "lease", "suspicion")
    added.configure(bind=f"tcp://127.0.0.1:{free_ports(1)[0]}", **{key: successor.key(key) for key in shared})
    west.nodes.append(added)
    west.paired(True)
    with west.spawn("cluster", "add", added.name, "--timeout", f"{WAIT_SECONDS}s") as adding:
        adding.stdout.readline()
        added.start()
        output = adding.communicate()[0]
    assert adding.returncode == 0, output
    west.run("cluster", "transfer", added.name)
    sent += pair.east.fill(QUEUE, 10, first=len(sent))
    pair.sync()
    west.replica().kill()
    pair.switchover()
    until("every node knows its new role", lambda: local_roles(west) == {"primary"})
    assert west.drain(QUEUE) == sent
    assert pair.east.master().command_json("status")["replicas"] == 1


@pytest.mark.long
def test_a_restarted_site_waits_for_its_peer_but_a_failover_does_not(new_pair):
    pair = new_pair(nodes=(3, 1))
    pair.start().west.kill()
    pair.east.kill()
    pair.east.start().wait(state="waiting_for_peer")
    pair.east.fail_over()
    pair.east.wait(state="waiting_for_peer")
    assert not pair.east.is_serving()
    pair.east.run("site", "resume")
    sent = pair.east.fill(QUEUE, 5)
    pair.east.fail_over()
    assert pair.east.drain(QUEUE) == sent
