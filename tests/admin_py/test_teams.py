"""The manual's page on adding a second team, and the role `team` in the commands and over HTTP."""

import html
import json
import os
import re
import subprocess
import tarfile
from contextlib import ExitStack, closing
from pathlib import Path
from urllib.parse import parse_qs, urlsplit

import pytest

from cluster_handle import binary, clean_environment, free_ports
from support.brokers.nodes import WAIT_SECONDS, Cluster, Standalone, replicamq, until
from support.clients import chromium, mqtt
from support.clients.amqp import Amqp
from support.clients.defining import PASSWORD, ROLES, define, first_definitions, users
from support.clients.logins import connect
from support.clients.stomp import Client
from support.manual import example
from support.services.issuers import Issuer, bearer

TOKEN = "a-token-for-these-tests"
TEAM = ("payments", PASSWORD)
# Every name, client id and body of the first team contains one of these words.
FOREIGN = re.compile("orders|shop")


def rule(prefix, group):
    rights = "".join(f'{right} = "{group}"\n' for right in ("read", "write", "admin"))
    return f'[[permission]]\nqueue = "{prefix}.>"\ntopic = "{prefix}.>"\n{rights}'


def as_user(node, login, *arguments):
    address = "{}:{}".format(*node.address("admin"))
    return replicamq(*arguments, "--node", address, "--user", login[0], "--password", login[1])


