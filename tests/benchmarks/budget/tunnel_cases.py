"""ActiveMQ's HTTP transport."""

import base64
import gzip
import http.client
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from benchmarks.budget.case import MIB, TIMEOUT_SECONDS, Case, Load, Refusal, Transfer
from benchmarks.budget.stomp_client import body, queue
from support.brokers.servers import Broker
from support.clients.http_transport import PACKAGE, Tunnel, command

CONNECTOR = 'openwire = "http://127.0.0.1:{port}"'


class Client(Tunnel):
    def __init__(self, broker: Broker) -> None:
        super().__init__(broker.key("openwire"))

    def socket(self) -> http.client.HTTPConnection:
        return http.client.HTTPConnection(self.address, timeout=TIMEOUT_SECONDS)

    def poll(self, kind: str, compress: bool = False) -> bytes:
        while True:
            response = self.request("GET", headers={"Accept-Encoding": "gzip"} if compress else {})
            assert response.status == 200, response.text
            xml = gzip.decompress(response.body) if response.headers["Content-Encoding"] else response.body
            if xml.startswith(f"<{PACKAGE}{kind}>".encode(), 4):
                return xml
            assert b"<exception" not in xml, xml


def send(broker: Broker, load: Load, compress: bool = False) -> None:
    content = b"<data>%b</data><length>%d<" % (base64.b64encode(body(load.body_bytes)), load.body_bytes)

    def client(number: int) -> None:
        tunnel = Client(broker)
        xml = tunnel.message(queue(number), b"").replace(b"<data></data><length>0<", content)
        sent, headers = (gzip.compress(xml, 1), {"Content-Encoding": "gzip"}) if compress else (xml, {})
        tunnel.log_in()
        # The Java client also polls while it sends.
        with ThreadPoolExecutor(1) as pool:
            confirmed = pool.submit(tunnel.poll, "Response")
            assert tunnel.request("POST", sent, headers).status == 200
            confirmed.result()

    load.concurrently(client)


def receive(broker: Broker, load: Load, compress: bool = False) -> None:
    content = base64.b64encode(body(load.body_bytes))

    def client(number: int) -> None:
        xml = Client(broker).log_in().subscribe(queue(number)).poll("MessageDispatch", compress)
        assert xml.partition(b"<content><data>")[2].startswith(content)

    load.concurrently(client)


def refusal(name: str, fields: Callable[[], str], reason: str, log_in: bool = True) -> Refusal:
    def attempt(broker: Broker) -> str:
        tunnel, xml = Client(broker), command("ActiveMQMessage", fields())
        if log_in:
            tunnel.log_in()
        else:
            tunnel.request("HEAD")
        response = tunnel.request("POST", xml)
        assert reason in response.text, (response.status, response.text)
        return str(response.status)

    return Refusal(f"HTTP transport, {name}", attempt, CONNECTOR)


CASES: list[Case] = [
    Transfer("HTTP transport, plain", send, receive, CONNECTOR),
    Transfer("HTTP transport, gzip", partial(send, compress=True), partial(receive, compress=True), CONNECTOR),
    refusal("3 MB before login", lambda: " " * 3_000_000, "log in", log_in=False),
    refusal("500,000 attributes", lambda: "<a" + " b=''" * 500_000 + "/>", "bytes in a tag"),
    refusal("40 million elements", lambda: f"<map>{'<a/>' * 40_000_000}</map>", "elements"),
    refusal("40 million character references", lambda: f"<a>{'&lt;' * 40_000_000}</a>", "character references"),
    refusal("an end tag of 180 MiB", lambda: f"</{'a' * 180 * MIB}>", "well-formed"),
    refusal("200 MiB", lambda: " " * 200 * MIB, "frame_bytes_max"),
]
