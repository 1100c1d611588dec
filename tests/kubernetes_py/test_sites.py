"""Two releases as a primary site and its standby site, set up as the manual describes."""

import json

from cluster_handle import binary
from support.kubernetes.messaging import await_service, receive, send
from support.kubernetes.namespaces import temporary_namespace
from support.kubernetes.programs import run
from support.kubernetes.release import SMALL, Release

AUTH = "mq-replicamq-auth"


def site(release, *arguments):
    return json.loads(release.namespace.exec(release.brokers()[0], "replicamq", "site", *arguments, "--json"))


def site_values(release, files, peer_name):
    release.namespace.kubectl("create", "secret", "generic", "mq-site", f"--from-file={files}")
    return {"name": files.name, "peerName": peer_name, "existingSecret": "mq-site", "service": {"type": "ClusterIP"}}


def test_a_standby_release_attaches_upgrades_and_takes_over(node, release, tmp_path):
    files = tmp_path / "sites"
    address = release.host.replace(".", "-site.", 1)
    run(binary(), "site", "init", "east", f"west={address}", "--output", files)
    with temporary_namespace(node, "east") as namespace:
        east, west = Release(namespace), release
        east.install({"mode": "standalone"})
        await_service(east)
        send(east, "orders", "backlog")
        east.upgrade({"site": site_values(east, files / "east", "west") | {"peers": [address]}})

        west.namespace.set_secret(AUTH, east.namespace.secret(AUTH))
        standby = site_values(west, files / "west", "east") | {"role": "standby"}
        west.install(SMALL | {"site": standby, "auth": {"existingSecret": AUTH}})
        west.test()

        before = west.containers()
        west.upgrade({"config": {"log_format": "json"}})
        assert not before & west.containers()
        send(east, "orders", "after the upgrade")
        site(east, "status", "--wait=2m")

        assert site(west, "switchover", "--to=west")["role"] == "primary"
        await_service(west)
        assert [receive(west, "orders") for _ in range(2)] == ["backlog", "after the upgrade"]
        west.test()

        east.upgrade({"config": {"log_format": "json"}})
        assert site(east, "status", "--wait=2m")["role"] == "standby"
