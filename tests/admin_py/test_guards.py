"""Logins, roles, request forgery, limits and the audit log of the admin port."""

import json
import re
import socket
import subprocess
from contextlib import suppress
from urllib.parse import urlencode

import pytest

from cluster_handle import free_ports
from support.brokers.nodes import Cluster, Standalone, replicamq, until

BROWSER = {"User-Agent": "Mozilla/5.0 (X11; Linux x86_64)"}
FORM = {"Content-Type": "application/x-www-form-urlencoded"}
ROLES = 'admin_groups = "admins"\noperator_groups = ["operators"]\nmonitor_groups = "monitors, guests"\n'
USERS = {"ada": "admins", "otto": "operators", "mona": "monitors", "app": "shop"}


def login_of(user):
    return user, f"{user}-pässword"


def write_users(path, users=USERS):
    lines = (
        replicamq("hash-password", user, "--groups", group, stdin=login_of(user)[1]).stdout
        for user, group in users.items()
    )
    path.write_text("".join(lines))
    return f'users_file = "{path}"\n'


@pytest.fixture(scope="module")
def guarded(tmp_path_factory):
    folder = tmp_path_factory.mktemp("guarded")
    keys = 'security_token = "the-token"\nlog_format = "json"\nadmin_origins = "https://hawtio.example"\n'
    with Standalone(folder, write_users(folder / "users") + ROLES + keys) as broker:
        yield broker


def audit(node, **fields):
    events = (json.loads(line) for line in node.log().splitlines() if '"target":"audit"' in line)
    return [event for event in events if fields.items() <= event.items()]


def session(node, user, password):
    response = node.request("POST", "/admin/login", urlencode({"user": user, "password": password}), FORM, login=False)
    assert response.status == 303, response.text
    return response.headers["Set-Cookie"]


def with_cookie(cookie, **headers):
    return {"headers": {"Cookie": cookie.split(";")[0], **headers}, "login": False}


@pytest.mark.parametrize(
    ("headers", "status"),
    [
        ({}, 200),
        ({"Host": "localhost:8161"}, 200),
        ({"Host": "[::1]"}, 200),
        ({"Host": "192.0.2.7:8161"}, 401),
        ({"Host": "rebound.example"}, 403),
        ({"Host": "localhost.rebound.example"}, 403),
        ({"X-Forwarded-For": "192.0.2.7"}, 401),
        ({"X-Forwarded-Host": "mq.example"}, 401),
        ({"Forwarded": "for=192.0.2.7"}, 401),
        ({"X-Real-IP": "192.0.2.7"}, 401),
        ({"Via": "1.1 proxy"}, 401),
    ],
)
def test_the_default_login_needs_a_loopback_host_and_no_proxy(start_broker, headers, status):
    assert start_broker('store = "memory"').get("/api/v1/user", headers=headers).status == status


def test_the_token_replaces_the_default_password(guarded):
    assert guarded.get("/api/v1/user", login=("admin", "admin")).status == 401
    assert guarded.get("/api/v1/user").json() == {"name": "admin", "role": "admin"}
    assert guarded.get("/api/v1/user", login=False, headers={"Authorization": "Bearer the-token"}).status == 200
    assert guarded.get("/api/v1/user", login=("mona", "the-token")).status == 401


def test_only_tools_are_challenged(broker):
    assert broker.get("/api/v1/status", login=False).headers["WWW-Authenticate"].startswith("Basic ")
    response = broker.get("/api/v1/status", login=False, headers=BROWSER)
    assert (response.status, response.headers["WWW-Authenticate"]) == (401, None)


def test_an_exposed_port_gets_a_generated_password_once(private_network, start_broker):
    broker = start_broker(f'admin = "tcp://0.0.0.0:{free_ports(1)[0]}"')
    password = until("the password", lambda: re.search(r"for the user admin: (\S+)", broker.log()))[1]
    remote = {"Host": "mq.example"}
    broker.stop()
    broker.start()
    until("the password works", lambda: "the password that the first start logged" in broker.log())
    assert broker.log().count(password) == 1
    assert broker.get("/api/v1/user", headers=remote, login=("admin", password)).status == 200
    assert broker.get("/api/v1/user", headers=remote).status == 401
    node = ("--node", f"{private_network}:{broker.address('admin')[1]}")
    curl = [
        "curl",
        "-s",
        "--noproxy",
        "*",
        "-H",
        "Host: localhost",
        "-u",
        "admin:admin",
        f"http://{node[1]}/api/v1/user",
    ]
    assert "wrong user name" in subprocess.run(curl, capture_output=True, text=True, check=True).stdout
    assert replicamq("queue", "create", "a", *node, "--user", "admin", "--password", password).returncode == 0
    assert "a login is required" in replicamq("queue", "browse", "a", *node).stderr
    assert replicamq("queue", "browse", "a", *node, "--user", "admin", "--password", password).returncode == 0
    assert password not in (broker.folder / "data/console-password.sha256").read_text()


