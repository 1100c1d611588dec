"""The routes of the admin port."""

import base64
import hashlib
import http.client
import json
from collections.abc import Callable, Iterable, Mapping
from contextlib import closing
from functools import partial

from benchmarks.budget.case import MIB, TIMEOUT_SECONDS, Case, Load, Phase, Refusal, Transfer
from benchmarks.budget.stomp_client import body, fill, queue
from support.activemq.http import Jolokia
from support.brokers.nodes import Response
from support.brokers.servers import Broker
from support.clients import grpc as grpc_client

FORM = {"Content-Type": "application/x-www-form-urlencoded"}
REST = "/api/message/{}?type=queue"
AJAX = "/amq?destination=queue://{}"
API = "/api/v1/queues/{}/messages"
CONSOLE_TEXT_BYTES_MAX = 8 * MIB - 1024
BROWSED_PARTS = 32

Content = bytes | Iterable[bytes] | None


def request(broker: Broker, path: str, content: Content = None, headers: Mapping[str, str] | None = None) -> Response:
    with closing(http.client.HTTPConnection(*broker.address("admin"), timeout=TIMEOUT_SECONDS)) as connection:
        method = "GET" if content is None else "POST"
        connection.request(method, path, content, {"Authorization": "Bearer admin", **(headers or {})})
        response = connection.getresponse()
        return Response(response.status, response.headers, response.read())


def fetch(broker: Broker, path: str, content: Content = None, headers: Mapping[str, str] | None = None) -> Response:
    response = request(broker, path, content, headers)
    assert response.status == 200, (response.status, response.body[:300])
    return response


def post(path: str, encode: Callable[[bytes], Content], headers: Mapping[str, str] | None = None) -> Phase:
    def phase(broker: Broker, load: Load) -> None:
        content = encode(body(load.body_bytes))
        load.concurrently(lambda number: fetch(broker, path.format(queue(number)), content, headers))

    return phase


def get(read: Callable[[Broker, str], bytes], encode: Callable[[bytes], bytes] = bytes) -> Phase:
    """`read` returns the response for a queue, which must contain the encoded body."""

    def phase(broker: Broker, load: Load) -> None:
        expected = encode(body(load.body_bytes))

        def client(number: int) -> None:
            assert expected in read(broker, queue(number))

        load.concurrently(client)

    return phase


def rest(broker: Broker, name: str) -> bytes:
    return fetch(broker, REST.format(name)).body


def rest_with_ack(broker: Broker, name: str) -> bytes:
    response = fetch(broker, REST.format(name) + "&ack=client")
    fetch(broker, f"/api/message?action=ack&ackId={response.headers['ack-id']}", b"")
    return response.body


def ajax(broker: Broker, name: str) -> bytes:
    return fetch(broker, AJAX.format(name), b"type=listen&message=id&poll=true", FORM).body


def api_page(broker: Broker, name: str) -> bytes:
    return fetch(broker, f"{API.format(name)}?body_bytes_max={16 * MIB}").body


def api_message(broker: Broker, name: str) -> bytes:
    (first,) = fetch(broker, API.format(name)).json()["messages"]
    return fetch(broker, f"{API.format(name)}/{first['position']}").body


def console_download(broker: Broker, name: str) -> bytes:
    (first,) = fetch(broker, API.format(name)).json()["messages"]
    digest = hashlib.sha256(first["id"].encode()).hexdigest()[:8]
    return fetch(broker, f"/admin/body?name={name}&at={first['position']}-{digest}").body


def console_form(text: bytes) -> bytes:
    return b"kind=queue&name=budget&format=text&text=" + text[:CONSOLE_TEXT_BYTES_MAX]


def grpc_send(broker: Broker, load: Load) -> None:
    with grpc_client.connect(broker, TIMEOUT_SECONDS) as call:
        load.concurrently(lambda number: call("Send", grpc_client.send_request(queue(number), body(load.body_bytes))))


def grpc_browse(broker: Broker, name: str) -> bytes:
    with grpc_client.connect(broker, TIMEOUT_SECONDS) as call:
        return call("Browse", grpc_client.browse_request(name))


