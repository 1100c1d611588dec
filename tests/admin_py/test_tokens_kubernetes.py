"""Service account tokens from a real kube-apiserver, in a network namespace of its own."""

import os
import secrets
import subprocess
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest

import requests
from support.brokers import doors
from support.brokers.nodes import WAIT_SECONDS, until
from support.clients.logins import is_member, log_in, rules
from support.lacking import not_tested
from support.services.issuers import bearer, issuer_table

PROGRAMS = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "replicamq/kubernetes/bin"
URL = "https://127.0.0.1:6443"
API_SERVER = f"""kube-apiserver --etcd-servers http://127.0.0.1:2379 --bind-address 127.0.0.1
    --service-cluster-ip-range 10.96.0.0/16 --authorization-mode RBAC --token-auth-file users.csv
    --tls-cert-file broker.pem --tls-private-key-file broker.key
    --service-account-issuer {URL} --service-account-jwks-uri {URL}/openid/v1/jwks
    --service-account-key-file signing.key --service-account-signing-key-file signing.key"""


@pytest.fixture
def create(private_network, tmp_path):
    """Posts an object to the API server, as its administrator."""
    if not (PROGRAMS / "kube-apiserver").exists():
        not_tested("no kube-apiserver: run `make deps DEPS=kubernetes`")
    doors.certificates(tmp_path)
    doors.openssl(tmp_path, "genrsa", "-out", "signing.key", 2048)
    password = secrets.token_hex()
    (tmp_path / "users.csv").write_text(f"{password},root,1,system:masters\n")
    session = requests.Session()
    session.trust_env, session.verify = False, str(tmp_path / "ca.pem")
    session.headers["Authorization"] = f"Bearer {password}"

    def is_ready():
        with suppress(requests.ConnectionError):
            return session.get(f"{URL}/readyz", timeout=WAIT_SECONDS).ok

    def post(path, **body):
        response = session.post(f"{URL}/api/v1/{path}", json=body, timeout=WAIT_SECONDS)
        assert response.ok, response.text
        return response.json()

    with session, ExitStack() as stack:
        for name, *options in (["etcd"], [*API_SERVER.split(), "--advertise-address", private_network]):
            log = stack.enter_context((tmp_path / f"{name}.log").open("w"))
            process = subprocess.Popen([PROGRAMS / name, *options], cwd=tmp_path, stdout=log, stderr=log)
            stack.callback(stack.enter_context(process).kill)
        until("the API server is ready", is_ready)
        yield post


@pytest.mark.long
def test_a_service_account_logs_in(create, start_broker, tmp_path):
    def token(*audiences):
        return create("namespaces/shop/serviceaccounts/web/token", spec={"audiences": audiences})["status"]["token"]

    create("namespaces", metadata={"name": "shop"})
    create("namespaces/shop/serviceaccounts", metadata={"name": "web"})
    (tmp_path / "token").write_text(token())
    table = issuer_table(
        name="k8s",
        url=URL,
        audience="replicamq",
        bearer_file=tmp_path / "token",
        group_claims="/kubernetes.io/namespace",
        group_prefix="ns-",
    )
    keys = 'populate_jmsx_user_id = true\nmonitor_groups = "ns-shop"\n' + rules("ns-shop") + table
    node = start_broker(keys + f'tls_ca = "{tmp_path}/ca.pem"')
    assert log_in(node, None, token("replicamq")) == "k8s:system:serviceaccount:shop:web"
    assert is_member(node, "ns-shop", None, token("replicamq"))
    assert node.get("/api/v1/queues", **bearer(token("replicamq"))).status == 200
    assert "not valid" in log_in(node, None, token())
    assert "another audience" in node.log()

    untrusting = start_broker(keys)
    assert "cannot use the identity provider" in log_in(untrusting, None, token("replicamq"))
    assert "certificate" in untrusting.log()
