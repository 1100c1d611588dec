"""JWTs as passwords and as bearer tokens."""

import base64
import select
import socket
import struct
import subprocess
import time
from contextlib import ExitStack, closing
from pathlib import Path

import pytest
from proton import ConnectionException

from cluster_handle import free_ports
from support.brokers.nodes import WAIT_SECONDS, Cluster, Standalone, replicamq, until
from support.clients import mqtt
from support.clients.amqp import Amqp
from support.clients.logins import CLASS_PATH, connect, is_member, java_logins, log_in, may_send, rules
from support.clients.stomp import Client
from support.failover.observe import await_problem, problems
from support.java.launch import java_command
from support.services.issuers import KEY_TYPES, Issuer, bearer, issuer_table, key_set, new_key

COMMON = 'populate_jmsx_user_id = true\nadmin_groups = "admins"\nmonitor_groups = "monitors"\n'
LOCAL_USERS = "".join(f'\n[[user]]\nname = "{name}"\npassword = "secret"\n' for name in ("ann", "corp:local"))
INVALID, EXPIRED = "the token is not valid", "the token has expired"
LOADED, NOT_LOADED = "loaded the issuer's keys", "cannot load the issuer's keys"
QUEUES = "/api/v1/queues"
SPRING = [f"/usr/share/java/spring3-{it}.jar" for it in ("core", "beans", "context", "jms", "transaction")]
SPRING.append("/usr/share/java/commons-logging.jar")
FAR_FUTURE = 1 << 33


@pytest.fixture(scope="module")
def corp():
    with Issuer() as started:
        started.keys = [new_key(algorithm) for algorithm in KEY_TYPES]
        yield started


@pytest.fixture(scope="module")
def mapped():
    """An issuer with every setting that differs from the default."""
    with Issuer("mapped") as started:
        started.keys.append(new_key("ES384"))
        yield started


@pytest.fixture
def issuer():
    with Issuer() as started:
        yield started


@pytest.fixture(scope="module")
def node(tmp_path_factory, corp, mapped):
    """Logs at the trace level, where no token may appear."""
    keys = 'log = "trace"\namqp = "tcp://127.0.0.1:{}"\nmqtt = "tcp://127.0.0.1:{}"\n'.format(*free_ports(2))
    tables = corp.table() + mapped.table(
        algorithms=["ES256"],
        close_at_expiry=True,
        user_claim="email",
        user_prefix="",
        group_claims=["/realm/roles", "scope"],
        group_prefix="m-",
        groups=["fixed"],
    )
    tables += LOCAL_USERS + rules("orders", "m-a", "m-b", "fixed")
    tables += '[[permission]]\ntopic = "news"\nread = "*"\nwrite = "*"\nadmin = "*"\n'
    with Standalone(tmp_path_factory.mktemp("tokens"), COMMON + keys + tables) as started:
        yield started
    assert [line for line in started.log().splitlines() if "eyJ" in line] == []


def amqp(node, token):
    url = "amqp://{}:{}".format(*node.address("amqp"))
    return Amqp(url, user="ignored", password=token, allowed_mechs="PLAIN", allow_insecure_mechs=True)


def xoauth2(node, response):
    """Returns the SASL outcome. Proton lacks this mechanism, so these are the frames of Qpid JMS."""
    fields = b"\xa3\x07XOAUTH2\xb0" + struct.pack(">I", len(response)) + response.encode()
    init = b"\x02\x01\0\0\0\x53\x41\xd0" + struct.pack(">II", len(fields) + 4, 2) + fields
    with socket.create_connection(node.address("amqp"), WAIT_SECONDS) as tcp, tcp.makefile("rb") as stream:
        tcp.sendall(b"AMQP\x03\x01\0\0" + struct.pack(">I", len(init) + 4) + init)
        stream.read(8)
        mechanisms, outcome = (stream.read(int.from_bytes(stream.read(4)) - 4) for _ in range(2))
    assert b"XOAUTH2" in mechanisms
    return outcome[-1]


