"""Tunnels of the HTTP transport, request by request: lost responses, abandoned tunnels, limits and bad input."""

import gzip
import json
import socket
import ssl
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from copy import deepcopy

import pytest

from cluster_handle import binary, clean_environment, free_ports, wait_for_port
from support.brokers.nodes import WAIT_SECONDS, until
from support.brokers.servers import Broker
from support.clients.http_transport import PACKAGE, Tunnel, body_of, command

KEEP_ALIVE = f"<{PACKAGE}KeepAliveInfo/>".encode()
GZIP = {"Content-Type": "application/x-gzip"}
# Each connector's scheme and options.
CONNECTORS = {
    "http": ("http", "?wireFormat.maxInactivityDuration=600000"),
    "https": ("https", ""),
    "brief": ("http", "?wireFormat.maxInactivityDuration=4000"),
    "single": ("http", "?maximumConnections=1"),
    "small": ("http", "?wireFormat.maxFrameSize=100000"),
}


@pytest.fixture(scope="module")
def broker(tmp_path_factory, certificates):
    """Its share of memory for gateways is 2 MiB in each direction."""
    ports = zip(CONNECTORS.items(), free_ports(len(CONNECTORS)), strict=True)
    urls = {key: f"{scheme}://127.0.0.1:{port}{options}" for (key, (scheme, options)), port in ports}
    configuration = f'openwire = "{",".join(urls.values())}"\nconnection_bytes_max = "32MiB"'
    with Broker(tmp_path_factory.mktemp("broker"), configuration, certificates=certificates) as started:
        started.urls = urls
        yield started


@pytest.fixture
def tunnel(broker):
    return Tunnel(broker.urls["http"]).log_in()


def connections(broker):
    listed = json.loads(broker.command("connection", "list", "--json").stdout)
    return {one["client_id"]: (one["protocol"], one["transport"]) for one in listed}


def assert_redelivered(broker, name, body):
    dispatch = Tunnel(broker.urls["http"]).log_in().subscribe(name).receive("MessageDispatch")
    assert body_of(dispatch) == body and "<redeliveryCounter>1<" in dispatch


def test_a_tunnel_is_listed_until_it_shuts_down(broker, tunnel):
    assert connections(broker)[tunnel.id] == ("openwire", "http")
    assert tunnel.id in broker.get("/admin/connections").text.replace("<wbr>", "")
    assert tunnel.request("HEAD").status == 400
    tunnel.post(command("ShutdownInfo"))
    until("the connection is gone", lambda: tunnel.id not in connections(broker))
    assert tunnel.request("POST", KEEP_ALIVE).status == 410


@pytest.mark.timing
@pytest.mark.long
def test_an_idle_tunnel_lives_while_it_polls_and_an_abandoned_one_ends(broker, tunnel, name):
    consumer = Tunnel(broker.urls["brief"]).log_in().subscribe(name)
    # This takes longer than the connector's inactivity duration.
    consumer.receive("KeepAliveInfo")
    with ThreadPoolExecutor() as pool:
        dispatch = pool.submit(consumer.receive, "MessageDispatch")
        tunnel.send(name, b"held")
        assert body_of(dispatch.result()) == b"held"
    assert_redelivered(broker, name, b"held")
    assert consumer.request("POST", KEEP_ALIVE).status == 410
    assert "made no request for 4000 ms" in broker.log()


def test_a_lost_response_ends_the_tunnel_instead_of_leaving_a_gap(broker, tunnel, name):
    for body in (b"first", b"second"):
        tunnel.send(name, body)
    consumer = Tunnel(broker.urls["http"]).log_in().subscribe(name)
    deepcopy(consumer).receive("MessageDispatch")
    repeated = consumer.request("GET")
    assert (repeated.status, "response was lost" in repeated.text) == (410, True)
    assert consumer.request("POST", KEEP_ALIVE).status == 410
    assert_redelivered(broker, name, b"first")