@pytest.mark.parametrize(
    ("method", "path", "body", "weakest"),
    [
        ("GET", "/status", None, "mona"),
        ("GET", "/queues", None, "mona"),
        ("GET", "/queues/{}/messages", None, "mona"),
        ("GET", "/connections", None, "mona"),
        ("POST", "/queues/{}/purge", {"dry_run": True}, "mona"),
        ("PUT", "/topics/{}", None, "otto"),
        ("POST", "/queues/{}/messages", {"body": {"text": "x"}}, "otto"),
        ("POST", "/queues/{}/purge", {}, "otto"),
        ("POST", "/queues/{}/move", {"to": "elsewhere"}, "otto"),
        ("POST", "/queues/{}/copy", {"to": "elsewhere"}, "otto"),
        ("POST", "/queues/{}/retry", {}, "otto"),
        ("POST", "/queues/{}/pause", None, "otto"),
        ("DELETE", "/connections/999999", None, "otto"),
        ("POST", "/durables", {"client_id": "c", "name": "n", "topic": "t"}, "otto"),
        ("POST", "/purge-scheduled", None, "otto"),
        ("GET", "/mqtt/sessions", None, "mona"),
        ("DELETE", "/mqtt/retained?topic=t", None, "otto"),
        ("DELETE", "/mqtt/sessions?client_id=c", None, "ada"),
        ("DELETE", "/queues/{}", None, "ada"),
        ("DELETE", "/durables?client_id=c&name=n", None, "ada"),
        ("POST", "/transactions/XID:%5B7,globalId=0a,branchId=%5D/commit", None, "ada"),
        ("POST", "/transfer", {}, "ada"),
        ("POST", "/reload", {}, "ada"),
    ],
)
def test_each_call_needs_its_role(guarded, name, method, path, body, weakest):
    guarded.request("PUT", f"/api/v1/queues/{name}")
    users = ["app", "mona", "otto", "ada"]
    for user in users:
        response = guarded.request(method, "/api/v1" + path.format(name), body, login=login_of(user))
        assert response.status != 401
        assert (response.status == 403) == (users.index(user) < users.index(weakest)), (user, response.text)


def test_a_monitor_sees_no_bodies(guarded, name):
    guarded.request("POST", f"/api/v1/queues/{name}/messages", {"body": {"text": "confidential"}})
    path = f"/api/v1/queues/{name}/messages"
    position = guarded.get(path).json()["messages"][0]["position"]
    for url in (path, f"{path}/{position}"):
        assert "confidential" in guarded.get(url, login=login_of("otto")).text
        hidden = guarded.get(url, login=login_of("mona"))
        assert hidden.status == 200
        assert "confidential" not in hidden.text


def test_changes_and_denials_are_audited_with_user_address_and_count(guarded, name):
    count = 3000
    stomp = "tcp://{}:{}".format(*guarded.address("stomp"))
    user, password = login_of("app")
    sent = replicamq(
        "send", name, "--stdin-lines", "--broker", stomp, "--login", user, "--passcode", password, stdin="x\n" * count
    )
    assert sent.returncode == 0, sent.stderr
    guarded.request("POST", f"/api/v1/queues/{name}/move", {"to": f"{name}.2"}, login=login_of("mona"))
    guarded.request("POST", f"/api/v1/queues/{name}/move", {"to": f"{name}.2"}, login=login_of("otto"))
    denied, done = audit(guarded, action="move messages", object=f"/queue/{name} to {name}.2")
    assert (denied["user"], denied["message"]) == ("mona", "denied")
    assert (done["user"], done["count"], done["from"].split(":")[0]) == ("otto", count, "127.0.0.1")
    assert guarded.command("queue", "purge", f"{name}.2").returncode == 0
    assert [
        line["count"] for line in audit(guarded, action="delete messages", user="admin") if name in line["object"]
    ] == [count]


@pytest.mark.parametrize(("audit_filter", "is_logged"), [("", True), (",audit=off", False)])
def test_audit_lines_ignore_the_log_level(start_broker, audit_filter, is_logged):
    broker = start_broker(f'log = "error,replicamq::run=info{audit_filter}"')
    assert broker.request("PUT", "/api/v1/queues/a").status == 200
    assert ("create destination" in broker.log()) == is_logged


