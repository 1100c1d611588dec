"""Generated secrets are created once, however the chart is applied."""

import json

import pytest

from support.kubernetes.messaging import await_service, receive, send
from support.kubernetes.programs import CommandError
from support.kubernetes.release import SMALL
from support.kubernetes.waiting import until

SERVERS = "broker,zookeeper,proxy"


def generated(release):
    return {suffix: release.namespace.secret(f"{release.fullname}-{suffix}") for suffix in ("auth", "tls", "ca")}


def apply_rendered(release):
    namespace = release.namespace

    def jobs_succeeded():
        jobs = {job["metadata"]["name"]: job["status"] for job in namespace.items("jobs")}
        assert not [name for name, status in jobs.items() if status.get("failed")]
        return jobs and all(status.get("succeeded") for status in jobs.values())

    namespace.kubectl("delete", "jobs", "--selector=app.kubernetes.io/component=hook")
    namespace.kubectl("apply", "--filename=-", stdin=release.template(SMALL))
    until("the Jobs succeed", jobs_succeeded)


def test_secrets_and_messages_survive_an_upgrade_and_a_reinstallation(release):
    release.install(SMALL)
    send(release, "orders", "kept")
    original, containers = generated(release), release.containers(SERVERS)
    assert len(set(original["auth"].values())) == len(original["auth"])

    release.upgrade({"auth": {"users": [{"name": "app"}, {"name": "shop"}]}})
    shop = release.login("shop")
    original["auth"]["user-shop"] = shop[1]
    assert generated(release) == original
    assert release.containers(SERVERS) == containers
    send(release, "orders", "also kept", shop)

    release.uninstall()
    release.install()
    assert generated(release) == original
    assert [receive(release, "orders", shop) for _ in range(2)] == ["kept", "also kept"]


def test_applying_the_rendered_chart_again_changes_nothing(release):
    apply_rendered(release)
    send(release, "orders", "kept")
    original, containers = generated(release), release.containers(SERVERS)

    apply_rendered(release)
    assert generated(release) == original
    assert release.containers(SERVERS) == containers
    assert receive(release, "orders") == "kept"


def test_another_zookeeper_password_is_refused_until_the_ensemble_is_replaced(release):
    kubectl = release.namespace.kubectl
    release.install(SMALL)
    send(release, "orders", "kept")
    containers = release.containers(SERVERS)
    for patch in ({"data": {"zk-password": None}}, {"stringData": {"zk-password": "another"}}):
        kubectl("patch", "secret", f"{release.fullname}-auth", "--patch", json.dumps(patch))
        with pytest.raises(CommandError, match="zk-password is missing, or"):
            release.upgrade()
        assert generated(release)["auth"].get("zk-password") in (None, "another")
    assert release.containers(SERVERS) == containers

    release.uninstall()
    kubectl("delete", "pvc", "--selector=app.kubernetes.io/component=zookeeper")
    release.install()
    assert receive(release, "orders") == "kept"


def test_another_ca_is_refused_except_during_maintenance(release):
    kubectl = release.namespace.kubectl
    release.install(SMALL)
    first = [f"--from-literal={key}={value}" for key, value in generated(release)["tls"].items()]
    kubectl("create", "secret", "generic", "company-tls", *first)
    release.upgrade({"tls": {"existingSecret": "company-tls"}})
    send(release, "orders", "kept")

    kubectl("delete", "secret", f"{release.fullname}-tls", f"{release.fullname}-ca")
    with pytest.raises(CommandError, match="do not trust the CA"):
        release.upgrade({"tls": {"existingSecret": ""}})
    release.upgrade({"maintenance": True}, wait=False)
    kubectl("delete", "pod", "--selector=app.kubernetes.io/component=broker")
    release.upgrade({"maintenance": False})
    assert receive(release, "orders") == "kept"


def test_the_token_changes_in_three_upgrades(release):
    release.install(SMALL)
    send(release, "orders", "kept")
    with pytest.raises(CommandError, match="do not accept the new token"):
        release.upgrade({"auth": {"tokenKey": "token-2"}})
    for first, second in (("token", "token-2"), ("token-2", "token"), ("token-2", "")):
        release.upgrade({"auth": {"tokenKey": first, "secondaryTokenKey": second}})
    assert receive(release, "orders") == "kept"
    with pytest.raises(CommandError, match="do not accept the new token"):
        release.upgrade({"auth": {"tokenKey": "token"}})


def test_a_changed_password_applies_without_an_upgrade(release):
    release.install({"mode": "standalone"})
    old, patch = release.login(), json.dumps({"stringData": {"user-app": "another"}})
    release.namespace.kubectl("patch", "secret", f"{release.fullname}-auth", "--patch", patch)
    await_service(release)
    send(release, "orders", "both work", old)
    assert receive(release, "orders") == "both work"


def test_a_standalone_release_keeps_its_secrets_and_messages_as_a_cluster(release):
    release.install({"mode": "standalone"})
    login = release.login()
    send(release, "orders", "kept")
    with pytest.raises(CommandError, match="uninstall the release"):
        release.upgrade(SMALL | {"mode": "replicated"})
    release.uninstall()
    release.install()
    release.make_master(f"{release.fullname}-1")
    await_service(release, login)
    assert receive(release, "orders", login) == "kept"