def test_a_repeated_get_replaces_the_waiting_one_and_loses_nothing(broker, tunnel, name):
    consumer = Tunnel(broker.urls["http"]).log_in().subscribe(name)
    with ThreadPoolExecutor() as pool:

        def statuses():
            return {one.status for one in pool.map(consumer.request, ["GET", "GET"])}

        until("one GET replaces the other", lambda: statuses() == {200, 409})
    tunnel.send(name, b"kept")
    assert body_of(consumer.receive("MessageDispatch")) == b"kept"


def test_a_post_waits_for_an_earlier_one(tunnel, name):
    first, second = tunnel.message(name, b"first"), tunnel.message(name, b"second")
    with closing(tunnel.socket()) as slow, closing(tunnel.socket()) as fast:
        slow.request("POST", "/", None, {**tunnel.headers(), "Content-Length": len(first), "Expect": "100-continue"})
        assert slow.sock.recv(12, socket.MSG_PEEK) == b"HTTP/1.1 100"
        fast.request("POST", "/", second, tunnel.headers())
        slow.send(first)
        assert (fast.getresponse().status, slow.getresponse().status) == (200, 200)
    tunnel.subscribe(name)
    assert [body_of(tunnel.receive("MessageDispatch")) for _ in range(2)] == [b"first", b"second"]


def test_an_interrupted_post_ends_the_tunnel(broker, tunnel):
    with closing(tunnel.socket()) as cut:
        cut.request("POST", "/", None, {**tunnel.headers(), "Content-Length": 100, "Expect": "100-continue"})
        assert cut.sock.recv(12) == b"HTTP/1.1 100"
    assert tunnel.request("POST", KEEP_ALIVE).status == 410
    until("the connection is gone", lambda: tunnel.id not in connections(broker))


