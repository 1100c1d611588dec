"""`replicamq kubernetes secrets` against the API server, with no more rights than the chart grants."""

import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest

from cluster_handle import binary, clean_environment
from support.kubernetes.node import NODE_ADDRESS
from support.kubernetes.waiting import until

TLS = ("--tls-secret=tls", "--ca-secret=ca", "--host=*.mq.test", "--host=127.0.0.1")


@pytest.fixture
def secrets(namespace, tmp_path):
    """Runs the command, checks its exit code and returns its log."""
    roles = {"create": ["--verb=create"], "own": ["--verb=get,update"]}
    roles["own"] += [f"--resource-name={name}" for name in ("auth", "tls", "ca")]
    for role, rights in roles.items():
        namespace.kubectl("create", "role", role, "--resource=secrets", *rights)
        namespace.kubectl("create", "rolebinding", role, "--role", role, f"--serviceaccount={namespace.name}:default")
    root = until("the API's CA is published", lambda: namespace.get("configmap", "kube-root-ca.crt"))
    (tmp_path / "ca.crt").write_text(root["data"]["ca.crt"])
    (tmp_path / "token").write_text(namespace.kubectl("create", "token", "default"))
    (tmp_path / "namespace").write_text(namespace.name)
    variables = clean_environment() | {"KUBERNETES_SERVICE_HOST": NODE_ADDRESS, "KUBERNETES_SERVICE_PORT": "6443"}

    def run(*arguments, code=0):
        command = [binary(), "kubernetes", "secrets", "--service-account", tmp_path, *arguments]
        with namespace.node.inside():
            done = subprocess.run(command, env=variables, capture_output=True, text=True, timeout=120)
        assert done.returncode == code, done.stderr
        return done.stderr

    return run


def verify(tls, host, folder):
    (folder / "trusted.pem").write_text(tls["ca.crt"])
    command = ["openssl", "verify", "-x509_strict", "-CAfile", folder / "trusted.pem", "-verify_hostname", host]
    subprocess.run(command, input=tls["tls.crt"], text=True, check=True)


def test_concurrent_runs_add_their_keys_and_agree_on_one_ca(namespace, secrets, tmp_path):
    namespace.kubectl("create", "secret", "generic", "auth", "--from-literal=token=chosen")
    common = ("--random=auth/token", "--literal=auth/user=a=ü", "--label=team=orders", *TLS)
    with ThreadPoolExecutor(4) as pool:
        log = "".join(pool.map(lambda number: secrets(f"--random=auth/key-{number}", *common), range(4)))
    auth = namespace.secret("auth")
    assert (auth.pop("token"), auth.pop("user")) == ("chosen", "a=ü")
    assert [len(value) for value in set(auth.values())] == [64] * 4
    assert not any(value in log for value in auth.values())
    assert log.count("created a CA") == log.count("issued a certificate") == 1
    assert len(namespace.items("secrets", "team=orders")) == 2
    verify(namespace.secret("tls"), "pod-7.mq.test", tmp_path)

    before = namespace.items("secrets")
    secrets("--random=auth/key-0", *common)
    assert namespace.items("secrets") == before
    assert "403 Forbidden" in secrets("--random=other/token", code=1)


def test_a_certificate_is_renewed_only_by_its_own_ca(namespace, secrets, tmp_path):
    secrets(*TLS)
    first = namespace.secret("tls")
    assert "did not name mq.example.com" in secrets(*TLS, "--host=mq.example.com")
    second = namespace.secret("tls")
    assert second["ca.crt"] == first["ca.crt"] and second["tls.key"] != first["tls.key"]
    verify(second, "mq.example.com", tmp_path)

    namespace.kubectl("delete", "secret", "ca")
    secrets(*TLS)
    assert "restore it" in secrets(*TLS, "--renew", code=1)
    assert namespace.secret("tls") == second and not namespace.get("secret", "ca")