def command(node, *arguments):
    return replicamq(*arguments, "--node", "{}:{}".format(*node.address("admin")))


def program(url):
    source = Path(__file__).with_name("TokenClients.java")
    arguments = [*java_command(source, ":".join([CLASS_PATH, *SPRING])), url]
    return subprocess.Popen(arguments, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)


def ask(java, line):
    print(line, file=java.stdin, flush=True)
    return java.stdout.readline().strip()


def test_a_token_is_a_password_on_every_protocol(node, corp):
    valid, expired = corp.token(padding="x" * 7000), corp.token(exp=time.time())
    assert java_logins(node, f":{valid}", f"x:{expired}") == ["ok", "JMSSecurityException"]
    assert [log_in(node, user, valid) for user in (None, "", "admin")] == ["corp:ann"] * 3
    assert EXPIRED in log_in(node, None, expired)
    for version in mqtt.VERSIONS:
        with mqtt.Client("a", version).login("", valid).connect(node.address("mqtt")):
            assert mqtt.Client("b", version).login("", expired).try_connect(node.address("mqtt")) == 0x86
    with amqp(node, valid), pytest.raises(ConnectionException, match="unauthorized"):
        amqp(node, expired)
    outcomes = [xoauth2(node, f"user=x\1auth=Bearer {token}\1\1") for token in (valid, expired, "")]
    assert outcomes == [0, 1, 1]


def test_only_the_allowed_public_key_algorithms_are_accepted(node, corp, mapped):
    for key in corp.keys:
        for header in ({}, {"kid": None}):
            assert (INVALID if key.alg == "HS256" else "corp:ann") in log_in(node, None, corp.token(key, header))
    assert INVALID in log_in(node, None, mapped.token(mapped.keys[1], email="ann"))


def unsigned(issuer):
    return base64.b64encode(b'{"alg":"none"}').decode().rstrip("=") + f".{issuer.token().split('.')[1]}."


@pytest.mark.parametrize(
    ("make", "reason"),
    [
        (lambda it: it.token(exp=time.time()), "has expired"),
        (lambda it: it.token(exp=None), "has no expiry"),
        (lambda it: it.token(exp="never"), "malformed time"),
        (lambda it: it.token(nbf=FAR_FUTURE), "not valid yet"),
        (lambda it: it.token(iat=FAR_FUTURE), "not valid yet"),
        (unsigned, "unsigned"),
        (lambda it: it.token().rsplit(".", 1)[0] + ".", "signature"),
        (lambda it: it.token(new_key("RS256"), {"kid": it.keys[0].kid}), "signature"),
        (lambda it: it.token(padding="x" * 12_000), "larger than"),
        (lambda it: it.token(aud="other"), "another audience"),
        (lambda it: it.token(aud=[]), "another audience"),
        (lambda it: it.token(aud=None), "no audience"),
        (lambda it: it.token(iss=it.url + "/"), "iss claim"),
        (lambda it: it.token(sub=None), "no valid user name"),
        (lambda it: it.token(sub="x" * 256), "no valid user name"),
        (lambda it: it.token(sub="local"), "a local user has the name"),
    ],
)
def test_a_bad_token_is_refused_and_audited(node, corp, make, reason):
    token, before = make(corp), len(node.log())
    message = EXPIRED if "expired" in reason else INVALID
    assert message in log_in(node, "ann", token)
    response = node.get(QUEUES, **bearer(token))
    assert (response.status, message in response.text) == (401, True)
    assert [reason in line for line in node.log()[before:].splitlines() if "denied a login" in line] == [True, True]


def test_only_the_configured_keys_of_the_tokens_issuer_count(node, corp, mapped, issuer):
    assert INVALID in log_in(node, None, corp.token(mapped.keys[0]))
    places = {"jku": f"{issuer.url}/keys", "x5u": f"{issuer.url}/keys", "jwk": issuer.keys[0].as_dict(private=False)}
    assert INVALID in log_in(node, None, corp.token(issuer.keys[0], places))
    assert INVALID in log_in(node, None, issuer.token())
    assert issuer.requests == []


