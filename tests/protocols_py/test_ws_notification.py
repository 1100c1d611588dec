"""WS-Notification's operations, faults and limits, with zeep and with JMS and STOMP peers."""

import base64
import socket
from datetime import UTC, datetime, timedelta

import pytest
import zeep
from lxml import etree

from support.brokers.nodes import WAIT_SECONDS, until
from support.clients.matrix_peers import Note, peers
from support.clients.soap import (
    ENVELOPES,
    OWN,
    SIMPLE,
    WSA,
    WSNT,
    Client,
    SoapBroker,
    durables,
    envelope,
    fault,
    listed,
    notification,
    path_of,
    payload,
    post,
)

POLICIES = """
[[policy]]
topic = "missing.>"
create_destinations = false
"""
versions = pytest.mark.parametrize("version", ENVELOPES)


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    with SoapBroker(tmp_path_factory.mktemp("soap"), POLICIES) as shared:
        yield shared


@pytest.fixture
def client(broker):
    return Client(broker.soap)


@versions
def test_zeep_uses_every_operation(broker, name, version):
    client = Client(broker.soap, version)
    point = client.pull_point()
    created = client.broker.Subscribe({"Address": point}, {"TopicExpression": name}, "PT1H")
    assert timedelta(minutes=58) < created.TerminationTime - created.CurrentTime <= timedelta(hours=1)
    reference = created.SubscriptionReference.Address
    subscription = client.at(reference)
    client.notify(name, "a < é", "b")
    first, second = client.pull(point, 2)
    assert (first.Message._value_1.text, second.Message._value_1.text) == ("a < é", "b")
    assert (first.Topic._value_1, first.Topic.Dialect, first.SubscriptionReference.Address) == (name, SIMPLE, reference)

    subscription.PauseSubscription()
    witness = client.pull_point(name)
    client.notify(name, "paused")
    assert client.texts(witness, 1) == ["paused"]
    client.notify("other", "direct", to=point)
    assert [one.Message._value_1.text for one in client.at(point).GetMessages()] == ["direct"]
    subscription.ResumeSubscription()
    assert client.texts(point, 1) == ["paused"]

    assert subscription.Renew("2100-01-01T01:00:00+01:00").TerminationTime == datetime(2100, 1, 1, tzinfo=UTC)
    assert subscription.Renew(zeep.xsd.Nil).TerminationTime is None
    subscription.Unsubscribe()
    with fault("ResourceUnknownFault"):
        subscription.Renew("PT1M")
    client.at(point).DestroyPullPoint()
    with fault("ResourceUnknownFault"):
        client.at(point).GetMessages()


def test_zeep_needs_only_the_address_of_a_reference(broker, monkeypatch):
    monkeypatch.setenv("no_proxy", "127.0.0.1")
    point = zeep.Client(f"{broker.soap}/?wsdl").service.CreatePullPoint().Address
    service = zeep.Client(f"{point}?wsdl").service
    service.Notify([{"Message": {"_value_1": payload(text)}} for text in "abc"])
    assert [len(service.GetMessages(count)) for count in (0, 2, 2, 2)] == [0, 2, 1, 0]


@pytest.mark.parametrize("protocol", ["stomp", "openwire"])
def test_other_clients_share_the_topics(broker, client, name, protocol):
    point, topic = client.pull_point(name), f"/topic/{name}"
    with peers() as connect:
        peer = connect(protocol, broker)
        peer.subscribe(topic)
        client.notify(name, "from SOAP")
        document = peer.receive().body
        assert etree.fromstring(document).findtext(f"{{{WSNT}}}NotificationMessage/{{{WSNT}}}Message/*") == "from SOAP"
        for body in (document, '<?xml version="1.0"?><order>7</order>', "a <b> & é", b"\xff\x00"):
            peer.send(topic, Note(body))
    payloads = [one.Message._value_1 for one in client.pull(point, 5)]
    assert [(one.tag, one.text) for one in payloads[1:]] == [
        ("{urn:test}event", "from SOAP"),
        ("order", "7"),
        (f"{{{OWN}}}Text", "a <b> & é"),
        (f"{{{OWN}}}Binary", base64.b64encode(b"\xff\x00").decode()),
    ]


