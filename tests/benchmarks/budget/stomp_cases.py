"""STOMP over each transport."""

import socket
import ssl
from contextlib import closing, suppress
from functools import cache, partial
from threading import Lock

import websocket

from benchmarks.blocking_stomp import Stomp
from benchmarks.budget.case import MIB, TIMEOUT_SECONDS, Case, Refusal, Transfer
from benchmarks.budget.stomp_client import Dial, body, drain, fill, plain
from support.brokers.servers import Broker

CONNECTORS = 'stomp = "' + ",".join(f"{it}://127.0.0.1:{{port}}" for it in ("tcp", "ssl", "ws", "wss")) + '"'


def connect(broker: Broker, scheme: str) -> socket.socket:
    connection = socket.create_connection(broker.connector("stomp", scheme), TIMEOUT_SECONDS)
    if scheme == "ws":
        return connection
    context = ssl.create_default_context(cafile=broker.key("tls_client_ca"))
    return context.wrap_socket(connection, server_hostname="127.0.0.1")


@cache
def frame(data: bytes) -> bytes:
    """Masking is slow in Python, so the clients share their frames."""
    return bytes(websocket.ABNF.create_frame(data, websocket.ABNF.OPCODE_BINARY).format())


class WebSocket:
    masking = Lock()

    def __init__(self, broker: Broker, scheme: str) -> None:
        url = "{}://{}:{}".format(scheme, *broker.connector("stomp", scheme))
        self.socket = connect(broker, scheme)
        self.web = websocket.create_connection(
            url, socket=self.socket, subprotocols=["v12.stomp"], skip_utf8_validation=True
        )

    def sendall(self, data: bytes) -> None:
        with self.masking:
            masked = frame(data)
        self.socket.sendall(masked)

    def recv(self, _size: int) -> bytes:
        return bytes(self.web.recv_data()[1])

    def close(self) -> None:
        self.web.shutdown()


def over(transport: str, dial: Dial) -> Transfer:
    phases = partial(fill, dial=dial), partial(drain, dial=dial)
    return Transfer(f"STOMP over {transport}", *phases, CONNECTORS, tls=True)


def refused(broker: Broker, headers: str, size: int) -> str:
    with plain(broker) as connection:
        client = Stomp(connection)
        with suppress(ConnectionError):
            connection.sendall(f"SEND\ndestination:/queue/a\n{headers}\n".encode() + body(size) + b"\0")
        client.expect("ERROR")
    return "ERROR frame"


CASES: list[Case] = [
    Transfer("STOMP, bytes", fill, drain),
    Transfer("STOMP, text", partial(fill, text=True), drain),
    over("TLS", partial(connect, scheme="ssl")),
    over("WebSocket", lambda broker: closing(WebSocket(broker, "ws"))),
    over("secure WebSocket", lambda broker: closing(WebSocket(broker, "wss"))),
    Refusal("STOMP, 129 MiB", lambda broker: refused(broker, f"content-length:{129 * MIB}\n", 129 * MIB)),
    Refusal("STOMP, 1 million headers", lambda broker: refused(broker, "a:b\n" * 1_000_000, 0)),
]