def test_claims_decide_the_user_and_the_groups(node, corp, mapped):
    assert is_member(node, "orders", None, corp.token(groups=["orders"], aud=["x", "mq"], nbf=time.time() + 20))
    assert not is_member(node, "orders", None, corp.token(groups="cancelled orders"))
    token = mapped.token(email="bo@example.com", realm={"roles": ["a", "orders"]}, scope="x b", groups=["orders"])
    assert log_in(node, None, token) == "bo@example.com"
    assert [is_member(node, it, None, token) for it in ("m-a", "m-b", "fixed", "orders")] == [True, True, True, False]
    assert INVALID in log_in(node, None, mapped.token(email="bo@example.com", email_verified=False))


def test_a_local_users_subscription_is_shared_only_by_mapping(node, corp, mapped):
    def subscribe(password):
        until("the client id is free", lambda: "owned" not in node.get("/api/v1/connections", **monitor).text)
        options = {"headers": {"client-id": "owned"}, "username": "ann", "passcode": password}
        with closing(Client(node.address("stomp"), **options)) as client:
            client.subscribe("/topic/news", **{"activemq.subscriptionName": "s"})

    monitor = bearer(corp.token(groups="monitors"))
    subscribe("secret")
    with pytest.raises(AssertionError, match="another user"):
        subscribe(corp.token())
    subscribe(mapped.token(email="ann"))


def test_the_admin_port_and_the_command_line_take_tokens(node, corp, tmp_path):
    assert node.get(QUEUES, **bearer(corp.token(groups="monitors"))).status == 200
    assert node.get(QUEUES, **bearer(corp.token(sub="admin"))).status == 403
    (tmp_path / "token").write_text(corp.token(groups="admins", padding="x" * 6000) + "\n")
    assert command(node, "reload", "--access-token-file", tmp_path / "token").returncode == 0
    assert "role" in command(node, "reload", "--access-token", corp.token(groups="monitors")).stderr
    broker = "tcp://{}:{}".format(*node.address("stomp"))
    assert replicamq("send", "/queue/open.cli", "x", "--broker", broker, "--passcode", corp.token()).returncode == 0
    assert EXPIRED in command(node, "status", "--access-token", corp.token(exp=1)).stderr


def test_advisories_and_status_show_no_token(node, corp):
    def advisories():
        return str([vars(frame) for frame in watcher.inbox.wait(0, 0)])

    token = corp.token(groups="admins")
    with connect(node, "ann", "secret") as watcher:
        watcher.subscribe("/topic/ActiveMQ.Advisory.Connection")
        with connect(node, token, token) as client:
            client.subscribe("/queue/open.status")
            watcher.until(lambda: "corp:ann" in advisories(), "advisory")
            shown = node.get("/api/v1/connections", **bearer(token)).text
            status = command(node, "status", "--json", "--access-token", token).stdout
    assert "corp:ann" in shown
    assert "open.status" in status
    assert "eyJ" not in advisories() + shown + status + log_in(node, token, "mistaken")


def test_only_close_at_expiry_ends_a_connection(node, corp, mapped):
    with program("tcp://{}:{}".format(*node.address("openwire"))) as java, ExitStack() as stack:
        assert ask(java, f"try {corp.token()}") == "ok"
        expiry = time.time() + 6
        token = mapped.token(email="brief", exp=expiry)
        assert ask(java, f"open {token}") == "ok"
        lasting = stack.enter_context(connect(node, None, corp.token(exp=expiry, groups="orders")))
        stomp = stack.enter_context(connect(node, None, token))
        paho, proton = mqtt.Client("brief").login("", token).connect(node.address("mqtt")), amqp(node, token)
        paho.closed()
        assert time.time() > expiry - 0.01
        with pytest.raises(ConnectionException):
            proton.wait(lambda: False)
        until("STOMP is closed", lambda: stomp.inbox.gone)
        assert ask(java, "wait") == "{JMSException=1}"
        assert may_send(lasting, "orders")


