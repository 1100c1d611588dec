"""XMPP with slixmpp and go-sendxmpp, against each other and against ActiveMQ's JMS client."""

import random
from contextlib import ExitStack, closing

import pytest
import stomp
from slixmpp.exceptions import IqError

from support.brokers.nodes import WAIT_SECONDS, until
from support.clients.matrix_peers import Note, OpenWire, peers, shared_jvm
from support.clients.xmpp import Raw, Slix, XmppBroker, body, message, printed_line, sendxmpp, wait

TEXT = "größer <als> \"&amp;\" 'ü' ]]> 😀\n\tsecond line"
PERSISTENT = 2


@pytest.fixture(scope="module")
def broker(tmp_path_factory, certificates):
    with XmppBroker(tmp_path_factory.mktemp("xmpp"), certificates=certificates) as shared:
        yield shared


@pytest.fixture
def slix(broker):
    with ExitStack() as stack:
        yield lambda user, scheme="tcp": stack.enter_context(
            Slix(broker.connector("xmpp", scheme), user, broker.authority)
        )


@pytest.fixture
def jms(broker):
    with peers() as connect:
        yield lambda: connect("openwire", broker)


def consumers(broker, topic):
    answer = broker.get(f"/api/v1/consumers?topic={topic}")
    return answer.status == 200 and len(answer.json()["consumers"])


def send_with_go(broker, user, text, *arguments):
    with sendxmpp(broker, user, *arguments) as process:
        output, _ = process.communicate(text.encode(), WAIT_SECONDS)
        assert process.returncode == 0, output


@pytest.mark.parametrize("scheme", ["tcp", "ssl"])
def test_direct_messages_reach_every_stream_of_a_user(slix, name, scheme):
    ann, phone, desk = slix(f"{name}.ann", scheme), slix(name, scheme), slix(name, scheme)
    ann.send(f"{name}@localhost", TEXT, id="m1")
    for stream in (phone, desk):
        got = stream.next()
        assert (got["body"], got["type"], got["id"]) == (TEXT, "chat", "m1")
        assert (got["from"], got["to"]) == (ann.jid, stream.jid)
    got.reply("thanks").send()
    assert (ann.next()["body"], phone.jid != desk.jid) == ("thanks", True)


def test_a_room_shows_senders_by_user_name_and_does_not_echo(broker, slix, name):
    room, ann, bob = f"{name}@rooms.localhost", slix("ann"), slix("bob")
    assert ann.join(room, "bob")["muc"]["status_codes"] == {110}
    bob.join(room, "Bobby")
    ann.send(room, "one", "groupchat")
    bob.send(room, "two", "groupchat")
    got = bob.next()
    assert (got["body"], got["type"], got["from"]) == ("one", "groupchat", f"{room}/ann")
    assert ann.next()["body"] == "two"

    ann.send(f"{room}/bob", "private")
    assert ann.next("message_error")["error"]["condition"] == "feature-not-implemented"
    ann.send(room, "public", "groupchat")
    assert bob.next()["body"] == "public"

    assert consumers(broker, name) == 2
    bob.client.plugin["xep_0045"].leave_muc(room, "Bobby")
    bob.ping()
    until("the subscription ends", lambda: consumers(broker, name) == 1)


def test_discovery_the_roster_and_unsupported_requests(slix):
    client = slix("ann").client
    disco = client.plugin["xep_0030"]
    assert "urn:xmpp:ping" in wait(lambda: disco.get_info("localhost"))["disco_info"]["features"]
    room = wait(lambda: disco.get_info("news@localhost"))["disco_info"]
    assert "http://jabber.org/protocol/muc" in room["features"]
    assert not wait(lambda: disco.get_items("localhost"))["disco_items"]["items"]
    assert wait(client.get_roster)["roster"]["items"] == {}
    for request in (client.make_iq_get("jabber:iq:version").send, lambda: client.update_roster("bob@localhost")):
        with pytest.raises(IqError) as refusal:
            wait(request)
        assert (refusal.value.etype, refusal.value.condition) == ("cancel", "service-unavailable")


def test_jms_gets_activemqs_mapping_and_its_reply_reaches_the_sending_stream(slix, jms, name):
    service, ann, other = jms(), slix(f"{name}.ann"), slix(f"{name}.ann")
    service.subscribe(f"/topic/{name}")
    ann.send(f"{name}@localhost", TEXT, id="m1", lang="de")
    request = service.receive()
    assert request.body == TEXT
    assert request.properties == {"XMPPFrom": ann.jid, "XMPPTo": f"{name}@localhost", "XMPPID": "m1", "XMPPLang": "de"}
    assert (request.native["type"], request.native["mode"]) == ("chat", PERSISTENT)
    service.reply(request, "done")
    reply = ann.next()
    assert (reply["body"], reply["type"], reply["from"]) == ("done", "chat", "localhost")
    service.send(f"/topic/{name}.ann", Note("to all streams"))
    assert other.next()["body"] == "to all streams"


def test_a_written_from_is_replaced_and_directs_replies_to_the_users_topic(slix, jms, name):
    service, ann, other = jms(), slix(f"{name}.ann"), slix(f"{name}.ann")
    service.subscribe(f"/topic/{name}")
    ann.send(f"{name}@localhost", "hello", **{"from": "admin@localhost/console"})
    request = service.receive()
    assert request.properties["XMPPFrom"] == ann.jid
    service.reply(request, "done")
    assert ann.next()["body"] == other.next()["body"] == "done"


