"""JMS clients over http:// and https://: directly, through nginx, with logins and across a failover.

With REPLICAMQ_HTTP_CLIENT set to the class path of ActiveMQ 6, the tests use its HTTP transport in place of ours.
"""

import re
from pathlib import Path

import pytest

from cluster_handle import free_ports
from support.brokers import doors
from support.brokers.nodes import until
from support.brokers.servers import Broker, ProtocolCluster, accepts
from support.clients.http_transport import TRUSTED, Tunnel
from support.matrix import long_except
from support.services.nginx import run_nginx

MANUAL = Path(__file__).resolve().parents[2] / "docs/http-transport.md"
XAER_NOTA, XAER_RMFAIL = "-4", "-7"
RULES = """
[[permission]]
queue = "open.>"
read = ["sales"]
write = ["sales"]
admin = ["sales"]

[[permission]]
topic = "ActiveMQ.Advisory.>"
read = ["*"]
"""


@pytest.fixture(scope="module")
def java(http_client, certificates):
    store = ("-inkey", "orders.key", "-in", "orders.pem", "-out", "orders.p12", "-passout", "pass:secret")
    doors.openssl(certificates, "pkcs12", "-export", *store)
    with http_client.start() as started:
        started.run("trust", "-", certificates)
        yield started


@pytest.fixture(scope="module")
def urls(tmp_path_factory, certificates):
    """The connectors of one broker. `small` accepts messages of up to 100,000 bytes."""
    schemes = {"tcp": "tcp", "http": "http", "https": "https", "small": "http"}
    found = {key: f"{schemes[key]}://127.0.0.1:{port}" for key, port in zip(schemes, free_ports(4), strict=True)}
    configuration = f'openwire = "{",".join(found.values())}?wireFormat.maxFrameSize=100000"'
    with Broker(tmp_path_factory.mktemp("broker"), configuration, certificates=certificates):
        yield found


@pytest.fixture(scope="module")
def nginx(urls, tmp_path_factory):
    """Runs the manual's example at /mq/, and nginx's defaults at /default/."""
    folder, (port, closed) = tmp_path_factory.mktemp("nginx"), free_ports(2)
    example = re.search(r"```nginx\n(.*?)```", MANUAL.read_text(), re.DOTALL)[1]
    # Like a replica, the first server refuses connections.
    example = example.replace("broker-1:8080", f"127.0.0.1:{closed}")
    example = re.sub(r"broker-\d:8080", urls["http"].removeprefix("http://"), example)
    default = f"location /default/ {{ proxy_pass {urls['http']}/; client_max_body_size 0; }}"
    example = example.replace("listen 80;", f"listen 127.0.0.1:{port}; {default}")
    assert "broker-" not in example and default in example
    with run_nginx(folder, port, example):
        yield f"http://127.0.0.1:{port}"


ROUTES = ["http", "gzip", "https", "nginx", "nginx-default-gzip"]


@pytest.mark.parametrize("route", long_except(ROUTES, "https", "nginx-default-gzip"))
def test_messages_transactions_and_replies_work_on_every_route(java, urls, request, name, route):
    if route.startswith("nginx"):
        url = request.getfixturevalue("nginx") + ("/mq/" if route == "nginx" else "/default/")
    else:
        url = urls.get(route, urls["http"])
    url += "?useCompression=true" if route.endswith("gzip") else ""
    for scenario in ("messages", "transactions", "requests"):
        assert java.attempt(scenario, url, f"{name}.{scenario}") == "ok null"


def test_messages_with_compressed_bodies_pass_between_http_and_tcp(java, urls, name):
    for sender, receiver in (("http", "tcp"), ("tcp", "http")):
        assert java.attempt("messages", f"{urls[sender]}?jms.useCompression=true", name, urls[receiver]) == "ok null"


@pytest.mark.parametrize("scenario", ["subscriptions", "advisories"])
def test_other_jms_features_work(java, urls, name, scenario):
    assert java.attempt(scenario, urls["http"], name) == "ok null"


def test_a_default_client_gets_exceptions_that_it_accepts(java, urls, name):
    assert re.match(r"\w+\.jms\.JMSException: InvalidClientIDException: ", java.run("duplicate", urls["http"], name))
    assert java.run("xa", urls["http"], name) == XAER_RMFAIL


@pytest.mark.long
def test_a_client_can_ask_for_the_exact_exceptions(http_client, urls, name):
    url = f"{urls['http']}/{http_client.jms}"
    with http_client.start(f"{TRUSTED},{http_client.jms}.jms,javax.transaction.xa") as trusting:
        assert trusting.run("duplicate", url, name).startswith(f"{http_client.jms}.jms.InvalidClientIDException")
        assert trusting.run("xa", url, name) == XAER_NOTA


@pytest.mark.parametrize(
    ("options", "arguments"),
    [
        ("", [150_000]),
        ("", [2_000_000]),
        ("?useCompression=true", [2_000_000]),
        ("?useCompression=true", [2_000_000, "zeros"]),
    ],
)
def test_an_oversized_message_is_refused_without_a_reconnect_loop(java, urls, name, options, arguments):
    url = f"failover:({urls['small']}{options})"
    assert "the limit is 100000" in java.run("send", url, name, *arguments)
    assert java.run("send", url, name, 90_000) == "sent"


def test_logins_and_permissions_apply(java, start_broker):
    url = f"http://127.0.0.1:{free_ports(1)[0]}"
    start_broker(f'openwire = "{url}"\n{RULES}', {"shop:sales": "secret"})
    login = f"{url}?jms.userName=shop&jms.password="
    for refused in (url, f"{login}wrong"):
        assert re.match(r"failed \w+\.jms\.JMSSecurityException", java.attempt("send", refused, "open.a", 1))
    assert java.run("send", f"{login}secret", "open.a", 200_000) == "sent"
    assert "JMSSecurityException" in java.attempt("send", f"{login}secret", "closed.a", 1)


@pytest.mark.long
def test_a_failover_loses_no_confirmed_message(java, tmp_path):
    cluster = ProtocolCluster(tmp_path)
    ports = dict(zip(cluster.members, free_ports(3), strict=True))
    urls = {member: f"http://127.0.0.1:{port}" for member, port in ports.items()}
    for member, node in cluster.members.items():
        text = node.configuration.read_text()
        node.configuration.write_text(re.sub(r'(?m)^(openwire = ".*)"$', rf'\1,{urls[member]}"', text))

    def confirms_more():
        before = int(java.run("confirmed"))
        until("more sends are confirmed", lambda: int(java.run("confirmed")) > before + 30)

    with cluster:
        master = cluster.complete()["master"]
        until("the master listens", lambda: accepts(("127.0.0.1", ports[master])))
        assert [member for member, port in ports.items() if accepts(("127.0.0.1", port))] == [master]
        old = Tunnel(urls[master]).log_in()
        # The client learns the other addresses from the broker.
        java.run("startLedger", f"failover:({urls[master]})?maxReconnectDelay=500", "ledger")
        confirms_more()
        cluster.kill_master()
        confirms_more()
        assert java.run("finishLedger") == "0"
        old.address = f"127.0.0.1:{ports[cluster.master()['master']]}"
        assert old.request("GET").status == 410
