"""The sample configuration is accepted, complete, and tells the true defaults."""

import re
import tomllib

import pytest


@pytest.fixture
def sample(root, tmp_path):
    """The sample, with a token where it names one that a test machine lacks."""
    token = tmp_path / "token"
    token.write_text("secret\n")
    return (root / "deploy/replicamq.toml").read_text().replace("/etc/replicamq/token", str(token))


def defaults(text):
    """The keys that stand behind a # with their default."""
    return dict(re.findall(r"^# ([a-z_]+) = (.+)$", text, re.MULTILINE))


def check(replicamq, tmp_path, text):
    path = tmp_path / "node.toml"
    path.write_text(text)
    done = replicamq("serve", "--config", path, "--check-config")
    assert done.returncode == 0, done.stderr
    return tomllib.loads(done.stdout)


def test_the_sample_is_accepted(replicamq, sample, tmp_path):
    effective = check(replicamq, tmp_path, sample)
    assert effective["node"] == "broker-1"


def test_every_key_is_explained_and_no_other(replicamq, sample):
    flags = set(re.findall(r"^\s+--([a-z-]+) <", replicamq("serve", "--help").stdout, re.MULTILINE))
    flags -= {"config", "waive"}
    explained = set(defaults(sample)) | set(tomllib.loads(sample))
    assert explained == {flag.replace("-", "_") for flag in flags}


def test_the_defaults_are_those_of_the_binary(replicamq, sample, tmp_path):
    effective = check(replicamq, tmp_path, sample)
    shown = {key: tomllib.loads(f"value = {value}")["value"] for key, value in defaults(sample).items()}
    examples = {"broker_name", "zk_password", "zk_password_file", "security_token", "web_origins"}
    examples |= {"tls_certificate", "tls_key", "tls_client_ca", "tls_client_auth", "users_file", "anonymous_access"}
    examples |= {"discovery_uri", "shared_directory", "io_threads", "definitions_file", "tls_client_crl"}
    examples |= {key for key in shown if key.startswith(("sql_", "site_"))}
    examples |= {"users_properties", "groups_properties", "certificate_login", "certificate_users"}
    examples |= {key for key in shown if key.startswith("ldap_")}
    examples |= {key for key in shown if key.startswith(("zk_tls_", "zk_sasl_", "replication_tls_", "secondary_token"))}
    examples |= {"jolokia_deny", "otlp_endpoint", "team_groups"}
    examples |= {"admin_tls_ca", "admin_groups", "operator_groups", "monitor_groups", "admin_hosts", "admin_origins"}
    examples |= {key for key in shown if key.startswith(("tls_key", "tls_sni_", "tls_truststore", "jasypt_", "anonymous_"))}
    examples |= {"admin_realm", "admin_users_properties", "admin_groups_properties"}
    examples |= {"client_login", "certificate_groups", "certificate_fallback", "strict_properties", "members"}
    wrong = {
        key: (value, effective.get(key))
        for key, value in shown.items()
        if key not in examples and str(effective.get(key)) != str(value)
    }
    assert not wrong


def test_a_wrong_key_is_refused_with_its_line(replicamq, tmp_path):
    path = tmp_path / "node.toml"
    path.write_text('node = "broker-1"\n\nzk_adress = "localhost:2181"\n')
    done = replicamq("serve", "--config", path, "--check-config")
    assert done.returncode != 0
    assert "zk_address" in done.stderr
    assert "3" in done.stderr


@pytest.mark.parametrize(
    "adapter",
    ["", '<kahaDB directory="data/kahadb"/>', '<replicatedLevelDB zkAddress="127.0.0.1:1" replicas="3"/>'],
    ids=["default", "kahadb", "replicated"],
)
def test_the_memory_store_replaces_that_of_an_activemq_xml(replicamq, tmp_path, adapter):
    inner = f"<persistenceAdapter>{adapter}</persistenceAdapter>" if adapter else ""
    (tmp_path / "activemq.xml").write_text(
        '<beans xmlns="http://www.springframework.org/schema/beans">'
        f'<broker xmlns="http://activemq.apache.org/schema/core">{inner}</broker></beans>'
    )
    checked = replicamq("serve", "--store=memory", "--config", tmp_path / "activemq.xml", "--check-config")
    assert checked.returncode == 0, checked.stderr
    assert 'store = "memory"' in checked.stdout