def test_a_map_goes_to_the_dead_letter_queue(broker, client, name):
    point = client.pull_point(name)
    with peers() as connect:
        peer = connect("openwire", broker)
        peer.subscribe("/queue/ActiveMQ.DLQ")
        peer.send(f"/topic/{name}", Note({"a": "b"}))
        peer.send(f"/topic/{name}", Note("next"))
        assert "no maps" in peer.receive().properties["dlqDeliveryFailureCause"]
    assert client.texts(point, 1) == ["next"]


def test_namespaces_of_the_envelope_reach_the_subscriber(broker, client, name):
    point = client.pull_point(f"t:{name}")
    request = envelope(f"<n:Notify>{notification(f't:{name}', '<p>q:value</p>')}</n:Notify>")
    request = request.replace(" ", ' xmlns="urn:default" xmlns:t="urn:topics" xmlns:q="urn:values" ', 1)
    assert post(broker.soap, request.encode("utf-16")).status == 202
    (received,) = client.pull(point, 1)
    element = received.Message._value_1
    assert (element.tag, element.nsmap["q"], element.nsmap["t"]) == ("{urn:default}p", "urn:values", "urn:topics")


def subscribe(filters="<n:TopicExpression>a</n:TopicExpression>", rest=""):
    consumer = "<n:ConsumerReference><a:Address>POINT</a:Address></n:ConsumerReference>"
    return f"<n:Subscribe>{consumer}<n:Filter>{filters}</n:Filter>{rest}</n:Subscribe>"


FAULTS = [
    (subscribe('<n:TopicExpression Dialect="urn:x">a</n:TopicExpression>'), "TopicExpressionDialectUnknownFault"),
    (subscribe("<n:TopicExpression>a.></n:TopicExpression>"), "InvalidTopicExpressionFault"),
    (subscribe("<n:TopicExpression>a</n:TopicExpression>" * 2), "InvalidTopicExpressionFault"),
    (subscribe('<n:MessageContent Dialect="urn:x">/a</n:MessageContent>'), "InvalidFilterFault"),
    (subscribe(""), "SubscribeCreationFailedFault"),
    (subscribe().replace("POINT", "urn:nobody"), "SubscribeCreationFailedFault"),
    (
        subscribe(rest="<n:InitialTerminationTime>2001-01-01T00:00:00Z</n:InitialTerminationTime>"),
        "UnacceptableInitialTerminationTimeFault",
    ),
    (subscribe(rest="<n:SubscriptionPolicy><n:UseRaw/></n:SubscriptionPolicy>"), "UnsupportedPolicyRequestFault"),
    (subscribe(rest="<n:SubscriptionPolicy><other/></n:SubscriptionPolicy>"), "UnrecognizedPolicyRequestFault"),
    ("<n:Renew><n:TerminationTime>-PT1S</n:TerminationTime></n:Renew>", "UnacceptableTerminationTimeFault"),
    (f"<n:Notify>{notification('a,queue://b', '<p/>')}</n:Notify>", "InvalidTopicExpressionFault"),
    ("<n:GetMessages><n:MaximumNumber>-1</n:MaximumNumber></n:GetMessages>", "UnableToGetMessagesFault"),
    ("<n:GetCurrentMessage/>", "NoCurrentMessageOnTopicFault"),
    ("<n:Unsubscribe/>", "ResourceUnknownFault"),
]


@versions
def test_unsupported_requests_get_the_specified_faults(broker, client, version):
    point, before = client.pull_point(), durables(broker)
    status, code = {"Soap11": (500, b">s:Client<"), "Soap12": (400, b">s:Sender<")}[version]
    for body, expected in FAULTS:
        response = post(broker.soap, envelope(body.replace("POINT", point), version), version)
        detail = etree.fromstring(response.body).find(f".//{{{ENVELOPES[version]}}}Fault")[-1][0]
        assert (response.status, code in response.body, etree.QName(detail).localname) == (status, True, expected)
    assert durables(broker) <= before


@versions
def test_headers_follow_soap_and_ws_addressing(broker, version):
    create = "<n:CreatePullPoint/>"
    response = post(broker.soap, envelope(create, version, '<h xmlns="urn:h" s:mustUnderstand="1"/>'), version)
    assert (response.status, b">s:MustUnderstand<" in response.body) == (500, True)
    header = '<a:MessageID s:mustUnderstand="1">urn:&lt;1</a:MessageID>'
    response = post(broker.soap, envelope(create, version, header), version, {"Host": "mq.example:81"})
    answer = etree.fromstring(response.body)
    assert answer.findtext(f".//{{{WSA}}}RelatesTo") == "urn:<1"
    assert answer.findtext(f".//{{{WSA}}}Address").startswith("http://mq.example:81/pull-points/")
    assert b">s:VersionMismatch<" in post(broker.soap, "<Envelope/>", version).body


