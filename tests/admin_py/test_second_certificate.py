"""Clients get the certificate for the name that they ask for."""

import socket
import ssl
from contextlib import suppress

import pytest

from cluster_handle import free_ports
from support.brokers import doors
from support.brokers.nodes import replicamq, until
from support.failover.observe import problems


@pytest.fixture
def keys(tmp_path):
    doors.authority(tmp_path)
    doors.issue(tmp_path, "tls", "subjectAltName=DNS:internal,IP:127.0.0.1")
    doors.issue(tmp_path, "tls_sni", "subjectAltName=DNS:*.example.com")
    files = {"certificate": "pem", "key": "key"}
    return {f"{name}_{key}": tmp_path / f"{name}.{files[key]}" for name in ("tls", "tls_sni") for key in files}


def test_each_name_is_verified_and_a_renewal_applies(start_broker, tmp_path, keys):
    (port,) = free_ports(1)
    start_broker(f'mqtt = "ssl://127.0.0.1:{port}"\n' + "".join(f'{key} = "{path}"\n' for key, path in keys.items()))
    context = ssl.create_default_context(cafile=tmp_path / "ca.pem")

    def verifies(name):
        with socket.create_connection(("127.0.0.1", port)) as plain, suppress(ssl.SSLCertVerificationError):
            context.wrap_socket(plain, server_hostname=name).close()
            return True
        return False

    assert all(map(verifies, ["mq.example.com", "internal", "127.0.0.1"])) and not verifies("mq.example.org")
    doors.issue(tmp_path, "tls_sni", "subjectAltName=DNS:mq.example.org")
    until("the renewed certificate is served", lambda: verifies("mq.example.org"))


def test_a_missing_or_foreign_key_is_refused(keys):
    for key, reason in ((None, "only one of"), (keys["tls_key"], "does not match")):
        flags = [f"--{name.replace('_', '-')}={path}" for name, path in (keys | {"tls_sni_key": key}).items() if path]
        done = replicamq("serve", "--check-config", "--stomp=ssl://127.0.0.1:0", *flags)
        assert done.returncode and reason in done.stderr and "tls_sni_key" in done.stderr.replace("-", "_")


@pytest.mark.parametrize("fault", ["old key", "missing key"])
def test_an_unusable_renewal_is_a_problem_until_it_is_corrected(start_broker, tmp_path, keys, fault):
    (port,) = free_ports(1)
    settings = "".join(f'{key} = "{keys[key]}"\n' for key in ("tls_certificate", "tls_key"))
    node = start_broker(f'mqtt = "ssl://127.0.0.1:{port}"\n{settings}')
    before = keys["tls_certificate"].read_text()

    def serves(certificate):
        return ssl.get_server_certificate(("127.0.0.1", port)).split() == certificate.split()

    if fault == "missing key":
        keys["tls_key"].unlink()
    keys["tls_sni_certificate"].replace(keys["tls_certificate"])
    summary = until("the file is reported", lambda: problems(node).get("tls_file_unusable"))
    assert str(keys["tls_key"]) in summary and node.command_json("status")["node"] in summary
    assert serves(before)
    keys["tls_sni_key"].replace(keys["tls_key"])
    until("the renewed certificate is served", lambda: serves(keys["tls_certificate"].read_text()))
    until("the problem has ended", lambda: "tls_file_unusable" not in problems(node))


def test_an_issuers_unusable_authority_is_a_problem_until_a_reload_drops_it(start_broker, tmp_path, keys):
    ca, (port,) = tmp_path / "ca.pem", free_ports(1)
    issuer = f'[[issuer]]\nname = "a"\nurl = "https://127.0.0.1:{port}"\naudience = "mq"\n'
    node = start_broker(f'{issuer}tls_ca = "{ca}"\n')
    ca.unlink()
    assert str(ca) in until("the file is reported", lambda: problems(node).get("tls_file_unusable"))
    node.configuration.write_text(node.configuration.read_text().split("tls_ca")[0])
    node.reload()
    until("the problem has ended", lambda: "tls_file_unusable" not in problems(node))
