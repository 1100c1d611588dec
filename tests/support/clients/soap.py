"""zeep clients, receivers and brokers for the WS-Notification tests."""

import http.client
import json
import queue
import ssl
import threading
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from email.message import Message
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any, Self
from urllib.parse import urlsplit

import pytest
import zeep
from lxml import etree  # type: ignore[import-untyped]

import requests
from cluster_handle import free_ports
from support.brokers.nodes import WAIT_SECONDS, Node, Response, until
from support.brokers.servers import Broker, accepts

WSNT = "http://docs.oasis-open.org/wsn/b-2"
WSA = "http://www.w3.org/2005/08/addressing"
OWN = "urn:replicamq:ws-notification"
SIMPLE = "http://docs.oasis-open.org/wsn/t-1/TopicExpression/Simple"
ENVELOPES = {"Soap11": "http://schemas.xmlsoap.org/soap/envelope/", "Soap12": "http://www.w3.org/2003/05/soap-envelope"}
MEDIA_TYPES = {"Soap11": "text/xml", "Soap12": "application/soap+xml"}


class SoapBroker(Broker):
    """A standalone broker with one ws_notification address for each of `schemes`."""

    def __init__(
        self,
        folder: Path,
        configuration: str = "",
        schemes: tuple[str, ...] = ("http",),
        query: str = "",
        **options: Any,
    ) -> None:
        self.ports = free_ports(len(schemes))
        self.urls = [f"{scheme}://127.0.0.1:{port}" for scheme, port in zip(schemes, self.ports, strict=True)]
        self.soap = self.urls[0]
        key = ",".join(url + query for url in self.urls)
        super().__init__(folder, f'ws_notification = "{key}"\n{configuration}', **options)

    def start(self, ready: bytes = b"listening for") -> Self:
        super().start(ready)
        until("the SOAP ports listen", lambda: all(accepts(("127.0.0.1", port)) for port in self.ports))
        return self

    def edit(self, old: str, new: str) -> None:
        text = self.configuration.read_text()
        assert old in text
        self.configuration.write_text(text.replace(old, new))


def listed(node: Node, kind: str) -> Any:
    done = node.command(kind, "list", "--json")
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)


def durables(node: Node) -> set[str]:
    return {one["name"] for one in listed(node, "durable")}


def path_of(reference: str) -> str:
    return urlsplit(reference).path.lstrip("/")


def payload(text: str) -> Any:
    element = etree.Element("{urn:test}event")
    element.text = text
    return element


class Client:
    """zeep on the served WSDL. `session` sets attributes of its `requests.Session`, such as `auth`."""

    def __init__(self, url: str, version: str = "Soap11", **session: Any) -> None:
        self.url, self.version = url, version
        self.session = requests.Session()
        # The environment may name a proxy or other CAs.
        self.session.trust_env = False
        for name, value in session.items():
            setattr(self.session, name, value)
        self.zeep: Any = zeep.Client(f"{url}/?wsdl", transport=zeep.Transport(session=self.session))
        self.broker = self.zeep.bind("NotificationBroker", version)

    def at(self, reference: str) -> Any:
        """The operations of a subscription or pull point, on this client's host."""
        return self.zeep.create_service(f"{{{OWN}}}{self.version}", f"{self.url}/{path_of(reference)}")

    def notify(self, topic: str, *texts: str, to: str = "") -> None:
        service = self.at(to) if to else self.broker
        service.Notify([{"Topic": topic, "Message": {"_value_1": payload(text)}} for text in texts])

    def subscribe(self, topic: str, consumer: str, **options: Any) -> str:
        response = self.broker.Subscribe({"Address": consumer}, {"TopicExpression": topic}, **options)
        return str(response.SubscriptionReference.Address)

    def pull_point(self, topic: str = "") -> str:
        """A new pull point, which is subscribed to `topic` if one is given."""
        reference = str(self.broker.CreatePullPoint().Address)
        if topic:
            self.subscribe(topic, reference)
        return reference

    def pull(self, reference: str, count: int) -> list[Any]:
        """Waits for `count` notifications."""
        taken: list[Any] = []

        def is_complete() -> bool:
            taken.extend(self.at(reference).GetMessages(count - len(taken)))
            return len(taken) >= count

        until(f"{count} notifications arrive", is_complete)
        return taken

    def texts(self, reference: str, count: int) -> list[str]:
        return [one.Message._value_1.text for one in self.pull(reference, count)]


@contextmanager
def fault(detail: str | None, reason: str = "") -> Iterator[None]:
    with pytest.raises(zeep.exceptions.Fault, match=reason or None) as caught:
        yield
    found: Any = caught.value.detail
    assert (None if found is None else etree.QName(found[0]).localname) == detail


def envelope(body: str, version: str = "Soap11", header: str = "") -> str:
    declarations = f'xmlns:s="{ENVELOPES[version]}" xmlns:n="{WSNT}" xmlns:a="{WSA}"'
    return f"<s:Envelope {declarations}><s:Header>{header}</s:Header><s:Body>{body}</s:Body></s:Envelope>"


def notification(topic: str, content: str) -> str:
    return f"<n:NotificationMessage><n:Topic>{topic}</n:Topic><n:Message>{content}</n:Message></n:NotificationMessage>"


def post(url: str, body: Any, version: str = "Soap11", headers: Mapping[str, str] | None = None) -> Response:
    """Sends a request as it is written."""
    parts = urlsplit(url)
    connection = http.client.HTTPConnection(parts.netloc, timeout=WAIT_SECONDS)
    try:
        sent = {"Content-Type": MEDIA_TYPES[version], **(headers or {})}
        connection.request("POST", parts.path or "/", body.encode() if isinstance(body, str) else body, sent)
        response = connection.getresponse()
        return Response(response.status, response.headers, response.read())
    finally:
        connection.close()


@dataclass
class Push:
    path: str
    headers: Message
    envelope: Any

    @property
    def text(self) -> str:
        return str(self.envelope.find(f".//{{{WSNT}}}Message")[0].text)


class Receiver(ThreadingHTTPServer):
    """A notification consumer on loopback. `answer` runs before a request is read, and returns its status."""

    def __init__(self, certificates: Path | None = None) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.answer: Callable[[str], int] = lambda _path: 202
        self.pushes: queue.Queue[Push] = queue.Queue()
        if certificates:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(certificates / "broker.pem", certificates / "broker.key")
            self.socket = context.wrap_socket(self.socket, server_side=True)
        self.url = f"{'https' if certificates else 'http'}://127.0.0.1:{self.server_port}"

    def __enter__(self) -> Self:
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        self.shutdown()
        self.server_close()

    def take(self) -> Push:
        return self.pushes.get(timeout=WAIT_SECONDS)

    def texts(self, count: int) -> list[str]:
        return [self.take().text for _ in range(count)]


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    server: Receiver

    def do_POST(self) -> None:
        status = self.server.answer(self.path)
        body = self.rfile.read(int(self.headers["Content-Length"]))
        self.server.pushes.put(Push(self.path, self.headers, etree.fromstring(body, etree.XMLParser(huge_tree=True))))
        self.send_response(status)
        self.send_header("Location", f"{self.server.url}/hooks/moved")
        self.send_header("Content-Length", "0")
        self.end_headers()

    def log_message(self, format: str, *args: Any) -> None:
        pass