def test_bad_requests_end_only_themselves(broker, client, name):
    point = client.pull_point(name)
    good = envelope(f"<n:Notify>{notification(name, '<p>bad</p>')}</n:Notify>")
    for body, reason in [
        ('<!DOCTYPE a [<!ENTITY e "x">]>' + good, "document type declaration"),
        (good.replace("bad", "&e;"), "unknown entity"),
        (good.replace("bad", "<a>" * 100_000), "nested more than"),
        (good[:-1], "invalid XML"),
        (b"\xff", "character encoding"),
    ]:
        response = post(broker.soap, body)
        assert (response.status, reason in response.text) == (500, True), response.text
    for headers, status in [
        ({"Content-Type": "text/plain"}, 415),
        ({"Content-Type": "application/x-www-form-urlencoded"}, 415),
        ({"Origin": broker.soap}, 403),
        ({"Host": 'a"b'}, 400),
    ]:
        assert post(broker.soap, good, headers=headers).status == status
    with socket.create_connection(("127.0.0.1", broker.ports[0]), WAIT_SECONDS) as raw:
        raw.sendall(b"\x00 not HTTP\r\n\r\n")
        assert raw.recv(100).startswith(b"HTTP/1.1 400")
    client.notify(name, "good")
    assert client.texts(point, 1) == ["good"]


def with_attributes(count):
    return "<a" + "".join(f" b{index}=''" for index in range(count)) + "/>"


@pytest.mark.long
@pytest.mark.parametrize(
    ("before", "excess", "status", "reason"),
    [
        ("</p>", lambda: with_attributes(500_000), 500, "more than 1000 attributes"),
        ("</p>", lambda: with_attributes(10) * 100_001, 500, "more than 1000000 attributes"),
        ("</p>", lambda: "<a/>" * 7_000_000, 500, "more than 2000000 elements"),
        ("</s:Header>", lambda: "<a/>" * 1_001, 500, "more than 1000 blocks"),
        ("</n:Notify>", lambda: "<a/>" * 20_000, 500, "more than 10000 notifications or other elements"),
        ("</p>", lambda: " " * (40 << 20), 413, "more than 33554432 bytes"),
    ],
    ids=["one-tag", "attributes", "elements", "headers", "extensions", "size"],
)
def test_a_request_beyond_a_limit_is_told_the_limit(broker, client, name, before, excess, status, reason):
    point = client.pull_point(name)
    request = envelope(f"<n:Notify>{notification(name, '<p>bad</p>')}</n:Notify>")
    response = post(broker.soap, request.replace(before, excess() + before))
    assert (response.status, reason in response.text) == (status, True), response.text
    client.notify(name, "good")
    assert client.texts(point, 1) == ["good"]


def test_a_notify_stores_all_notifications_or_none(broker, client, name):
    point = client.pull_point(name)
    both = notification(name, "<p>lost</p>") + notification("missing.topic", "<p/>")
    assert "does not exist" in post(broker.soap, envelope(f"<n:Notify>{both}</n:Notify>")).text
    client.notify(name, "kept")
    assert client.texts(point, 1) == ["kept"]


def test_a_large_chunked_request_arrives_intact(broker, client, name):
    point, text = client.pull_point(name), "é0123456789" * 300_000
    body = envelope(f"<n:Notify>{notification(name, f'<p>{text}</p>')}</n:Notify>").encode()
    assert post(broker.soap, (body[at : at + 50_000] for at in range(0, len(body), 50_000))).status == 202
    assert client.texts(point, 1) == [text]


def test_an_unread_response_leaves_its_messages_in_the_pull_point(broker, client):
    point, text = client.pull_point(), "x" * 9_000_000
    client.notify("a", text, to=point)
    body = envelope("<n:GetMessages/>")
    head = (
        f"POST /{path_of(point)} HTTP/1.1\r\nHost: a\r\nContent-Type: text/xml\r\nContent-Length: {len(body)}\r\n\r\n"
    )
    with socket.socket() as raw:
        raw.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        raw.settimeout(WAIT_SECONDS)
        raw.connect(("127.0.0.1", broker.ports[0]))
        raw.sendall((head + body).encode())
        assert b" 200 OK" in raw.recv(100)
    assert client.texts(point, 1) == [text]


