"""Confirmations, limits and bad input on an XMPP port without TLS, and its start from activemq.xml."""

import socket
import struct
import subprocess
from contextlib import ExitStack, closing

import pytest

from cluster_handle import binary, clean_environment, free_ports
from support.brokers.nodes import until
from support.brokers.servers import accepts
from support.clients.xmpp import HEADER, Raw, Slix, XmppBroker, body, condition, message
from support.networks.network import StreamingClient

POLICIES = """
[[policy]]
topic = "blocking"
forward_to = ["queue://blocking"]

[[policy]]
topic = "failing"
forward_to = ["queue://failing"]

[[policy]]
queue = "blocking"
queue_messages_max = 1

[[policy]]
queue = "failing"
queue_messages_max = 1
send_fail_if_no_space = true
"""


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    with XmppBroker(tmp_path_factory.mktemp("xmpp"), POLICIES) as shared:
        yield shared


@pytest.fixture
def raw(broker):
    with ExitStack() as stack:
        yield lambda: stack.enter_context(Raw(broker.xmpp))


def connection_of(broker, user):
    return next((one for one in broker.get("/api/v1/connections").json()["connections"] if one["user"] == user), None)


def test_plain_works_without_a_certificate(broker, name):
    with Slix(broker.xmpp, name, None) as ann:
        ann.send(ann.jid, "to myself")
        assert ann.next()["body"] == "to myself"


def test_a_burst_arrives_in_order_and_the_closing_tag_confirms_it(raw, name):
    ann, bob = raw().log_in("ann"), raw().log_in(name)
    ann.send("".join(message(name, str(number)) for number in range(2_000)) + "</stream:stream>")
    assert ann.next() is None and ann.is_closed_cleanly
    assert [body(bob.next()) for _ in range(2_000)] == [str(number) for number in range(2_000)]


def test_messages_count_if_the_client_resets_the_connection_after_them(raw, name):
    ann, bob = raw().log_in("ann"), raw().log_in(name)
    ping = "<iq type='get' id='1'><ping xmlns='urn:xmpp:ping'/></iq>"
    ann.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    ann.send("".join(ping + message(name, str(number)) for number in range(50)))
    ann.socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    ann.socket.close()
    assert [body(bob.next()) for _ in range(50)] == [str(number) for number in range(50)]


def test_a_blocked_message_delays_the_ping_but_not_deliveries(broker, raw, name):
    ann, bob = raw().log_in(name), raw().log_in("bob")
    assert ann.confirm(message("blocking", "one")) == []
    ann.send(message("blocking", "two") + "<iq type='get' id='ping'><ping xmlns='urn:xmpp:ping'/></iq>")
    until("the send is blocked", lambda: connection_of(broker, name)["is_blocked"])
    bob.confirm(message(name, "meanwhile"))
    assert body(ann.next()) == "meanwhile"
    with closing(StreamingClient(broker.stomp)) as consumer:
        consumer.subscribe("/queue/blocking")
        assert consumer.bodies(2) == [b"one", b"two"]
    assert ann.next().get("id") == "ping"


def test_a_full_destination_refuses_with_a_stanza_error(raw):
    (refusal,) = raw().log_in("ann").confirm(message("failing", "one", "id='1'") + message("failing", "two", "id='2'"))
    assert (refusal.get("id"), condition(refusal)) == ("2", "resource-constraint")
    assert "queue_messages_max" in refusal.findtext("{*}error/{*}text")


def test_the_number_of_rooms_is_limited(raw):
    ann = raw().log_in("ann")
    for start in range(0, 1_000, 100):
        joins = (f"<presence to='room.{number}@localhost/n'/>" for number in range(start, start + 100))
        assert len(ann.confirm("".join(joins))) == 200
    assert [condition(one) for one in ann.join("further")] == ["resource-constraint"]
    (left,) = ann.confirm("<presence type='unavailable' to='room.0@localhost/n'/>")
    assert (left.get("type"), ann.join("further")[0].get("type")) == ("unavailable", None)


