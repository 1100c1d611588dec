"""When the messages of REST and Ajax responses are acknowledged, and when they are delivered again."""

import http.client
import select
import socket
import ssl
import struct
import subprocess
from contextlib import ExitStack, closing
from functools import partial
from xml.etree import ElementTree

import pytest

import requests
from cluster_handle import free_ports
from support.activemq.http import with_users
from support.brokers.nodes import WAIT_SECONDS, until
from test_links import Authority, toml
from test_rest import FORM, Ajax, receive, send, start_request, url, wait_for

LOGIN = {"Authorization": "Bearer admin"}
LONG = {"ack": "client", "ackTimeout": 600_000}
kinds = pytest.mark.parametrize("kind", ["queue", "topic"])


def dial(node):
    return closing(http.client.HTTPConnection(*node.address("admin"), timeout=WAIT_SECONDS))


def leave_unread(connection, path, **headers):
    """Returns when the response has arrived in the socket."""
    connection.request("GET", path, headers=LOGIN | headers)
    assert socket.socket.recv(connection.sock, 1, socket.MSG_PEEK)


def fetch(connection, path, method="GET", **headers):
    connection.request(method, path, headers=LOGIN | headers)
    return connection.getresponse().read().decode()


def fill(node, kind, name, count):
    destination = f"{kind}://{name}"
    assert receive(node, destination, clientId=name).status == 204
    for number in range(count):
        assert send(node, destination, str(number)).status == 200
    return destination


def drain(node, destination, name, count):
    responses = [receive(node, destination, clientId=name, readTimeout=20_000)]
    while len(responses) < count and responses[-1].status == 200:
        responses.append(receive(node, destination, clientId=name, readTimeout=20_000))
    assert sorted(one.text for one in responses) == sorted(map(str, range(count)))
    assert receive(node, destination, clientId=name).status == 204
    return responses


def acknowledge(node, response, path="/api/message", login=True):
    return node.request("POST", path, f"action=ack&ackId={response.headers['ack-id']}", FORM, login).status


@kinds
@pytest.mark.parametrize("persistence", ["keep-alive", "close"])
def test_responses_that_are_closed_unread_are_delivered_again(broker, name, kind, persistence):
    destination = fill(broker, kind, name, 20)
    for _ in range(20):
        with dial(broker) as connection:
            leave_unread(connection, url(destination, clientId=name, ack="auto"), Connection=persistence)
    assert any(one.headers["JMSRedelivered"] == "true" for one in drain(broker, destination, name, 20))


def test_concurrent_unread_responses_are_delivered_again(broker, name):
    queue = fill(broker, "queue", name, 5)
    with ExitStack() as stack:
        for _ in range(5):
            leave_unread(stack.enter_context(dial(broker)), url(queue))
    drain(broker, queue, name, 5)


def test_a_close_that_crosses_the_response_loses_nothing(broker, name):
    queue = fill(broker, "queue", name, 20)
    delay = 0.001
    for _ in range(60):
        with dial(broker) as connection:
            connection.request("GET", url(queue, ack="auto"), headers=LOGIN)
            arrived, _, _ = select.select([connection.sock], [], [], delay)
        # The delay converges on the response time.
        delay *= 0.8 if arrived else 1.25
    drain(broker, queue, name, 20)


@kinds
def test_an_unread_ajax_poll_is_delivered_again_in_order(broker, name, kind):
    window, destination = Ajax(broker), f"{kind}://{name}"
    window.post((destination, "id", "listen"), *((destination, number, "send") for number in range(100)))
    with dial(broker) as connection:
        leave_unread(connection, window.path, **window.cookie)
    assert [int(one.text) for one in window.poll(25_000)] == list(range(100))
    assert window.poll() == []


def test_a_connection_that_stays_open_acknowledges(broker, name):
    queue = fill(broker, "queue", name, 2)
    with dial(broker) as connection:
        assert [fetch(connection, url(queue)) for _ in range(2)] == ["0", "1"]
        wait_for(broker, name, QueueSize=0, ConsumerCount=0)


@pytest.mark.parametrize(("mode", "left"), [("auto", 1), ("write", 0)])
def test_a_reset_affects_only_the_last_response_and_can_be_ignored(broker, name, mode, left):
    queue = fill(broker, "queue", name, 2)
    with dial(broker) as connection:
        assert [fetch(connection, url(queue, ack=mode)) for _ in range(2)] == ["0", "1"]
        connection.sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    wait_for(broker, name, QueueSize=left, ConsumerCount=0)