def test_ended_resources_leave_nothing_behind(broker, client, name):
    kept, destroyed, deleted = client.pull_point(), client.pull_point(), client.pull_point()
    ended = [client.subscribe(name, point) for point in (destroyed, deleted, kept)]
    ended.append(client.subscribe(name, kept, InitialTerminationTime="PT0.5S"))
    client.at(destroyed).DestroyPullPoint()
    for reference in (deleted, ended[2]):
        done = broker.command("durable", "delete", path_of(reference), "--client-id", "ws-notification")
        assert done.returncode == 0, done.stderr
    ids = [reference[-32:] for reference in (destroyed, deleted, *ended)]

    def leftovers():
        names = durables(broker) | {one["name"] for one in listed(broker, "queue")}
        return [name for name in names if name[-32:] in ids]

    until("the durable subscriptions and queues are gone", lambda: not leftovers())
    for reference in ended:
        with fault("ResourceUnknownFault"):
            client.at(reference).PauseSubscription()
    assert client.at(kept).GetMessages() == []


def test_operators_see_and_close_connections_and_delete_queues(broker, client, name):
    point = client.pull_point(name)
    client.notify(name, "deleted")
    queue = f"WsNotification.PullPoint.{point[-32:]}"
    until("it is in the queue", lambda: any(one["name"] == queue and one["depth"] for one in listed(broker, "queue")))
    assert broker.command("queue", "delete", queue).returncode == 0
    connections = [one for one in listed(broker, "connection") if one["protocol"] == "ws-notification"]
    assert any(one["address"].startswith("127.0.0.1:") and one["transport"] == "wsn+http" for one in connections)
    assert "<td>WS-Notification <span" in broker.get("/admin/connections").text
    for one in connections:
        broker.request("DELETE", f"/api/v1/connections/{one['id']}")
    assert not {one["id"] for one in connections} & {one["id"] for one in listed(broker, "connection")}
    client.notify(name, "after")
    assert client.texts(point, 1) == ["after"]


def test_the_limits_of_the_connector_apply(tmp_path):
    query = "?maximumConnections=2&wireFormat.maxFrameSize=100000"
    with SoapBroker(tmp_path, 'connections_max = 8\nconnect_timeout = "60s"', query=query) as broker:
        until("the probes are gone", lambda: post(broker.soap, b"x" * 100_001).status == 413)
        until("the chunks exceed the limit", lambda: post(broker.soap, iter([b"x" * 60_000] * 2)).status == 413)
        client = Client(broker.soap)
        points = [client.pull_point() for _ in range(4)]
        with fault("UnableToCreatePullPointFault", "limit of 4"):
            client.pull_point()
        client.at(points[0]).DestroyPullPoint()
        assert client.pull_point()

        def is_full():
            # A connection that is still closing can take the last slot, so each attempt opens its own.
            address = ("127.0.0.1", broker.ports[0])
            with socket.create_connection(address), socket.create_connection(address):
                return "maximumConnections" in post(broker.soap, "").text

        until("the port is full", is_full)


@pytest.mark.long
def test_a_stalled_request_is_ended(tmp_path):
    with (
        SoapBroker(tmp_path, 'connect_timeout = "1s"') as broker,
        socket.create_connection(("127.0.0.1", broker.ports[0]), WAIT_SECONDS) as silent,
        socket.create_connection(("127.0.0.1", broker.ports[0]), WAIT_SECONDS) as slow,
    ):
        head = b"POST / HTTP/1.1\r\nHost: a\r\nContent-Type: text/xml\r\nContent-Length: 30000000\r\n\r\n"
        slow.sendall(head + b"x" * 100_000)
        assert slow.recv(100).startswith(b"HTTP/1.1 408")
        assert silent.recv(100) == b""
        # The request above had reserved the whole budget.
        assert (
            post(broker.soap, envelope(f"<n:Notify>{notification('a', '<p/>' + ' ' * 100_000)}</n:Notify>")).status
            == 202
        )


def test_a_full_pull_point_holds_back_only_its_own_subscriptions(tmp_path):
    with SoapBroker(tmp_path, '[[policy]]\nqueue = "WsNotification.>"\nqueue_messages_max = 2') as broker:
        client, texts = Client(broker.soap), [str(number) for number in range(8)]
        full, destroyed, other = (client.pull_point("a") for _ in range(3))
        client.notify("a", *texts)
        assert client.texts(other, 8) == texts
        client.at(destroyed).DestroyPullPoint()
        assert client.texts(full, 8) == texts