BAD_INPUT = {
    "doctype": (False, f"<!DOCTYPE a [<!ENTITY b 'c'>]>{HEADER}", "restricted-xml"),
    "http": (False, "GET / HTTP/1.1\r\n\r\n", "not-well-formed"),
    "large header": (False, "<stream:stream a='" + "x" * 17_000, "policy-violation"),
    "entity": (True, message("a", "&b;"), "restricted-xml"),
    "nesting": (True, "<message>" + "<a>" * 100_000, "policy-violation"),
    "large stanza": (True, message("a", "x" * (1 << 20)), "policy-violation"),
}


@pytest.mark.parametrize("case", BAD_INPUT)
def test_bad_input_ends_only_its_own_stream(broker, raw, name, case):
    is_logged_in, text, expected = BAD_INPUT[case]
    bystander, client = raw().log_in(name), raw()
    if is_logged_in:
        client.log_in("ann").send(message(name, "before"))
    client.send(text)
    assert client.end() == expected
    assert f"closed an XMPP connection: {expected}" in broker.log()
    assert case != "http" or "this port speaks XMPP" in broker.log()
    assert not is_logged_in or body(bystander.next()) == "before"
    assert bystander.confirm() == []


def test_a_client_that_does_not_log_in_is_disconnected(tmp_path):
    with XmppBroker(tmp_path, 'connect_timeout = "1s"') as broker, Raw(broker.xmpp) as idle:
        assert idle.end() == "connection-timeout"


def test_the_connectors_options_limit_clients_and_stanzas(tmp_path):
    options = "?maximumConnections=1&wireFormat.maxFrameSize=2000"
    with XmppBroker(tmp_path, options=options) as broker, Raw(broker.xmpp) as ann:
        ann.log_in("ann")
        with Raw(broker.xmpp) as further:
            assert further.end() == "resource-constraint"
        assert ann.confirm(message("bob", "x" * 1_900)) == []
        ann.send(message("bob", "x" * 2_000))
        assert ann.end() == "policy-violation"


def test_activemq_xml_opens_the_port(tmp_path):
    (port,) = free_ports(1)
    (tmp_path / "activemq.xml").write_text(f"""<beans><broker brokerName="chat" persistent="false">
        <transportConnectors><transportConnector uri="xmpp://127.0.0.1:{port}"/></transportConnectors>
    </broker></beans>""")
    command = [binary(), "serve", "--config", tmp_path / "activemq.xml", "--admin", "none"]
    with subprocess.Popen(command, env=clean_environment(), cwd=tmp_path) as process:
        try:
            until("the port is open", lambda: accepts(("127.0.0.1", port)))
            with Slix(("127.0.0.1", port), "ann", None) as ann:
                ann.send("ann@localhost", "hello")
                assert ann.next()["body"] == "hello"
        finally:
            process.kill()


@pytest.mark.long
def test_stalled_clients_release_the_memory_budget(tmp_path):
    """Each share has 2 MiB, which one large stanza or text takes completely."""
    with XmppBroker(tmp_path, 'connection_bytes_max = "32MiB"') as broker, ExitStack() as stack:
        deaf, mute, ann, bob = (stack.enter_context(Raw(broker.xmpp)).log_in(user) for user in "dmab")
        with closing(StreamingClient(broker.stomp)) as producer:
            producer.connection.auto_content_length = False
            for _ in range(8):
                producer.send("/topic/d", "&" * (3 << 20))
        mute.send("<message><body>" + "x" * 100_000)
        assert ann.confirm(message("b", "small")) == []
        assert body(bob.next()) == "small"
        assert mute.end() == "connection-timeout"
        until("the reader is disconnected", lambda: "the client stopped reading" in broker.log())
        until("its connection is gone", lambda: not connection_of(broker, "d"))
        assert ann.confirm(message("b", "x" * 900_000)) == []
        assert len(body(bob.next())) == 900_000
        # The broker appends nothing to the stanza that it could not finish.
        while (stanza := deaf.next()) is not None:
            assert len(body(stanza)) == 3 << 20
        assert not deaf.is_closed_cleanly