@pytest.mark.parametrize("scheme", ["http", "https"])
def test_no_orderly_way_to_close_causes_a_redelivery(start_broker, tmp_path, name, scheme):
    authority, (port,) = Authority(tmp_path / "tls"), free_ports(1)
    origin, path = f"{scheme}://127.0.0.1:{port}", url(f"queue://{name}")
    start_broker(toml({"admin": origin} | (authority.keys("tls", "admin") if scheme == "https" else {})))
    context = ssl.create_default_context(cafile=authority.ca)

    def connect():
        if scheme == "http":
            return closing(http.client.HTTPConnection("127.0.0.1", port, timeout=WAIT_SECONDS))
        return closing(http.client.HTTPSConnection("127.0.0.1", port, timeout=WAIT_SECONDS, context=context))

    def python(target, method="GET", **headers):
        with connect() as connection:
            return fetch(connection, target, method, **headers)

    def curl(options):
        command = ["curl", "-sf", "--noproxy", "*", "-u", "admin:admin", "--cacert", authority.ca, *options.split()]
        return subprocess.check_output([*command, origin + path], text=True, timeout=WAIT_SECONDS)

    clients = [lambda: python(path), lambda: python(path, Connection="close")]
    clients += [partial(curl, one) for one in ("--http1.0 --no-alpn", "--http1.1", "--http2-prior-knowledge")]
    for number, client in enumerate(clients * 2):
        with connect() as connection:
            assert fetch(connection, f"{path}&body={number}", "POST") == "Message sent"
            leave_unread(connection, path)
        assert client() == str(number)
    until("the queue is empty", lambda: '"depth":0' in python(f"/api/v1/queues/{name}"))


@kinds
def test_a_client_acknowledges_by_id_in_any_order(broker, name, kind):
    destination = fill(broker, kind, name, 3)
    with requests.Session() as session:
        session.auth, session.trust_env = broker.login, False
        taken = [session.get(broker.url + url(destination, clientId=name, **LONG)) for _ in range(3)]
    assert [one.text for one in taken] == ["0", "1", "2"]
    empty = receive(broker, destination, clientId=name, **LONG)
    assert (empty.status, empty.headers["ack-id"]) == (204, None)
    assert [acknowledge(broker, taken[index]) for index in (2, 0, 2, 1)] == [200, 200, 404, 200]
    assert receive(broker, destination, clientId=name).status == 204
    wait_for(broker, name, kind.title(), InFlightCount=0)


@kinds
def test_a_message_returns_after_its_ack_timeout(broker, name, kind):
    destination = fill(broker, kind, name, 1)
    late = receive(broker, destination, clientId=name, ack="client", ackTimeout=100)
    (again,) = drain(broker, destination, name, 1)
    assert (late.text, again.headers["JMSRedelivered"], acknowledge(broker, late)) == ("0", "true", 404)


def test_a_failed_write_does_not_wait_for_the_ack_timeout(broker, name):
    queue, body = f"queue://{name}", b"x" * (4 << 20)
    send(broker, queue, body)
    with start_request(broker, url(queue, **LONG)) as abandoned:
        assert abandoned.recv(12) == b"HTTP/1.1 200"
    assert receive(broker, queue, readTimeout=20_000).body == body


def test_one_id_acknowledges_a_whole_ajax_response(broker, name):
    window, both = Ajax(broker), (f"queue://{name}", f"topic://{name}")
    window.post(*((one, "x", command) for command in ("listen", "send") for one in both))

    def poll(timeout):
        return broker.get(f"{window.path}&ack=client&ackTimeout={timeout}", headers=window.cookie)

    assert len(ElementTree.fromstring(poll(1).body)) == 2
    wait_for(broker, name, QueueSize=1, ConsumerCount=0)
    again = poll(600_000)
    assert (len(ElementTree.fromstring(again.body)), acknowledge(broker, again, "/amq")) == (2, 200)
    assert window.poll() == []


def test_only_the_receiver_acknowledges_and_a_crash_keeps_the_rest(tmp_path, name):
    with with_users(tmp_path) as node:
        queue = fill(node, "queue", name, 2)
        first, second = (receive(node, queue, **LONG) for _ in range(2))
        assert (acknowledge(node, first, login=("worker", "secret")), acknowledge(node, second)) == (404, 200)
        node.process.kill()
        node.process.wait(WAIT_SECONDS)
        assert acknowledge(node.start(), first) == 404
        drain(node, queue, name, 1)


def test_invalid_options_take_nothing_and_a_send_keeps_them_as_properties(broker, name):
    queue = f"queue://{name}"
    send(broker, queue, "kept", **{"action": "ack", "ackId": "7", "ack": "x", "ack-id": "forged"})
    timeouts = [{"ack": "client", "ackTimeout": value} for value in (0, -1, "soon", 10**30)]
    for options in [{"ack": "yes"}, {"ackTimeout": 5}, *timeouts]:
        refused = receive(broker, queue, **options)
        assert (refused.status, list(options)[-1] in refused.text) == (400, True)
    headers = receive(broker, queue).headers
    assert [headers[one] for one in ("action", "ackId", "ack", "ack-id")] == ["ack", "7", "x", None]


def test_three_resets_of_one_message_mark_a_proxy(start_broker, name):
    broker, bodies = start_broker(), ""
    queue = fill(broker, "queue", name, 3)
    for _ in range(5):
        with dial(broker) as connection:
            bodies += fetch(connection, url(queue))
            connection.sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        wait_for(broker, name, ConsumerCount=0)
    assert bodies == "00012"
    assert "treating an HTTP client as a proxy" in broker.log()