def test_text_from_a_client_cannot_forge_an_audit_line(broker):
    broker.request("PUT", "/api/v1/queues/a%0AFORGED%1B%5B2J")
    assert r"a\nFORGED\u{1b}[2J" in broker.log()
    assert "\x1b[2J" not in broker.log()


@pytest.mark.parametrize(
    ("headers", "status"),
    [
        ({}, 200),
        ({"Origin": "http://localhost"}, 200),
        ({"Origin": "{}"} | BROWSER, 200),
        ({"Sec-Fetch-Site": "same-origin"}, 200),
        ({"Origin": "https://hawtio.example", "Sec-Fetch-Site": "cross-site"}, 200),
        ({"Origin": "https://evil.example"}, 403),
        ({"Origin": "null"}, 403),
        ({"Origin": "http://localhost:3000"} | BROWSER, 403),
        ({"Referer": "https://evil.example/page"}, 403),
        ({"Sec-Fetch-Site": "cross-site"}, 403),
        ({"Sec-Fetch-Site": "same-site"}, 403),
        (BROWSER, 403),
    ],
)
def test_another_site_cannot_change_anything(guarded, name, headers, status):
    headers = {key: value.format(guarded.url) for key, value in headers.items()}
    assert guarded.request("PUT", f"/api/v1/queues/{name}", headers=headers).status == status
    assert guarded.get(f"/api/v1/queues/{name}").status == (200 if status == 200 else 404)


def test_only_listed_origins_get_cors_headers(guarded):
    for origin, allowed in (("https://hawtio.example",) * 2, ("https://evil.example", None)):
        for method in ("OPTIONS", "GET"):
            response = guarded.request(method, "/api/v1/status", headers={"Origin": origin})
            assert response.headers["Access-Control-Allow-Origin"] == allowed


def test_a_session_changes_things_only_from_its_own_pages(guarded, name):
    cookie = session(guarded, *login_of("otto"))
    assert "HttpOnly" in cookie and "SameSite=Lax" in cookie
    assert guarded.get("/api/v1/user", **with_cookie(cookie)).json() == {"name": "otto", "role": "operator"}
    assert guarded.request("PUT", f"/api/v1/queues/{name}", **with_cookie(cookie)).status == 403
    assert guarded.request("PUT", f"/api/v1/queues/{name}", **with_cookie(cookie, Origin=guarded.url)).status == 200
    guarded.request("POST", "/admin/logout", **with_cookie(cookie, Origin=guarded.url))
    assert guarded.get("/api/v1/user", **with_cookie(cookie)).status == 401


def test_a_session_cannot_be_altered(guarded):
    weak, strong = (session(guarded, *login_of(user)).split(";")[0].split(".") for user in ("mona", "ada"))
    assert guarded.get("/api/v1/user", **with_cookie(".".join(strong))).status == 200
    for forged in ([strong[0], *weak[1:]], [*strong[:2], weak[2]], strong[:2]):
        assert guarded.get("/api/v1/user", **with_cookie(".".join(forged))).status == 401


def test_a_session_follows_the_users_file(start_broker, tmp_path):
    users = tmp_path / "users"
    broker = start_broker(write_users(users, {"ada": "admins", "otto": "operators", "mona": "monitors"}) + ROLES)
    cookies = {user: session(broker, *login_of(user)) for user in ("ada", "otto", "mona")}
    ada = users.read_text().splitlines()[0].replace("admins", "monitors")
    users.write_text(ada + "\n" + replicamq("hash-password", "otto", "--groups", "operators", stdin="changed").stdout)
    reloaded = broker.command("reload", "--user", "ada", "--password", login_of("ada")[1])
    until("the change applies", lambda: broker.get("/api/v1/user", **with_cookie(cookies["mona"])).status == 401)
    assert broker.get("/api/v1/user", **with_cookie(cookies["otto"])).status == 401, reloaded
    assert broker.get("/api/v1/user", **with_cookie(cookies["ada"])).json()["role"] == "monitor"


def test_a_session_is_valid_on_every_node(cluster):
    cookie = session(cluster.master_node(), *cluster.master_node().login)
    assert cluster.replica_node().get("/api/v1/totals", **with_cookie(cookie)).status == 200