def jolokia(broker: Broker, operation: str, *arguments: str) -> Response:
    call = {"type": "exec", "mbean": Jolokia(broker).queue("budget"), "operation": operation, "arguments": arguments}
    return fetch(broker, "/api/jolokia", json.dumps(call).encode())


def jolokia_send(broker: Broker, load: Load) -> None:
    """A request has at most 1 MiB, so the queue gets the size of one transfer in parts."""
    broker.request("PUT", "/api/v1/queues/budget")
    text = body(load.body_bytes // BROWSED_PARTS).decode()
    Load(BROWSED_PARTS, len(text)).concurrently(lambda _: jolokia(broker, "sendTextMessage(java.lang.String)", text))


def jolokia_browse(broker: Broker, load: Load) -> None:
    def client(_number: int) -> None:
        texts = [one["Text"].encode() for one in jolokia(broker, "browse()").json()["value"]]
        assert texts == [body(load.body_bytes // BROWSED_PARTS)] * BROWSED_PARTS

    load.concurrently(client)


def refusal(name: str, path: str, content: Callable[[], bytes], reason: str) -> Refusal:
    def attempt(broker: Broker) -> str:
        response = request(broker, path.format("budget"), content(), FORM)
        assert reason in response.text, (response.status, response.body[:300])
        return reason

    return Refusal(name, attempt)


def grpc_properties(broker: Broker) -> str:
    with grpc_client.connect(broker, TIMEOUT_SECONDS) as call:
        try:
            call("Send", grpc_client.field(4, b"") * 16_000_000)
        except grpc_client.RefusedError as error:
            if (reason := "more than 250000 properties") in str(error):
                return reason
            raise
    raise AssertionError("the request was accepted")


def json_text(text: bytes) -> bytes:
    return b'{"body":{"text":"%b"}}' % text


def json_bytes(data: bytes) -> bytes:
    return b'{"body":{"data":"%b"}}' % base64.b64encode(data)


def json_properties() -> bytes:
    return b'{"properties":[{}%b]}' % (b",{}" * 8_000_000)


def lists(count: int) -> bytes:
    return json.dumps([{"type": "list"}] * count).encode()


def parameters() -> bytes:
    return b"body=x" + b"&a" * 4_000_000


CASES: list[Case] = [
    Transfer("REST", post(REST, bytes), get(rest)),
    Transfer("REST, chunked and acknowledged by id", post(REST, lambda text: [text]), get(rest_with_ack)),
    Transfer("REST, form", post(REST, lambda text: b"body=" + text, FORM)),
    Transfer("Ajax", post(AJAX, lambda text: b"type=send&message=" + text, FORM), get(ajax)),
    Transfer("JSON API, text", post(API, json_text), get(api_message)),
    Transfer("JSON API, bytes", post(API, json_bytes), get(api_page, base64.b64encode)),
    Transfer("Console, form of 8 MiB", post("/admin/send", console_form, FORM)),
    Transfer("Console, download", fill, get(console_download)),
    Transfer("Jolokia, browse", jolokia_send, jolokia_browse),
    Transfer("gRPC", grpc_send, get(grpc_browse)),
    refusal("Jolokia, 50,000 list requests", "/api/jolokia", partial(lists, 50_000), "more than 10000 requests"),
    refusal("Jolokia, 10,000 list requests", "/api/jolokia", partial(lists, 10_000), "more than 100 list requests"),
    refusal("REST, 4 million parameters", REST, parameters, "more than 10000 parameters"),
    refusal("Ajax, 4 million parameters", AJAX, parameters, "more than 10000 parameters"),
    refusal("Console, 4 million parameters", "/admin/send", parameters, "more than 10000 parameters"),
    refusal("REST, body of 60 MiB", REST, partial(bytes, 60 * MIB), "exceeds 16777216 bytes"),
    refusal("JSON API, 8 million properties", API, json_properties, "more than 250000 JSON objects"),
    Refusal("gRPC, 16 million properties", grpc_properties),
]