def test_tokens_bypass_the_login_limit_and_ldap_and_the_anonymous_fallback(start_broker, issuer):
    with socket.create_server(("127.0.0.1", 0)) as ldap:
        keys = f'ldap_url = "ldap://127.0.0.1:{ldap.getsockname()[1]}"\nldap_user_base = "dc=example"\n'
        keys += 'login_failures_max = 1\nsecurity_token = "0123456789abcdef0123456789abcdef"\n'
        keys += 'anonymous_access = true\nanonymous_fallback = "always"\n'
        node = start_broker(COMMON + keys + issuer.table() + LOCAL_USERS)
        assert {node.get(QUEUES, **bearer(issuer.token(exp=number))).status for number in range(20)} == {401}
        assert node.get(QUEUES).status == 200
        assert [node.get(QUEUES, login=("ann", wrong)).status for wrong in "ab"] == [401, 429]
        assert log_in(node, "ann", issuer.token()) == "corp:ann"
        assert EXPIRED in log_in(node, "ann", issuer.token(exp=1))
        assert INVALID in log_in(node, "stranger", unsigned(issuer))
        assert select.select([ldap], [], [], 0)[0] == []


def test_unknown_keys_cause_one_fetch_in_a_period(start_broker, issuer):
    node = start_broker(COMMON + issuer.table())
    until("the keys are loaded", lambda: LOADED in node.log())
    retired, began = issuer.token(), time.monotonic()
    issuer.keys = [new_key()]
    assert log_in(node, None, issuer.token()) == "corp:ann"
    assert INVALID in log_in(node, None, retired)
    assert {node.get(QUEUES, **bearer(issuer.token(new_key()))).status for _ in range(30)} == {401}
    assert issuer.requests.count("/keys") <= 2 + (time.monotonic() - began) // 10


def test_cached_keys_survive_an_outage_and_reloads(start_broker, issuer):
    issuer.status = 503
    node = start_broker(COMMON + LOCAL_USERS + rules("orders") + issuer.table(keys_refresh="1s"))
    assert node.get(QUEUES, **bearer(issuer.token())).status == 503
    issuer.status = 200
    until("the keys are loaded", lambda: LOADED in node.log())
    with connect(node, None, issuer.token()) as client:
        issuer.stop()
        until("a refresh fails", lambda: NOT_LOADED in node.log().split(LOADED)[1])
        text = node.configuration.read_text()
        node.configuration.write_text(text + 'groups = "orders"\n')
        node.reload()
        assert is_member(node, "orders", None, issuer.token())
        assert may_send(client, "orders")
        node.configuration.write_text(text.split("[[issuer]]")[0])
        node.reload()
        until("the connection is closed", lambda: client.inbox.gone)


def test_a_key_set_without_keys_is_a_problem_until_it_has_one(start_broker, issuer):
    token, keys = issuer.token(), issuer.keys
    node = start_broker(COMMON + 'security_token = "token"\n' + issuer.table(keys_refresh="1s"))
    assert log_in(node, None, token) == "corp:ann"
    issuer.keys = []
    await_problem(node, "issuer_keys_missing")
    assert log_in(node, None, token) != "corp:ann"
    assert "the key set has no public key" in node.log()
    issuer.keys = keys
    until("the problem has ended", lambda: "issuer_keys_missing" not in problems(node))


@pytest.mark.parametrize(("exceptions", "is_direct"), [("other.test", False), ("localhost, 192.0.2.0/24", True)])
def test_requests_for_keys_bypass_the_proxy_for_an_excepted_network(
    private_network, start_broker, monkeypatch, exceptions, is_direct
):
    with socket.create_server(("127.0.0.1", 0)) as proxy, socket.create_server((private_network, 0)) as provider:
        monkeypatch.setenv("https_proxy", f"http://127.0.0.1:{proxy.getsockname()[1]}")
        monkeypatch.setenv("no_proxy", exceptions)
        url = "https://{}:{}".format(*provider.getsockname())
        start_broker(COMMON + issuer_table(name="corp", url=url, audience="mq"))
        assert select.select([proxy, provider], [], [], WAIT_SECONDS)[0] == [provider if is_direct else proxy]


