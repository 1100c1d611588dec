"""STOMP over WebSocket, with two clients that are not ours: stomp.py's, and websocket-client below it."""

from support.brokers import doors
import pytest
import websocket
from websocket import ABNF

from stomp_failover import hosts
from support.clients.stomp import WAIT_SECONDS, Client, over_websocket
from support.clients.tunnel import through_tls

CONNECT = "CONNECT\naccept-version:1.2\nhost:/\n\n\0"


@pytest.fixture
def page(cluster):
    """Opens WebSockets as a page would, on any path."""
    made = []

    def open_one(scheme="ws", protocols=("v12.stomp",), **options):
        url = f"{scheme}://{doors.of_master(cluster, scheme)}/any/path"
        ca = {"ca_certs": str(cluster.folder / "ca.pem")}
        options = {"subprotocols": protocols, "timeout": WAIT_SECONDS, "sslopt": ca, "suppress_origin": True} | options
        made.append(websocket.create_connection(url, **options))
        return made[-1]

    yield open_one
    for one in made:
        one.close()


def connected(page):
    page.send(CONNECT)
    assert page.recv().startswith("CONNECTED\n")
    return page


@pytest.mark.parametrize("scheme", ["ws", "wss"])
def test_messages_go_through_stomp_py_over_websocket(cluster, queue, scheme):
    (host,) = hosts(doors.of_master(cluster, scheme))
    one = Client(through_tls(host, cluster.folder) if scheme == "wss" else host, make=over_websocket)
    one.send(queue, "发送的消息".encode())
    one.subscribe(queue, ack="client-individual")
    frame = one.take(1)[0]
    assert frame.body == "发送的消息".encode()
    one.ack(frame)
    one.close()


@pytest.mark.parametrize("scheme", ["ws", "wss"])
def test_a_large_text_is_one_text_message(page, queue, scheme):
    text = "大😀 " * 250_000
    one = connected(page(scheme, skip_utf8_validation=True))
    one.send(f"SEND\ndestination:{queue}\npersistent:true\n\n{text}\0")
    one.send(f"SUBSCRIBE\nid:1\ndestination:{queue}\n\n\0")
    opcode, frame = one.recv_data()
    assert opcode == ABNF.OPCODE_TEXT
    assert hash(frame.decode().split("\n\n", 1)[1]) == hash(text + "\0\n")


def test_the_best_subprotocol_is_agreed_upon(page):
    assert page(protocols=["v10.stomp", "v11.stomp", "v12.stomp"]).getsubprotocol() == "v12.stomp"
    assert page(protocols=["v10.stomp"]).getsubprotocol() == "v10.stomp"
    assert page(protocols=[]).getsubprotocol() is None
    with pytest.raises(websocket.WebSocketBadStatusException, match="offer v12.stomp"):
        page(protocols=["wamp"])


def test_pages_from_elsewhere_connect_only_if_they_may(page):
    connected(page(suppress_origin=False, origin=doors.FRIEND))
    connected(page(suppress_origin=False, origin="http://127.0.0.1:8080"))
    with pytest.raises(websocket.WebSocketBadStatusException, match="web_origins"):
        page(suppress_origin=False, origin="https://elsewhere.example")


def test_frames_may_come_in_parts_and_with_pings_between(page, queue):
    one = connected(page())
    body = "消" * 100_000
    frame = f"SEND\ndestination:{queue}\nreceipt:1\n\n{body}\0".encode()
    parts = [frame[at : at + 50_001] for at in range(0, len(frame), 50_001)]
    for number, part in enumerate(parts):
        is_last = number == len(parts) - 1
        opcode = ABNF.OPCODE_CONT if number else ABNF.OPCODE_TEXT
        one.send_frame(ABNF.create_frame(part, opcode, int(is_last)))
        one.ping(f"{number}")
        if not is_last:
            assert one.recv_data(control_frame=True) == (ABNF.OPCODE_PONG, f"{number}".encode())
    # The last PONG and the receipt may come in either order.
    answers = sorted(one.recv_data(control_frame=True) for _ in range(2))
    assert answers[0][1].startswith(b"RECEIPT\n") and answers[1] == (ABNF.OPCODE_PONG, f"{number}".encode())
    one.send(f"SUBSCRIBE\nid:1\ndestination:{queue}\n\n\0")
    assert one.recv().endswith(f"\n\n{body}\0\n")


def test_whoever_sends_binary_messages_gets_them(page, queue):
    one = page()
    one.send_binary(CONNECT.encode())
    assert one.recv_data()[0] == ABNF.OPCODE_BINARY
    one.send_binary(f"SEND\ndestination:{queue}\ncontent-length:2\n\n".encode() + b"\xff\0\0")
    one.send_binary(f"SUBSCRIBE\nid:1\ndestination:{queue}\n\n\0".encode())
    opcode, frame = one.recv_data()
    assert opcode == ABNF.OPCODE_BINARY and frame.endswith(b"\n\n\xff\0\0\n")


def test_the_end_has_its_code(page):
    for said, code in [("DISCONNECT\n\n\0", 1000), ("NONSENSE\n\n\0", 1008)]:
        one = connected(page())
        one.send(said)
        opcode, data = one.recv_data(control_frame=True)
        if opcode == ABNF.OPCODE_TEXT:
            assert data.startswith(b"ERROR\n")
            opcode, data = one.recv_data(control_frame=True)
        assert (opcode, int.from_bytes(data[:2], "big")) == (ABNF.OPCODE_CLOSE, code)
