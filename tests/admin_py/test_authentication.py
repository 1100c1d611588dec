"""Logins from the users file, ActiveMQ's properties files and client certificates, and the limit on failed ones."""

import json
import re
import socket
import ssl
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest

from cluster_handle import free_ports
from support.brokers import doors
from support.brokers.nodes import Standalone, replicamq
from support.clients.defining import definitions
from support.clients.logins import Tls, add_user, is_member, java_logins, log_in, rules

WRONG = "the password is wrong"


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    folder = tmp_path_factory.mktemp("users")
    (folder / "users").write_text(
        replicamq("hash-password", "shop", "--groups", "orders, billing", stdin="secret").stdout
        + replicamq("hash-password", "plain", stdin="secret").stdout
    )
    (folder / "users.properties").write_bytes(
        "# from ActiveMQ\r\nlegacy=pa:ss\r\njürgen = größe\r\nvictim=v".encode("latin-1")
    )
    (folder / "groups.properties").write_text("admins=legacy, shop\n")
    keys = f"""
        users_file = "{folder}/users"
        users_properties = "{folder}/users.properties"
        groups_properties = "{folder}/groups.properties"
        anonymous_access = true
        login_failures_max = 2
        populate_jmsx_user_id = true
        monitor_groups = "billing"
        log_format = "json"
    """
    with Standalone(folder, keys + rules("orders", "billing", "admins", "anonymous")) as started:
        yield started


@pytest.mark.parametrize(
    ("login", "groups"),
    [
        (("shop", "secret"), {"orders", "billing", "admins"}),
        (("plain", "secret"), set()),
        (("legacy", "pa:ss"), {"admins"}),
        (("jürgen", "größe"), set()),
        ((), {"anonymous"}),
    ],
)
def test_a_user_has_the_groups_of_all_files(node, login, groups):
    assert log_in(node, *login) == (login or ["anonymous"])[0]
    assert {group for group in ("orders", "billing", "admins", "anonymous") if is_member(node, group, *login)} == groups


def test_the_java_client_logs_in(node):
    assert java_logins(node, "shop:secret", "legacy:pa:ss", "legacy:wrong") == ["ok", "ok", "JMSSecurityException"]


def connect_from(node, address, user, password):
    with socket.create_connection(node.address("stomp"), timeout=60, source_address=(address, 0)) as client:
        client.sendall(f"CONNECT\naccept-version:1.2\nlogin:{user}\npasscode:{password}\n\n\0".encode())
        return client.recv(4096).decode()


def test_guesses_block_one_user_at_one_address_and_are_audited(node):
    with ThreadPoolExecutor(6) as pool:
        answers = list(pool.map(lambda number: connect_from(node, "127.0.0.2", "victim", f"guess-{number}"), range(6)))
    assert any(WRONG in answer for answer in answers)
    assert any("too many failed logins" in answer for answer in answers)
    assert connect_from(node, "127.0.0.3", "victim", "v").startswith("CONNECTED")
    assert connect_from(node, "127.0.0.2", "legacy", "pa:ss").startswith("CONNECTED")
    lines = [line for line in map(json.loads, node.log().splitlines()) if line.get("user") == "victim"]
    assert [(line["target"], line["action"], line["from"]) for line in lines] == [("audit", "login", "127.0.0.2")] * 6
    assert "guess-" not in node.log()
    metrics = node.get("/metrics", login=("shop", "secret")).text
    assert re.search(r'replicamq_login_failures_total\{reason="throttled"\} [1-9]', metrics)


def test_an_outdated_password_does_not_block_the_valid_one(node):
    assert all(WRONG in log_in(node, "plain", "outdated") for _ in range(5))
    assert log_in(node, "plain", "secret") == "plain"


@pytest.fixture(scope="module")
def certificates(tmp_path_factory):
    folder = tmp_path_factory.mktemp("certificates")
    doors.certificates(folder)
    for name in ("Jo, Jr./emailAddress=jo@example.com/postalCode=1", "sensor-7", "stranger"):
        file = re.sub(r"\W.*", "", name)
        doors.openssl(folder, "req", "-new", "-key", "orders.key", "-subj", f"/O=Shop/CN={name}", "-out", "next.csr")
        signed = ("-CA", "ca.pem", "-CAkey", "ca.key", "-extfile", "orders.ext")
        doors.openssl(folder, "x509", "-req", *signed, "-in", "next.csr", "-out", f"{file}.pem")
        (folder / f"{file}.key").symlink_to("orders.key")
    (folder / "users.properties").write_text("legacy=secret\n")
    (folder / "groups.properties").write_text("shops=orders,jo\n")
    return folder


def start_with_tls(start_broker, folder, keys):
    return start_broker(
        f"""
        stomp = "ssl://127.0.0.1:{free_ports(1)[0]}"
        tls_certificate = "{folder}/broker.pem"
        tls_key = "{folder}/broker.key"
        tls_client_ca = "{folder}/ca.pem"
        tls_client_auth = "want"
        users_properties = "{folder}/users.properties"
        groups_properties = "{folder}/groups.properties"
        populate_jmsx_user_id = true
        {keys}
        {rules("shops")}"""
    )


