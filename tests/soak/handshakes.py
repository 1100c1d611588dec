"""Connections that stop in the middle of a handshake or a frame."""

import itertools
import socket
import struct
from contextlib import ExitStack

from soak.workload import FILLER, Context, Steps, Workload
from support.clients.mqtt import connect_packet

CONNECT_SECONDS = 20
# The connector's key and scheme, and all that the client sends.
OPENINGS = (
    ("stomp", "tcp", b""),
    ("stomp", "tcp", b"CONNECT\naccept-version:1.2\n"),
    ("stomp", "ssl", b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03"),
    ("stomp", "ws", b"GET /ws HTTP/1.1\r\nUpgrade: websocket\r\n"),
    ("openwire", "tcp", b"\x00\x00\x01\x00\x01ActiveMQ\x00\x00"),
    ("amqp", "tcp", b"AMQP\x03\x01\x00\x00"),
    ("mqtt", "tcp", connect_packet("unfinished")[:-4]),
    ("admin", "tcp", b"GET /metrics HTTP/1.1\r\n"),
)
# More than one chunk of the body arrives, so the broker has begun to store it.
UNFINISHED_SEND = (
    b"CONNECT\naccept-version:1.2\nhost:/\n\n\0"
    b"SEND\ndestination:/queue/soak.unfinished\npersistent:true\ncontent-length:2000000\n\n" + FILLER[:700_000]
)
# Outlasts failovers, so that a connection that a former master fails to close stays among its descriptors.
HELD: list[socket.socket] = []


def is_open(connection: socket.socket) -> bool:
    """Discards what the broker has sent, and closes the socket if the broker has closed its end."""
    try:
        while connection.recv(4096):
            pass
    except BlockingIOError:
        return True
    except OSError:
        pass
    connection.close()
    return False


def begin(context: Context, key: str, scheme: str, data: bytes) -> socket.socket:
    with ExitStack() as on_error:
        address = context.node.connector(key, scheme)
        connection = on_error.enter_context(socket.create_connection(address, CONNECT_SECONDS))
        connection.sendall(data)
        connection.setblocking(False)
        on_error.pop_all()
    return connection


def dropped(context: Context) -> Steps:
    """The client closes the connection, or resets it."""
    for is_reset, opening in itertools.product((False, True), OPENINGS):
        with begin(context, *opening) as connection:
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", is_reset, 0))
        yield True
    with begin(context, "stomp", "tcp", UNFINISHED_SEND):
        yield True


def silent(context: Context) -> Steps:
    """The client keeps the connection open. Only the broker's timeout can end it."""
    for opening in OPENINGS:
        HELD[:] = filter(is_open, HELD)
        HELD.append(begin(context, *opening))
        yield True


WORKLOADS = {
    "handshake-dropped": Workload(dropped, 2),
    "handshake-silent": Workload(silent, 0.5),
}
