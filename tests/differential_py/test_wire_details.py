"""Handshakes, heartbeats and irregular frames of STOMP and OpenWire, which client libraries hide."""

import struct
import time

import pytest

from support.clients.stomp import Bare

WIRE_FORMAT_INFO, CONNECTION_INFO, SESSION_INFO, DESTINATION_INFO = 1, 3, 4, 8
RESPONSE, EXCEPTION_RESPONSE = 30, 31
TEMP_QUEUE, CONNECTION_ID, SESSION_ID = 102, 120, 121
only_replicamq = pytest.mark.parametrize("install", ["on_replicamq"], indirect=True)


def stomp(broker, headers=""):
    """A connected socket and its CONNECTED frame."""
    bare = broker.running.enter_context(Bare(broker.address("stomp")))
    bare.send(f"CONNECT\n{headers}\n\0".encode())
    return bare, bare.frame()


def header(frame, name):
    lines = frame.decode().split("\n\n")[0].split("\n")[1:]
    return dict(line.split(":", 1) for line in lines)[name]


def text(value):
    return b"\1" + len(value).to_bytes(2) + value.encode()


def nested(kind, name):
    return bytes([1, kind]) + text(name)


class OpenWire:
    """A client that uses the loose encoding without a cache."""

    def __init__(self, broker, version=12):
        self.bare = broker.running.enter_context(Bare(broker.address("openwire")))
        self.input = broker.running.enter_context(self.bare.socket.makefile("rb"))
        self.number = 0
        self.write(struct.pack(">B8si?ii", WIRE_FORMAT_INFO, b"ActiveMQ", version, True, 4, 0))
        self.offer = self.read()
        self.version = int.from_bytes(self.offer[9:13])

    def write(self, frame):
        self.bare.send(len(frame).to_bytes(4) + frame)

    def read(self):
        """Empty once the broker has closed the socket."""
        return self.input.read(int.from_bytes(self.input.read(4)))

    def encode(self, kind, fields):
        self.number += 1
        return struct.pack(">IBi?", 6 + len(fields), kind, self.number, True) + fields

    def request(self, *commands):
        """Sends the commands in one write, and returns their responses."""
        self.bare.send(b"".join(self.encode(*command) for command in commands))
        responses = []
        while len(responses) < len(commands):
            frame = self.read()
            assert frame, f"closed after {responses}"
            if frame[0] in {RESPONSE, EXCEPTION_RESPONSE}:
                responses.append(frame)
        return responses


CONNECT = CONNECTION_INFO, nested(CONNECTION_ID, "ID:c") + text("client") + bytes(9)
OPEN_SESSION = SESSION_INFO, nested(SESSION_ID, "ID:c") + (1).to_bytes(8)


def temporary_queue(number, *, delete=False):
    names = nested(CONNECTION_ID, "ID:c") + nested(TEMP_QUEUE, f"ID:c:{number}")
    return DESTINATION_INFO, names + bytes([delete]) + bytes(9)


@pytest.mark.long
def test_a_repeated_connection_info_closes_the_socket_after_a_delay(broker):
    client = OpenWire(broker.serve())
    assert client.request(CONNECT)[0][0] == RESPONSE
    started = time.monotonic()
    refusal, _ = client.request(CONNECT, OPEN_SESSION)
    assert b"InvalidClientIDException" in refusal
    while client.read():
        pass
    assert time.monotonic() - started > 1.9


def test_a_client_that_offers_version_13_gets_12(broker):
    client = OpenWire(broker.serve(), version=13)
    assert client.version == 12
    assert [frame[0] for frame in client.request(CONNECT, OPEN_SESSION)] == [RESPONSE] * 2


@pytest.mark.long
def test_a_connection_has_more_than_a_thousand_temporary_queues(broker):
    client = OpenWire(broker.serve())
    responses = client.request(CONNECT, *map(temporary_queue, range(1_100)))
    assert {frame[0] for frame in responses} == {RESPONSE}


@only_replicamq
def test_the_limit_of_temporary_destinations_is_configurable(broker, monkeypatch):
    monkeypatch.setattr("installation.options", lambda _: ["--connection-temporaries-max=2"])
    client = OpenWire(broker.serve())
    responses = client.request(CONNECT, *map(temporary_queue, range(3)))
    [refusal] = [frame for frame in responses if frame[0] == EXCEPTION_RESPONSE]
    assert b"connection_temporaries_max" in refusal
    responses = client.request(temporary_queue(0, delete=True), temporary_queue(2))
    assert {frame[0] for frame in responses} == {RESPONSE}


@pytest.mark.parametrize("version", ["1.0", "1.2"])
def test_the_session_is_the_client_id_or_a_generated_id(broker, version):
    broker.serve()
    first, second, named = (
        header(stomp(broker, f"accept-version:{version}\n{extra}")[1], "session")
        for extra in ("", "", "client-id:me\n")
    )
    assert first.startswith("ID:")
    assert "\\" not in first
    assert first != second
    assert named == "me"


# If the client offers no heartbeats, ActiveMQ sometimes sends its first one at once.
@pytest.mark.parametrize(
    ("install", "offered"),
    [("on_replicamq", 0), ("on_replicamq", 60000), pytest.param("on_activemq", 60000, marks=pytest.mark.long)],
    indirect=["install"],
)
@pytest.mark.long
def test_heartbeats_are_not_early(broker, offered):
    broker.serve()
    started = time.monotonic()
    bare, _ = stomp(broker, f"accept-version:1.2\nheart-beat:{offered},1000\n")
    # The first newline ends CONNECTED.
    assert [bare.socket.recv(1) for _ in range(2)] == [b"\n"] * 2
    assert time.monotonic() - started > 0.95


def test_a_silent_client_is_disconnected_without_an_error(broker):
    bare, _ = stomp(broker.serve(), "accept-version:1.2\nheart-beat:700,0\n")
    assert bare.rest() == b""


def test_subscribe_needs_a_destination(broker):
    bare, _ = stomp(broker.serve(), "accept-version:1.2\n")
    for line in ("destination:\n", ""):
        bare.send(f"SUBSCRIBE\nid:1\n{line}\n\0".encode())
        assert header(bare.frame(), "message") == "Invalid empty or 'null' Destination header"


def test_header_values_of_stomp_10_are_unescaped(broker):
    consumer = broker.serve().stomp()
    consumer.subscribe("/queue/q")
    bare, _ = stomp(broker)
    for written, expected in {r"10\c30": "10:30", r"a\nb": "a\nb", r"a\\b": r"a\b", r"a\r\d": r"a\r\d"}.items():
        bare.send(f"SEND\ndestination:/queue/q\nwhen:{written}\n\n\0".encode())
        assert consumer.take(1)[0].headers["when"] == expected


@only_replicamq
def test_a_decoded_newline_does_not_start_a_header(broker):
    bare, _ = stomp(broker.serve())
    bare.send(b"SUBSCRIBE\ndestination:/queue/q\n\n\0SEND\ndestination:/queue/q\nnote:a\\nforged\\cb\n\n\0")
    assert header(bare.frame(), "note") == r"a\nforged:b"