def run_as_written(node, page, marker, **variables):
    environment = clean_environment() | variables
    environment["PATH"] = f"{binary().resolve().parent}{os.pathsep}{environment['PATH']}"
    environment["REPLICAMQ_NODE_ADMIN"] = "{}:{}".format(*node.address("admin"))
    command = ["bash", "-ec", example(page, "sh", marker)]
    done = subprocess.run(
        command, cwd=node.folder, env=environment, capture_output=True, text=True, timeout=WAIT_SECONDS
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def depth(node, queue):
    return node.get(f"/api/v1/queues/{queue}").json().get("status", {}).get("depth")


def dead_letter(node, login, queue, letters):
    """Rejects the queue's only message, for which the policy allows no redelivery."""
    with connect(node, *login) as client:
        client.subscribe(f"/queue/{queue}", ack="client-individual")
        client.nack(client.take_next())
    until("it is a dead letter", lambda: depth(node, letters) == 1)


def test_the_page_adds_a_team_that_cannot_touch_or_stop_the_first(start_broker):
    node = start_broker(f'security_token = "{TOKEN}"')
    define(node, ROLES + users("root") + '[[policy]]\nqueue = ">"\nredeliveries_max = 0\n')
    guide = [("securing-a-cluster.md", "cat >rules.toml"), ("securing-a-cluster.md", "user add shop")]
    for page, marker in [*guide, ("teams.md", "cat >payments.toml")]:
        run_as_written(node, page, marker, REPLICAMQ_SECURITY_TOKEN=TOKEN)
    shop, billing, payments = (
        (name, (node.folder / f"{name}-password").read_text().strip()) for name in ("shop", "billing", "payments")
    )

    for login, queue in ((shop, "orders.new"), (payments, "payments.in")):
        with connect(node, *login) as client:
            client.send(f"/queue/{queue}", "failed")
    dead_letter(node, billing, "orders.new", "orders.DLQ")
    dead_letter(node, payments, "payments.in", "payments.DLQ")
    output = run_as_written(node, "teams.md", "queue retry")
    assert "payments.in" in output
    assert not FOREIGN.search(output)
    assert (depth(node, "payments.in"), depth(node, "payments.DLQ")) == (1, 0)

    for command in ("show", "browse", "purge", "retry"):
        existing, missing = (as_user(node, payments, "queue", command, it) for it in ("orders.DLQ", "orders.no"))
        assert existing.returncode != 0
        assert existing.stderr.replace("orders.DLQ", "orders.no") == missing.stderr
    with connect(node, *billing) as client:
        client.subscribe("/queue/orders.DLQ")
        assert client.bodies(1) == [b"failed"]

    with connect(node, *payments) as greedy, connect(node, *shop) as first:
        for number in range(30):
            greedy.connection.send(f"/queue/payments.{number % 3}", "x" * (700 << 10), persistent="true")
        greedy.connection.send("/queue/payments.in", "x", persistent="true")
        until("the team is blocked", lambda: "are blocked" in as_user(node, payments, "status").stdout)
        first.send("/queue/orders.new", "confirmed")
        assert as_user(node, payments, "queue", "purge", "payments.0").returncode == 0
        until("the team can send again", lambda: depth(node, "payments.in") == 2)


def fill(node, stack, prefix, user):
    """Gives a team one object of each kind."""
    headers = {"client-id": f"{user}-app"}
    client = stack.enter_context(
        closing(Client(node.address("stomp"), username=user, passcode=PASSWORD, headers=headers))
    )
    client.subscribe(f"/topic/{prefix}.events", ack="client", **{"activemq.subscriptionName": f"{prefix}-audit"})
    for queue in ("waiting", "purged", "failing"):
        client.send(f"/queue/{prefix}.{queue}", prefix, correlation_id="common")
    client.send(f"/topic/{prefix}.events", prefix, correlation_id="common")
    client.connection.send(f"/queue/{prefix}.later", prefix, headers={"AMQ_SCHEDULED_DELAY": "3600000"})
    client.send(f"/queue/{prefix}.waiting", prefix)
    dead_letter(node, (user, PASSWORD), f"{prefix}.failing", f"{prefix}.DLQ")
    assert node.command("queue", "purge", f"{prefix}.purged").returncode == 0
    device = stack.enter_context(mqtt.Client(f"{user}-device", clean=False).login(user).connect(node.address("mqtt")))
    device.subscribe(f"{prefix}/sensors/#")
    device.publish(f"{prefix}/state", prefix, retain=True)
    url = "amqp://{}:{}".format(*node.address("amqp"))
    producer = stack.enter_context(
        Amqp(url, f"{user}-producer", user=user, password=PASSWORD, allow_insecure_mechs=True)
    )
    producer.sender(f"{prefix}.waiting")


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    keys = f'security_token = "{TOKEN}"\nteam_groups = "payments"\n'
    keys += 'amqp = "tcp://127.0.0.1:{}"\nmqtt = "tcp://127.0.0.1:{}"\n'.format(*free_ports(2))
    for prefix, user in (("orders", "shop"), ("payments", "payments")):
        keys += users(user, group=user) + rule(prefix, user)
        keys += f'[[policy]]\nqueue = "{prefix}.>"\nredeliveries_max = 0\ndead_letter_queue = "{prefix}.DLQ"\n'
    keys += '[[permission]]\ntopic = "ActiveMQ.Advisory.>"\nread = "*"\nwrite = "*"\nadmin = "*"\n'
    with Standalone(tmp_path_factory.mktemp("teams"), keys) as started, ExitStack() as stack:
        fill(started, stack, "orders", "shop")
        fill(started, stack, "payments", "payments")
        watcher = stack.enter_context(connect(started, "shop", PASSWORD))
        watcher.subscribe("/topic/ActiveMQ.Advisory.Consumer.Queue.orders.waiting")
        yield started


LISTS = "queues topics connections consumers durables scheduled mqtt/sessions mqtt/retained"
BEANS = "org.apache.activemq:*"


@pytest.mark.parametrize(
    "path",
    [
        *(f"/api/v1/{it}" for it in LISTS.split()),
        *(f"/admin/xml/{it}.jsp" for it in ("queues", "topics", "subscribers")),
        *(f"/api/jolokia/{it}" for it in (f"read/{BEANS}", f"search/{BEANS}", "list")),
        "/metrics",
    ],
)
def test_a_list_has_the_teams_objects_and_no_others(node, path):
    assert FOREIGN.search(node.get(path).text)
    answer = node.get(path, login=TEAM)
    assert answer.status == 200
    assert "payments" in answer.text
    assert not FOREIGN.findall(answer.text)


def test_the_totals_and_a_search_cover_only_the_team(node):
    totals = node.get("/api/v1/totals", login=TEAM).json()
    ones = ("durables", "scheduled", "dead_letters", "mqtt_sessions", "retained_messages", "history_entries")
    assert {key: totals[key] for key in ones} == dict.fromkeys(ones, 1)
    assert (totals["depth"], totals["connections"]) == (4, 3)
    found = as_user(node, TEAM, "history", "find", "common").stdout
    assert set(re.findall(r"/(?:queue|topic)/(\w+\.\w+)", found)) >= {
        f"payments.{it}" for it in ("purged", "DLQ", "events")
    }
    assert not FOREIGN.search(found + as_user(node, TEAM, "status", "--json").stdout)
    assert not any(it["is_shared"] for it in node.get("/api/v1/queues/payments.DLQ", login=TEAM).json()["limits"])
    assert "replicamq_messages " not in node.get("/metrics", login=TEAM).text


def test_only_the_teams_connections_can_be_closed(node):
    with connect(node, "shop", PASSWORD), connect(node, *TEAM) as own:
        connections = node.get("/api/v1/connections").json()["connections"]
        newest = {it["user"]: it["id"] for it in connections}
        assert node.request("DELETE", f"/api/v1/connections/{newest['shop']}", login=TEAM).status == 404
        assert node.request("DELETE", f"/api/v1/connections/{newest['payments']}", login=TEAM).status == 200
        until("it is closed", lambda: own.inbox.gone)


def test_every_link_of_the_console_opens_and_shows_only_the_team(node):
    waiting, seen = ["/admin/", "/admin/find?id=common"], set()
    while waiting:
        link = waiting.pop()
        page = node.get(link, login=TEAM)
        assert page.status == 200, link
        assert not FOREIGN.findall(page.text), link
        for target in re.findall(r'<a [^>]*href="(/admin/[^"]*)', page.text):
            parts = urlsplit(html.unescape(target))._replace(fragment="")
            query = {key: value for key, value in parse_qs(parts.query).items() if key not in ("back", "sort", "order")}
            if (key := (parts.path, json.dumps(query, sort_keys=True))) not in seen:
                seen.add(key)
                waiting.append(parts.geturl())
    assert {"/admin/message", "/admin/subscription", "/admin/history-change"} <= {path for path, _ in seen}
    for page in ("nodes", "network", "definitions", "transactions"):
        assert node.get(f"/admin/{page}", login=TEAM).status == 403


@pytest.mark.long
def test_the_console_retries_a_dead_letter_in_a_browser(browser, node):
    console = chromium.Console(browser, node)
    with closing(console.context):
        console.open("dead-letters", name="payments.DLQ")
        console.log_in(*TEAM)
        assert console.act("Retry") == "Retried 1 message."
    assert console.faults == []
    dead_letter(node, TEAM, "payments.failing", "payments.DLQ")


def test_without_rules_a_console_user_of_a_team_reaches_nothing(start_broker):
    node = start_broker(f'security_token = "{TOKEN}"')
    define(node, 'team_groups = "ops"\n' + users("ann").replace("[[user]]", "[[console_user]]"))
    assert node.command("queue", "send", "orders", "x").returncode == 0
    assert node.get("/api/v1/queues", login=("ann", PASSWORD)).json()["total"] == 0
    assert node.get("/api/message/orders?type=queue&readTimeout=1", login=("ann", PASSWORD)).status == 403


@pytest.mark.parametrize("is_stored", [True, pytest.param(False, marks=pytest.mark.long)])
def test_a_replica_forwards_the_groups_that_decide_the_team(tmp_path, is_stored):
    """The role and the rule name different groups."""
    text = 'team_groups = "leads"\n' + users("ann", group='leads", "payments') + rule("payments", "payments")
    text += rule("orders", "shop")
    logins = [{"login": ("ann", PASSWORD)}]
    if is_stored:
        text += users("con", group='leads", "payments').replace("[[user]]", "[[console_user]]")
        text = first_definitions(tmp_path, 'identity_sources = ["token"]\n' + text)
        logins.append({"login": ("con", PASSWORD)})
    with Issuer() as issuer, Cluster(tmp_path, text + issuer.table()) as cluster:
        replica = cluster.replica_node()
        logins.append(bearer(issuer.token(sub="bo", groups=["leads", "payments"])))
        for queue in ("orders.new", "payments.in"):
            assert replica.request("PUT", f"/api/v1/queues/{queue}").status < 300
        for login in logins:
            until("the replica knows the user", lambda login=login: replica.get("/api/v1/user", **login).status == 200)
            listed = replica.get("/api/v1/queues", **login).json()["destinations"]
            assert [it["name"] for it in listed] == ["payments.in"]
            purges = (
                replica.request("POST", f"/api/v1/queues/{it}/purge", {}, **login)
                for it in ("payments.in", "orders.new")
            )
            assert [it.status for it in purges] == [200, 404]


def test_the_team_and_the_charges_of_keyspace_9_are_read(tmp_path):
    """This data directory has the team `payments` with a limit of 64 KiB, which a dead letter and a schedule fill."""
    with tarfile.open(Path(__file__).with_name("teams-v9.tar.gz")) as archive:
        archive.extractall(tmp_path / "data", filter="data")
    with Standalone(tmp_path, f'security_token = "{TOKEN}"') as node:
        assert node.get("/api/v1/user", login=TEAM).json()["role"] == "team"
        with connect(node, *TEAM) as client:
            client.connection.send("/queue/payments.in", "x")
            assert "total_bytes_max" in client.expect_error()