def test_jms_writes_to_rooms_and_users(slix, jms, name):
    service, ann = jms(), slix(f"{name}.ann")
    ann.join(f"{name}@localhost", "ann")
    service.send(f"/topic/{name}", Note(TEXT + "\r\0\x1b\uffff"))
    got = ann.next()
    assert (got["body"], got["type"], got["from"]) == (TEXT + "\r\ufffd\ufffd\ufffd", "groupchat", f"{name}@localhost")
    service.send(f"/topic/{name}.ann", Note("hello", {"XMPPFrom": "desk@example/7", "XMPPID": "'><x\0"}))
    got = ann.next()
    assert (got["body"], got["from"], got["id"]) == ("hello", "desk@localhost/7", "'><x\ufffd")


@pytest.mark.long
@pytest.mark.parametrize("options", ["", "?jms.useCompression=true"])
def test_text_up_to_the_limit_arrives_whole(broker, name, options):
    incompressible = random.Random(1).randbytes(700_000).hex()
    texts = ["", TEXT, TEXT * 2_000, incompressible + "😀", "x" * (4 << 20)]
    texts += [TEXT.encode(), TEXT.encode() * 2_000, incompressible.encode()]
    with Raw(broker.xmpp) as ann, closing(OpenWire(shared_jvm()[0], broker.openwire, options)) as service:
        ann.log_in(name, broker.authority)
        for sent in [*texts, None, "last"]:
            service.send(f"/topic/{name}", Note(sent))
            expected = sent.decode() if isinstance(sent, bytes) else sent
            is_as_expected = body(ann.next()) == expected
            assert is_as_expected, repr(sent)[:50]


@pytest.mark.parametrize("options", ["", "?jms.useCompression=true"])
def test_any_other_body_is_dead_lettered(broker, name, options):
    texts = ["x" * ((4 << 20) + 1), b"x" * ((8 << 20) + 1), b"\xff", b"\x08\x01" * 400_000, {"a": 1}]
    with Raw(broker.xmpp) as ann, closing(OpenWire(shared_jvm()[0], broker.openwire, options)) as service:
        ann.log_in(name, broker.authority)
        for sent in [*texts, "last"]:
            service.send(f"/topic/{name}", Note(sent, {"test": name}))
        assert body(ann.next()) == "last"
        service.subscribe("/queue/ActiveMQ.DLQ", f"test = '{name}'")
        assert [service.receive().body == sent for sent in texts] == [True] * len(texts)
    until("it is logged", lambda: "exceeds XMPP's limit" in broker.log())


def test_a_large_message_reaches_jms(broker, jms, name):
    service = jms()
    service.subscribe(f"/topic/{name}")
    with Raw(broker.xmpp) as ann:
        ann.log_in("ann", broker.authority)
        assert ann.confirm(message(name, "é&amp;" * 149_000) + message(name, "after")) == []
    assert [service.receive().body == text for text in ("é&" * 149_000, "after")] == [True, True]


@pytest.mark.parametrize("options", [(), ("--tls",)])
def test_go_sendxmpp_sends(broker, slix, jms, name, options):
    ann, service = slix(f"{name}.ann"), jms()
    send_with_go(broker, "cron", "disk <full>", *options, f"{name}.ann@localhost")
    got = ann.next()
    assert (got["body"], got["from"].bare) == ("disk <full>", "cron@localhost")
    ann.join(f"{name}@localhost", "ann")
    service.subscribe(f"/topic/{name}")
    send_with_go(broker, "cron", "backup done", *options, "--chatroom", f"{name}@localhost")
    assert (ann.next()["body"], service.receive().body) == ("backup done", "backup done")


def test_go_sendxmpp_listens(broker, slix, jms, name):
    with sendxmpp(broker, f"{name}.go", "--listen") as listener:
        until("it has logged in", lambda: consumers(broker, f"{name}.go"))
        slix("ann").send(f"{name}.go@localhost", "from <slixmpp>")
        assert printed_line(listener).endswith("ann@localhost: from <slixmpp>")
        jms().send(f"/topic/{name}.go", Note("from JMS"))
        assert printed_line(listener).endswith("localhost: from JMS")
        stomp_py = stomp.Connection([broker.openwire])
        stomp_py.connect(wait=True)
        stomp_py.send(f"/topic/{name}.go", "from stomp.py")
        assert printed_line(listener).endswith("localhost: from stomp.py")
        stomp_py.disconnect()
    with sendxmpp(broker, "go", "--listen", "--chatroom", f"{name}@localhost") as listener:
        until("it has joined", lambda: consumers(broker, name))
        send_with_go(broker, "cron", "from Go", "--chatroom", f"{name}@localhost")
        assert printed_line(listener).endswith(f"{name}@localhost/cron: from Go")


def test_the_console_lists_and_closes_a_stream(broker, slix, name):
    ann = slix(name)
    (listed,) = [one for one in broker.get("/api/v1/connections").json()["connections"] if one["user"] == name]
    assert (listed["protocol"], listed["transport"]) == ("xmpp", "xmpp")
    assert "xmpp+" not in broker.command("connection", "list").stdout
    assert "<td>XMPP" in broker.get("/admin/connections").text
    assert broker.command("connection", "close", listed["id"]).returncode == 0
    assert ann.next("stream_error")["condition"] == "reset"