def test_a_key_file_is_read_again(start_broker, issuer, tmp_path):
    file, key = tmp_path / "keys.json", new_key()
    file.write_text(key_set(*issuer.keys), encoding="utf-8-sig")
    node = start_broker(COMMON + issuer.table(keys_file=file, keys_refresh="1s"))
    assert log_in(node, None, issuer.token()) == "corp:ann"
    file.write_text(key_set(key))
    until("the old key is retired", lambda: INVALID in log_in(node, None, issuer.token()))
    assert (log_in(node, None, issuer.token(key)), issuer.requests) == ("corp:ann", [])


def test_metadata_of_another_issuer_needs_keys_url(start_broker, issuer):
    issuer.metadata["issuer"] = "other"
    node = start_broker(COMMON + issuer.table())
    until("the metadata is refused", lambda: "differs from url" in node.log())
    node.configuration.write_text(node.configuration.read_text() + f'keys_url = "{issuer.url}/keys"\n')
    node.reload()
    assert log_in(node, None, issuer.token()) == "corp:ann"


@pytest.mark.parametrize(
    ("settings", "problem"),
    [
        ({"name": "a:b"}, "no valid name"),
        ({"name": "mapped"}, "repeats the name"),
        ({"audience": None}, "no audience"),
        ({"url": "http://login.invalid"}, "not a valid HTTPS URL"),
        ({"algorithms": "HS256"}, "unsupported algorithms"),
        ({"keys_file": "/nonexistent"}, "cannot use its keys_file"),
        ({"keys_refresh": "1ms"}, "out of range"),
        ({"scopes": "groups"}, "no client_id"),
        ({"client_secret": "hunter2"}, "client_secret_file"),
    ],
)
def test_a_bad_table_is_refused(tmp_path, corp, mapped, settings, problem):
    checked = Standalone(tmp_path, mapped.table() + corp.table(**settings)).command("serve", "--check-config")
    assert checked.returncode != 0
    assert problem in checked.stderr
    assert "hunter2" not in checked.stderr


@pytest.mark.long
def test_a_failover_with_expired_tokens_and_without_the_provider(tmp_path, issuer):
    with Cluster(tmp_path, COMMON + "login_failures_max = 1\n" + issuer.table() + LOCAL_USERS) as cluster:
        replica, nodes = cluster.replica_node(), cluster.nodes.values()
        until("every node has the keys", lambda: all(LOADED in it.log() for it in nodes))
        issuer.stop()
        url = "failover:({})".format(",".join("tcp://{}:{}".format(*it.address("openwire")) for it in nodes))
        with program(url + "?maxReconnectDelay=200") as java:
            assert ask(java, f"try {issuer.token()}") == "ok"
            expiry = time.time() + 12
            assert ask(java, f"spring {issuer.token(exp=expiry)} {issuer.token()}") == "ok"
            assert ask(java, "open " + " ".join(issuer.token(exp=expiry, jti=str(n)) for n in range(50))) == "ok"

            admin, monitor = (issuer.token(groups=group) for group in ("admins", "monitors"))
            assert "corp:ann" in replica.get("/api/v1/connections", **bearer(monitor)).text
            created = [command(replica, "queue", "create", "q", "--access-token", it) for it in (monitor, admin)]
            assert [it.returncode == 0 for it in created] == [False, True], created
            assert 'user="corp:ann"' in cluster.master_node().log()

            until("the tokens expire", lambda: time.time() > expiry)
            old = cluster.master()["master"]
            cluster.kill(old)
            master = cluster.nodes[cluster.master(besides=old)["master"]]
            assert ask(java, "wait") == "{JMSSecurityException=50}"
            assert ask(java, "send") == "{JMSSecurityException=50}"
            with connect(master, None, issuer.token()) as client:
                client.send("/queue/open.spring", "x")
            assert ask(java, "received") == "ok"
        assert log_in(master, "ann", "secret") == "ann"
        assert "too many failed logins" not in master.log()