def test_a_certificate_logs_in_under_its_common_name_only_on_request(start_broker, certificates):
    node = start_with_tls(start_broker, certificates, "certificate_login = false")
    assert "requires a user name" in log_in(node, tls=Tls(certificates, "orders"))
    node.configuration.write_text(node.configuration.read_text().replace("login = false", "login = true"))
    node.reload()
    assert log_in(node, "legacy", "ignored", Tls(certificates, "orders")) == "orders"
    assert is_member(node, "shops", None, None, Tls(certificates, "orders"))
    assert "requires a user name" in log_in(node, tls=Tls(certificates))


def test_adopting_an_empty_file_of_certificate_groups_grants_no_group(start_broker, certificates, tmp_path):
    empty = tmp_path / "empty.properties"
    empty.touch()
    keys = f'security_token = "a-token-for-tests"\ncertificate_login = true\ncertificate_groups = "{empty}"'
    node = start_with_tls(start_broker, certificates, keys)
    definitions(node, "adopt")
    assert log_in(node, tls=Tls(certificates, "orders")) == "orders"
    assert not is_member(node, "shops", None, None, Tls(certificates, "orders"))


def test_subjects_match_as_java_and_openssl_print_them(start_broker, certificates):
    def printed(pattern, *command):
        return re.search(pattern, subprocess.run(command, cwd=certificates, capture_output=True, text=True).stdout)[1]

    java = printed("Owner: (.*)", "keytool", "-J-Duser.language=en", "-printcert", "-file", "Jo.pem")
    openssl = printed("subject=(.*)", "openssl", "x509", "-in", "Jo.pem", "-noout", "-subject", "-nameopt", "RFC2253")
    subjects = certificates / "subjects.properties"
    subjects.write_text("")
    node = start_with_tls(start_broker, certificates, f'certificate_users = "{subjects}"')
    for subject in (java, openssl, "/" + re.sub(r"([.+])", r"\\\1", java) + "/"):
        subjects.write_text(
            f"jo={subject}\nsensors=/CN=sensor-\\d+, O=Shop/\npartial=/CN=stranger/".replace("\\", "\\\\")
        )
        node.reload()
        assert log_in(node, tls=Tls(certificates, "Jo")) == "jo", subject
    assert is_member(node, "shops", None, None, Tls(certificates, "Jo"))
    assert log_in(node, tls=Tls(certificates, "sensor")) == "sensors"
    assert "requires a user name" in log_in(node, tls=Tls(certificates, "stranger"))
    assert 'certificate="CN=stranger, O=Shop"' in node.log()
    assert log_in(node, "legacy", "secret", Tls(certificates, "stranger")) == "legacy"


def test_no_session_ticket_races_with_the_first_frame_of_a_threaded_client(start_broker, certificates):
    node = start_with_tls(start_broker, certificates, "")
    context = ssl.create_default_context(cafile=certificates / "ca.pem")
    with context.wrap_socket(socket.create_connection(node.address("stomp")), server_hostname="127.0.0.1") as client:
        client.sendall(b"CONNECT\naccept-version:1.2\nhost:a\nlogin:legacy\npasscode:secret\n\n\0")
        assert client.recv(9) == b"CONNECTED"
        assert (client.version(), client.session.has_ticket) == ("TLSv1.3", False)


def test_the_user_command_edits_the_file_and_keeps_the_rest(tmp_path):
    real, link = tmp_path / "users", tmp_path / "link"
    real.write_bytes(b"# managed by operations\r\n")
    real.chmod(0o640)
    link.symlink_to(real)
    with ThreadPoolExecutor(3) as pool:
        list(pool.map(lambda name: add_user(link, name, "one", "--groups", f"{name}s,all"), "abc"))
    before = real.read_bytes()
    again = replicamq("user", "add", "a", "--users-file", link, stdin="two")
    assert (again.returncode, "--replace" in again.stderr, real.read_bytes()) == (1, True, before)
    add_user(link, "a", "two", "--replace")
    assert [replicamq("user", "remove", "b", "--users-file", link).returncode for _ in range(2)] == [0, 1]
    (tmp_path / "node.toml").write_text(f'users_file = "{link}"')
    listed = replicamq("user", "list", "--json", "--config", tmp_path / "node.toml").stdout
    assert json.loads(listed) == [
        {"name": name, "groups": ["all", f"{name}s"], "has_previous_password": False, "is_disabled": False}
        for name in "ac"
    ]
    assert real.read_bytes().startswith(b"# managed by operations\r\n")
    assert (real.stat().st_mode & 0o777, link.is_symlink()) == (0o640, True)
    assert {path.name for path in tmp_path.iterdir()} == {"users", "link", "node.toml"}