@pytest.mark.long
def test_messages_larger_than_the_budget_pass_in_any_encoding(broker, name):
    body = b"".join(b"%7d" % (number // 40) for number in range(450_000))

    def exchange(encoding):
        tunnel, queue = Tunnel(broker.urls["http"]).log_in(), f"{name}.{encoding}"
        xml = tunnel.message(queue, body)
        sent = {"plain": xml, "gzip": gzip.compress(xml), "chunked": iter([xml[:100_000], xml[100_000:]])}[encoding]
        assert tunnel.request("POST", sent, GZIP if encoding == "gzip" else {}).status == 200
        tunnel.receive("Response")
        response = tunnel.subscribe(queue).request("GET", headers={"Accept-Encoding": "gzip"})
        while b"KeepAliveInfo" in response.body:
            response = tunnel.request("GET", headers={"Accept-Encoding": "gzip"})
        return body_of(gzip.decompress(response.body)[4:].decode()) == body

    with ThreadPoolExecutor() as pool:
        assert all(pool.map(exchange, ["plain", "gzip", "chunked"]))


@pytest.mark.long
def test_stalled_transfers_give_their_memory_back(broker, tunnel, name):
    body = bytes(20_000_000)
    tunnel.send(name, body)
    reader, writer = Tunnel(broker.urls["http"]).log_in().subscribe(name), Tunnel(broker.urls["http"]).log_in()
    with closing(reader.socket()) as reading, closing(writer.socket()) as writing:
        reading.request("GET", "/", None, reader.headers())
        assert reading.sock.recv(12) == b"HTTP/1.1 200"
        writing.request("POST", "/", bytes(200_000), {**writer.headers(), "Content-Length": len(body)})
        assert writing.getresponse().status == 400
        tunnel.send(f"{name}.other", body)
        assert_redelivered(broker, name, body)


@pytest.mark.parametrize(
    ("body", "headers", "status", "text"),
    [
        (b"<java.lang.ProcessBuilder/>", {}, 400, "class"),
        (b"<!DOCTYPE a [<!ENTITY e 'x'>]><a>&e;</a>", {}, 400, "DTD"),
        (b"<a>" * 10_000, {}, 400, "levels"),
        (b"\xff\r\n", {}, 400, "UTF-8"),
        (KEEP_ALIVE, GZIP, 400, "gzip"),
        (b" " * 2_000_000, {}, 413, "frame_bytes_max"),
        (gzip.compress(b" " * 2_000_000), GZIP, 413, "frame_bytes_max"),
    ],
    ids=["class", "dtd", "depth", "encoding", "not-gzip", "size", "size-after-gzip"],
)
def test_bad_input_ends_only_its_own_tunnel(broker, body, headers, status, text):
    bystander, sender = (Tunnel(broker.urls["small"]).log_in() for _ in range(2))
    response = sender.request("POST", body, headers)
    assert (response.status, text in response.text) == (status, True), response.text
    assert sender.request("POST", KEEP_ALIVE).status == 410
    assert sum(sender.id in line and "WARN" in line for line in broker.log().splitlines()) == 1
    bystander.post(KEEP_ALIVE)


def test_only_the_client_that_opened_a_tunnel_can_use_it(broker, certificates):
    anonymous, known = (ssl.create_default_context(cafile=certificates / "ca.pem") for _ in range(2))
    known.load_cert_chain(certificates / "orders.pem", certificates / "orders.key")
    own = Tunnel(broker.urls["https"], known).log_in()
    own.post(KEEP_ALIVE)
    without_certificate, without_cookies = Tunnel(broker.urls["https"], anonymous), Tunnel(broker.urls["https"], known)
    without_certificate.id = without_cookies.id = own.id
    without_certificate.cookies = own.cookies
    for other in (without_certificate, without_cookies):
        assert (other.request("GET").status, other.request("POST", KEEP_ALIVE).status) == (403, 403)
    own.post(KEEP_ALIVE)
    assert connections(broker)[own.id] == ("openwire", "https")


def test_a_plain_client_on_a_tls_port_is_logged_with_the_remedy(broker):
    with pytest.raises(ConnectionError):
        Tunnel(broker.urls["https"].replace("https:", "http:")).log_in()
    until("it is logged", lambda: "this port speaks TLS, but the client does not" in broker.log())


def test_browsers_are_refused(broker, tunnel):
    for headers in ({"Origin": "https://shop.example"}, {"Sec-Fetch-Site": "same-origin"}):
        for method in ("OPTIONS", "HEAD", "GET", "POST"):
            response = tunnel.request(method, headers=headers)
            assert (response.status, response.headers["Access-Control-Allow-Origin"]) == (403, None)
    tunnel.post(KEEP_ALIVE)


def test_maximum_connections_counts_tunnels_and_not_sockets(broker):
    first, second = Tunnel(broker.urls["single"]), Tunnel(broker.urls["single"])
    with ExitStack() as stack:
        for _ in range(5):
            stack.enter_context(closing(first.socket())).connect()
        first.log_in()
        assert second.request("HEAD").status == 503
    first.post(command("ShutdownInfo"))
    until("the slot is free", lambda: second.request("HEAD").status == 200)


def test_sockets_without_a_tunnel_are_bounded(broker, tunnel):
    with ExitStack() as stack:
        idle = [stack.enter_context(closing(tunnel.socket())) for _ in range(520)]
        for one in idle:
            one.request("OPTIONS", "/")
            one.getresponse().read()
        tunnel.post(KEEP_ALIVE)
        idle[0].sock.settimeout(10)
        assert idle[0].sock.recv(1) == b""


@pytest.mark.timing
def test_clients_that_do_not_log_in_time_out(start_broker):
    (port,) = free_ports(1)
    broker = start_broker(f'openwire = "http://127.0.0.1:{port}"\nconnect_timeout = "2s"')
    tunnel = Tunnel(f"http://127.0.0.1:{port}")
    with socket.create_connection(("127.0.0.1", port), WAIT_SECONDS) as silent:
        assert tunnel.request("HEAD").status == 200
        until("the tunnel ends", lambda: tunnel.request("POST", KEEP_ALIVE).status == 410)
        assert silent.recv(1) == b""
    until("the reason is logged", lambda: "did not log in" in broker.log())


def test_a_large_command_without_a_login_is_refused_without_waiting_for_one(start_broker):
    (port,) = free_ports(1)
    url = f"http://127.0.0.1:{port}"
    start_broker(f'openwire = "{url}"\nconnect_timeout = "10m"', users={"shop": "secret"})
    for password, is_gzip, status in [("secret", False, 200), ("", False, 413), ("", True, 413), ("wrong", False, 413)]:
        tunnel = Tunnel(url)
        assert tunnel.request("HEAD").status == 200
        if password:
            login = f"<commandId>7</commandId><userName>shop</userName><password>{password}</password>"
            tunnel.post(command("ConnectionInfo", f"<connectionId><value>{tunnel.id}</value></connectionId>{login}"))
        xml = tunnel.message("queue", bytes(3_000_000))
        response = tunnel.request("POST", gzip.compress(xml), GZIP) if is_gzip else tunnel.request("POST", xml)
        assert response.status == status, response.text
        assert status == 200 or "65536 bytes of XML, the limit without a login" in response.text


@pytest.mark.long
@pytest.mark.parametrize(
    ("item", "count", "reason"),
    [("<a/>", 1_000_001, "1000000 elements"), ("&lt;", 2_000_001, "2000000 character references")],
    ids=["elements", "references"],
)
def test_markup_that_the_broker_skips_is_limited_too(tunnel, item, count, reason):
    tunnel.post(command("KeepAliveInfo", f"<map>{item * 50_000}</map>"))
    response = tunnel.request("POST", command("KeepAliveInfo", f"<map>{item * count}</map>"))
    assert (response.status, reason in response.text) == (400, True), response.text


@pytest.mark.long
def test_a_delivery_that_waits_for_memory_is_preceded_by_keep_alives(broker, tunnel, name):
    tunnel.send(f"{name}.stalled", bytes(12_000_000))
    tunnel.send(name, bytes(200_000))
    stalled = Tunnel(broker.urls["http"]).log_in().subscribe(f"{name}.stalled")
    with closing(stalled.socket()) as reading:
        reading.request("GET", "/", None, stalled.headers())
        while (unread := reading.getresponse()).length < 1_000_000:
            unread.read()
            reading.request("GET", "/", None, stalled.headers())
        waiting = Tunnel(broker.urls["http"]).log_in().subscribe(name)
        assert b"KeepAliveInfo" in waiting.request("GET").body[:100]
    assert body_of(waiting.receive("MessageDispatch")) == bytes(200_000)


def test_a_large_message_may_follow_the_login_without_a_get(broker, name):
    tunnel = Tunnel(broker.urls["http"])
    assert tunnel.request("HEAD").status == 200
    tunnel.post(command("ConnectionInfo", f"<connectionId><value>{tunnel.id}</value></connectionId>"))
    tunnel.post(tunnel.message(name, bytes(200_000)))
    assert body_of(tunnel.subscribe(name).receive("MessageDispatch")) == bytes(200_000)


def test_the_connector_is_read_from_activemq_xml(tmp_path):
    (port,) = free_ports(1)
    (tmp_path / "activemq.xml").write_text(f"""<beans xmlns="http://www.springframework.org/schema/beans">
      <broker xmlns="http://activemq.apache.org/schema/core" persistent="false" dataDirectory="{tmp_path}/data">
        <transportConnectors>
          <transportConnector name="http" uri="http://127.0.0.1:{port}?maximumConnections=1"/>
        </transportConnectors>
      </broker>
    </beans>""")
    with (tmp_path / "node.log").open("wb") as log:
        arguments = [binary(), "serve", "--config", tmp_path / "activemq.xml", "--admin", "none"]
        process = subprocess.Popen(arguments, env=clean_environment(), stdout=log, stderr=log, cwd=tmp_path)
    try:
        wait_for_port(port, process)
        Tunnel(f"http://127.0.0.1:{port}").log_in().send("queue", b"sent")
        assert Tunnel(f"http://127.0.0.1:{port}").request("HEAD").status == 503
    finally:
        process.terminate()
        process.wait()
