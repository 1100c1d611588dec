"""WS-Notification: publishing, pull points and pushed notifications."""

import http.client
import queue
from collections.abc import Callable
from contextlib import closing
from functools import cache, partial
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread
from urllib.parse import urlsplit

from benchmarks.budget.case import MIB, TIMEOUT_SECONDS, Case, Load, Refusal, Transfer
from benchmarks.budget.stomp_client import body
from support.brokers.servers import Broker
from support.clients.soap import Client, envelope, notification

CONNECTOR = 'ws_notification = "http://127.0.0.1:{port}"\nws_notification_push_allow = "http://127.0.0.1:{port}/"'
ROW = '<row id="12345"><name>abcdefghijklmnopqrstuvwxyz</name><price>12.50</price></row>'
Payload = Callable[[int], bytes]


@cache
def text(size: int) -> bytes:
    return b"<text>%b</text>" % body(size)


@cache
def rows(size: int) -> bytes:
    return f"<rows>{ROW * (size // len(ROW))}</rows>".encode()


def post(url: str, request: bytes) -> tuple[int, bytes]:
    parts = urlsplit(url)
    with closing(http.client.HTTPConnection(parts.netloc, timeout=TIMEOUT_SECONDS)) as connection:
        connection.request("POST", parts.path or "/", request, {"Content-Type": "text/xml"})
        response = connection.getresponse()
        return response.status, response.read()


def notify(content: str, topic: str = "a", count: int = 1, header: str = "") -> str:
    return envelope(f"<n:Notify>{notification(topic, content) * count}</n:Notify>", header=header)


class Subscribers:
    """The pull points or subscriptions of one case, from its first phase to its second."""

    def __init__(self, payload: Payload) -> None:
        self.payload = payload
        self.references: list[str] = []

    def publish(self, url: str, load: Load, number: int) -> None:
        request = notify("@", f"t{number}").encode().replace(b"@", self.payload(load.body_bytes))
        status, response = post(url, request)
        assert status == 202, response

    def fill_pull_points(self, broker: Broker, load: Load) -> None:
        client = Client(broker.key("ws_notification"))
        self.references = [client.pull_point() for _ in range(load.clients)]
        load.concurrently(lambda number: self.publish(self.references[number], load, number))

    def pull(self, _broker: Broker, load: Load) -> None:
        def client(number: int) -> None:
            _, response = post(self.references[number], envelope("<n:GetMessages/>").encode())
            assert self.payload(load.body_bytes) in response, response[:1000]

        load.concurrently(client)

    def fill_paused(self, broker: Broker, load: Load) -> None:
        client, receiver = Client(broker.key("ws_notification")), broker.key("ws_notification_push_allow")
        self.references = [client.subscribe(f"t{number}", f"{receiver}{number}") for number in range(load.clients)]
        for reference in self.references:
            client.at(reference).PauseSubscription()
        load.concurrently(partial(self.publish, client.url, load))

    def resume(self, broker: Broker, load: Load) -> None:
        expected = self.payload(load.body_bytes)
        outcomes: list[queue.Queue[bool]] = [queue.Queue() for _ in self.references]

        class Handler(BaseHTTPRequestHandler):
            def do_POST(self) -> None:
                outcomes[int(self.path[1:])].put(expected in self.rfile.read(int(self.headers["Content-Length"])))
                self.send_response_only(202)
                self.end_headers()

        class Server(ThreadingHTTPServer):
            request_queue_size = load.clients

        def client(number: int) -> None:
            assert post(self.references[number], envelope("<n:ResumeSubscription/>").encode())[0] == 200
            assert outcomes[number].get(timeout=TIMEOUT_SECONDS)

        with Server(("127.0.0.1", urlsplit(broker.key("ws_notification_push_allow")).port), Handler) as server:
            Thread(target=server.serve_forever, daemon=True).start()
            try:
                load.concurrently(client)
            finally:
                server.shutdown()


def refusal(name: str, request: Callable[[], str], reason: str) -> Refusal:
    def attempt(broker: Broker) -> str:
        status, response = post(broker.key("ws_notification"), request().encode())
        assert reason.encode() in response, (status, response)
        return "SOAP fault" if status == 500 else str(status)

    return Refusal(f"SOAP, {name}", attempt, CONNECTOR)


def element(attributes: int, prefix: str = "") -> str:
    return "<a" + "".join(f" {prefix}b{index}=''" for index in range(attributes)) + "/>"


PULLED, PUSHED = Subscribers(rows), Subscribers(text)
CASES: list[Case] = [
    Transfer("WS-Notification, elements, pulled", PULLED.fill_pull_points, PULLED.pull, CONNECTOR),
    Transfer("WS-Notification, text, pushed", PUSHED.fill_paused, PUSHED.resume, CONNECTOR),
    refusal("500,000 attributes of one element", lambda: notify(element(500_000)), "1000 attributes"),
    refusal(
        "3 million attributes in a long namespace",
        lambda: notify(f"<a xmlns:p='{'u' * 30_000}'>{element(1_000, 'p:') * 3_000}</a>"),
        "1000000 attributes",
    ),
    refusal("7 million elements", lambda: notify(f"<a>{'<a/>' * 7_000_000}</a>"), "2000000 elements"),
    refusal("1 million header blocks", lambda: notify("<a/>", header="<a/>" * 1_000_000), "1000 blocks"),
    refusal("10,001 notifications in 30 MB", lambda: notify(f"<a>{ROW * 36}</a>", count=10_001), "10000 notifications"),
    refusal("33 MiB", lambda: notify(" " * 33 * MIB), "split it"),
]
