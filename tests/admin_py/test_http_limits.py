"""The admin port's memory budget, and its limits for request bodies."""

import http.client
import socket
from concurrent.futures import ThreadPoolExecutor

import pytest

from support.activemq.http import Jolokia
from support.brokers.nodes import WAIT_SECONDS, Standalone, until
from support.clients.grpc import RefusedError, browse_request, connect, field, send_request
from support.matrix import long_except
from test_rest import FORM, receive, send, start_request, url

# Each direction's share is 4 MiB, so these bodies take turns.
TIGHT = 'connection_bytes_max = "32MiB"'
BODY = b"x" * (3 << 20)


@pytest.fixture(scope="module")
def tight(tmp_path_factory):
    with Standalone(tmp_path_factory.mktemp("tight"), TIGHT) as node:
        yield node


def start_post(node, path, length, more=""):
    connection = socket.create_connection(node.address("admin"), WAIT_SECONDS)
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 65536)
    head = f"POST {path} HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer admin\r\nContent-Length: {length}\r\n"
    connection.sendall(f"{head}{more}\r\n".encode())
    return connection


@pytest.mark.long
def test_stalled_clients_give_way_and_small_requests_do_not_wait(tight, name):
    held, other, small = (f"queue://{name}.{part}" for part in ("held", "other", "small"))
    for queue in (held, other):
        send(tight, queue, BODY)
    with start_request(tight, url(held)) as reader, start_post(tight, url(small), len(BODY)) as writer:
        assert reader.recv(12) == b"HTTP/1.1 200"
        writer.sendall(BODY[:-1])
        assert (send(tight, small, "passes").status, receive(tight, small).text) == (200, "passes")
        assert "did not read its response" not in tight.log()
        with ThreadPoolExecutor() as pool:
            received, sent = pool.submit(receive, tight, other), pool.submit(send, tight, other, BODY)
            assert (received.result().body == BODY, sent.result().status) == (True, 200)
        refusal = http.client.HTTPResponse(writer)
        refusal.begin()
        assert (refusal.status, b"too slowly" in refusal.read()) == (408, True)
        until("the reader is closed", lambda: "did not read its response" in tight.log())
        assert receive(tight, held, readTimeout=20_000).body == BODY
    assert receive(tight, small).status == 204


@pytest.mark.long
def test_transfers_beyond_the_budget_take_turns_also_on_one_connection(tight, name):
    def transfer(number):
        queue = f"{name}.{number}"
        if number:
            call("Send", send_request(queue, BODY))
        else:
            assert send(tight, f"queue://{queue}", iter([BODY])).status == 200
        return BODY in call("Browse", browse_request(queue)) and receive(tight, f"queue://{queue}").body == BODY

    with connect(tight) as call, ThreadPoolExecutor(8) as pool:
        assert all(pool.map(transfer, range(8)))


@pytest.mark.parametrize("path", [url("queue://refused"), "/amq", "/admin/send"])
@pytest.mark.parametrize("start", ["body=x", "a=1"])
def test_repeated_parameters_count_toward_the_limit(broker, path, start):
    response = broker.request("POST", path, start + "&a=1" * 10_000, FORM)
    assert (response.status, "more than 10000 parameters" in response.text) == (400, True)


def test_bodies_that_only_resemble_too_many_parts_are_sent(broker, name):
    queue, text = f"queue://{name}", '{"\\[&' * 260_000
    assert broker.request("POST", url(queue), "body=x" + "&a=1" * 9_999, FORM).status == 200
    assert broker.request("POST", url(queue), text, FORM).status == 200
    assert broker.request("POST", f"/api/v1/queues/{name}/messages", {"body": {"text": text}}).status == 200
    assert [receive(broker, queue).text for _ in range(3)] == ["x", text, text]


def test_a_bulk_beyond_a_limit_is_refused_as_a_whole(broker, name):
    jolokia = Jolokia(broker)
    create = {"type": "exec", "mbean": jolokia.broker, "operation": "addQueue", "arguments": [name]}
    for request, count, limit in [
        ({"type": "version"}, 10_000, "10000 requests"),
        ({"type": "list"}, 50_000, "10000 requests"),
        ({"type": "list"}, 101, "100 list requests"),
        ([], 100_000, "100000 JSON objects"),
    ]:
        refusal = jolokia.post([create] + [request] * count)
        assert (refusal["status"], f"more than {limit}" in refusal["error"]) == (400, True)
    assert broker.get(f"/api/v1/queues/{name}").status == 404
    assert [one["status"] for one in jolokia.post([{"type": "version"}] * 10_000)] == [200] * 10_000


def test_too_many_properties_are_refused_before_they_are_decoded(broker, name):
    response = broker.request("POST", f"/api/v1/queues/{name}/messages", {"properties": [{}] * 250_000})
    assert (response.status, "more than 250000" in response.text) == (400, True)
    repeated = field(4, b"") * 250_000
    with connect(broker) as call:
        for excess in (repeated, field(3, repeated)):
            with pytest.raises(RefusedError, match=r"INVALID_ARGUMENT.*more than 250000"):
                call("Send", send_request(name, b"") + excess)
        with pytest.raises(RefusedError, match="OUT_OF_RANGE"):
            call("Send", send_request(name, bytes(34 << 20)))
        call("Send", send_request(name, repeated))
    assert receive(broker, f"queue://{name}").body == repeated


@pytest.mark.parametrize(
    "path",
    long_except([url("refused"), "/amq", "/admin/send", "/api/jolokia", "/api/v1/topics/a/messages"], url("refused")),
)
def test_the_client_of_an_oversized_body_gets_the_refusal(broker, path):
    for body in (bytes(40 << 20), iter([bytes(40 << 20)])):
        assert broker.request("POST", path, body).status == 413
    with start_post(broker, path, 1 << 40, "Expect: 100-continue\r\n") as connection:
        assert connection.recv(12) == b"HTTP/1.1 413"
