"""Changes that reach a running cluster without Helm: a faulty revision, a renewed certificate and `kubectl scale`."""

import json
import ssl

import pytest

from support.kubernetes.namespaces import is_ready, temporary_namespace
from support.kubernetes.release import SMALL, Release
from support.kubernetes.waiting import until


@pytest.fixture(scope="module")
def release(node):
    with temporary_namespace(node, "rollout") as namespace:
        release = Release(namespace)
        release.install(SMALL)
        yield release


def serving(release):
    return {pod["metadata"]["name"]: pod["metadata"]["uid"] for pod in release.pods() if is_ready(pod)}


def events(release, reason):
    return [event["message"] for event in release.namespace.items("events") if event["reason"] == reason]


def test_brokers_take_a_renewed_certificate_without_a_restart(release):
    namespace, name, before = release.namespace, release.fullname, serving(release)
    old = namespace.secret(f"{name}-tls")
    namespace.kubectl("delete", "secret", f"{name}-tls")
    namespace.kubectl("create", "job", "renew", f"--from=cronjob/{name}-renew")
    until("the Secret is back", lambda: namespace.get("secret", f"{name}-tls"))
    new = namespace.secret(f"{name}-tls")
    assert new["ca.crt"] == old["ca.crt"] and new["tls.crt"] != old["tls.crt"]
    # A change to a pod makes the kubelet refresh its volumes early.
    namespace.kubectl("annotate", "pods", *before, "refreshed=true")
    ports = [(pod["status"]["podIP"], port) for pod in release.pods() for port in (8161, 61619)]
    with namespace.node.inside():
        until(
            "every port presents it",
            lambda: all(ssl.get_server_certificate(it, timeout=30) == new["tls.crt"] for it in ports),
        )
    assert serving(release) == before


def test_a_faulty_revision_stops_at_one_replica_and_an_undo_repairs_it(release):
    namespace, brokers, before = release.namespace, f"statefulset/{release.fullname}", serving(release)
    broken = {"spec": {"template": {"spec": {"containers": [{"name": "broker", "command": ["false"]}]}}}}
    namespace.kubectl("patch", brokers, "--patch", json.dumps(broken))
    [reason] = until("the rollout reports that it waits", lambda: events(release, "RolloutWaiting"))
    untouched = serving(release)
    [victim] = before.keys() - untouched.keys()
    assert reason.startswith(f"{victim} is not ready")
    assert events(release, "ReplacingPod") == [f"replacing {victim}"]

    namespace.kubectl("rollout", "undo", brokers)
    until("the pod is repaired", lambda: len(serving(release)) == 3)
    assert serving(release).items() & before.items() == untouched.items()


def test_scaling_below_the_members_is_reported_and_holds_back_a_restart(release):
    namespace, brokers = release.namespace, f"statefulset/{release.fullname}"
    namespace.kubectl("scale", brokers, "--replicas=2")
    [warning] = until("there is a warning", lambda: events(release, "TooFewPods"))
    assert "has 3 members" in warning
    until("two brokers serve", lambda: len(serving(release)) == 2)
    before = serving(release)
    namespace.kubectl("rollout", "restart", brokers)
    until("can-stop fails", lambda: "1 would remain" in namespace.logs(f"deployment/{release.fullname}-rollout"))
    assert serving(release) == before

    namespace.kubectl("scale", brokers, "--replicas=3")
    until("all pods are new", lambda: len(serving(release).items() - before.items()) == 3)