def test_guessing_the_token_is_throttled(start_broker):
    broker = start_broker('security_token = "the-token"')
    responses = [broker.get("/api/v1/user", login=("admin", f"guess-{number}")) for number in range(40)]
    assert (responses[0].status, responses[-1].status) == (401, 429)
    assert int(responses[-1].headers["Retry-After"]) > 0
    assert "guess-" not in broker.log()


def test_grpc_is_open_until_a_login_is_required(broker, start_broker):
    assert broker.command("status").returncode == 0
    closed = start_broker("admin_login = true")
    refused = closed.command("status")
    assert (refused.returncode, "--user" in refused.stderr) == (1, True), refused.stderr
    assert closed.command("status", "--user", "admin", "--password", "wrong").returncode == 1
    assert closed.command("status", "--user", "admin", "--password", "admin").returncode == 0


def test_a_web_page_cannot_reach_open_grpc(broker):
    response = broker.request(
        "POST", "/replicamq.admin.v1.Admin/Status", bytes(5), {"Content-Type": "application/grpc"}
    )
    assert response.status == 404


def test_permission_rules_close_grpc(start_broker):
    assert "a login is required" in start_broker('[[permission]]\nqueue = ">"\nread = "*"').command("status").stderr


def test_replicas_forward_a_login_without_a_token(tmp_path):
    cluster = Cluster(tmp_path, write_users(tmp_path / "users") + ROLES)
    with cluster:
        replica = cluster.replica_node()
        master = cluster.master_node()
        for name, node in cluster.nodes.items():
            cluster.run("stop-node", name[-1])
            node.configuration.write_text(
                re.sub(r"(?m)^security_token_file = .*\n", "", node.configuration.read_text())
            )
        for name in cluster.nodes:
            cluster.restart(name)
        until("a master", lambda: answer(replica, "/api/v1/totals") == answer(master, "/api/v1/totals") == 200)
        assert replica.command("status").returncode == 1
        for node in cluster.nodes.values():
            until("the node forwards", lambda node=node: answer(node, "/api/v1/totals") == 200)
            created = node.command("queue", "create", "orders", "--user", "otto", "--password", login_of("otto")[1])
            assert created.returncode == 0, created.stderr
            denied = node.command("queue", "delete", "orders", "--user", "otto", "--password", login_of("otto")[1])
            assert "needs the role admin" in denied.stderr
        assert any(
            re.search(r'user="otto" from="127.0.0.1:\d+" via="broker-', node.log()) for node in cluster.nodes.values()
        )


def answer(node, path):
    try:
        return node.get(path, login=login_of("mona")).status
    except ConnectionError:
        return None


def test_roles_cannot_be_combined_with_open_grpc(tmp_path):
    broker = Standalone(tmp_path, ROLES + "admin_login = false")
    checked = replicamq("serve", "--config", broker.configuration, "--check-config")
    assert checked.returncode != 0
    assert "bypass the roles" in checked.stderr


@pytest.mark.parametrize("path", ["/admin/", "/api/v1/status", "/health/live", "/nowhere"])
def test_every_response_has_the_security_headers(broker, path):
    headers = broker.get(path).headers
    policy = headers["Content-Security-Policy"]
    assert "default-src 'none'" in policy and "frame-ancestors 'none'" in policy and "unsafe" not in policy
    assert headers["X-Content-Type-Options"] == "nosniff"


def exchange(node, request):
    with socket.create_connection(node.address("admin"), timeout=60) as connection:
        with suppress(ConnectionError):
            connection.sendall(request)
        return connection.recv(64)


def test_oversized_requests_are_refused(broker):
    head = b"POST /api/v1/transfer HTTP/1.1\r\nHost: localhost\r\nAuthorization: Basic YWRtaW46YWRtaW4=\r\n"
    assert b" 413 " in exchange(broker, head + b"Content-Length: 1100000\r\n\r\n" + b" " * 1_100_000)
    assert b" 431 " in exchange(broker, head + b"X-Long: " + b"x" * 140_000)
    assert broker.get("/api/v1/status").status == 200


@pytest.mark.long
def test_idle_strangers_lose_their_connection_slots(start_broker):
    broker = start_broker("admin_connections_max = 16")
    strangers = [socket.create_connection(broker.address("admin"), timeout=60) for _ in range(16)]
    strangers[0].sendall(b"GET /health/live HT")
    with socket.create_connection(broker.address("admin"), timeout=60) as extra:
        assert extra.recv(1) == b""
    assert "too many connections to the admin port" in broker.log()
    for stranger in strangers:
        with stranger:
            assert stranger.recv(1) == b""
    assert broker.get("/api/v1/status").status == 200
