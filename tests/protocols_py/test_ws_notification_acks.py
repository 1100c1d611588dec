"""When the notifications of a GetMessages response are removed, and when they are returned again."""

import http.client
import socket
from contextlib import closing

import pytest
from zeep.plugins import HistoryPlugin

from support.brokers.nodes import WAIT_SECONDS
from support.clients.soap import OWN, Client, SoapBroker, envelope, fault, path_of


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    with SoapBroker(tmp_path_factory.mktemp("soap")) as shared:
        yield shared


def get_messages(client, point, query, count):
    """Returns the texts and the id to acknowledge."""
    history = HistoryPlugin()
    client.zeep.plugins = [history]
    found = client.zeep.create_service(f"{{{OWN}}}Soap11", f"{point}?{query}").GetMessages(count)
    return [one.Message._value_1.text for one in found], history.last_received["http_headers"].get("ack-id")


@pytest.mark.parametrize("persistence", ["keep-alive", "close"])
def test_small_responses_that_are_closed_unread_are_returned_again(broker, persistence):
    client, texts = Client(broker.soap), sorted(map(str, range(20)))
    point = client.pull_point()
    client.notify("a", *texts, to=point)
    body = envelope("<n:GetMessages><n:MaximumNumber>1</n:MaximumNumber></n:GetMessages>")
    for _ in texts:
        with closing(http.client.HTTPConnection("127.0.0.1", broker.ports[0], timeout=WAIT_SECONDS)) as unread:
            headers = {"Content-Type": "text/xml", "Connection": persistence}
            unread.request("POST", f"/{path_of(point)}?ack=auto", body, headers)
            assert unread.sock.recv(12, socket.MSG_PEEK) == b"HTTP/1.1 200"
    assert sorted(client.texts(point, 20)) == texts
    assert client.at(point).GetMessages() == []


def test_a_client_acknowledges_by_id(broker):
    client = Client(broker.soap)
    point, other = client.pull_point(), client.pull_point()
    client.notify("a", "one", "two", "three", "four", to=point)
    with fault("UnableToGetMessagesFault", "ack must be"):
        get_messages(client, point, "ack=yes", 1)
    texts, first = get_messages(client, point, "ack=client&ackTimeout=600000", 2)
    assert texts == ["one", "two"]
    with fault("UnableToGetMessagesFault", "ackId is unknown"):
        get_messages(client, other, f"ackId={first}", 0)
    texts, second = get_messages(client, point, f"ack=client&ackTimeout=600000&ackId={first}", 1)
    assert (texts, get_messages(client, point, f"ackId={second}", 0)) == (["three"], ([], None))
    texts, late = get_messages(client, point, "ack=client&ackTimeout=100", 5)
    assert texts == client.texts(point, 1) == ["four"]
    with fault("UnableToGetMessagesFault", "ackId is unknown"):
        get_messages(client, point, f"ackId={late}", 0)
    assert client.at(point).GetMessages() == []
