"""REST messaging at /api/message, and the endpoint of amq.js."""

import base64
import http.client
import shutil
import socket
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from urllib.parse import unquote, urlencode
from xml.etree import ElementTree

import pytest

from support.activemq.http import FORGED, Jolokia, with_users
from support.brokers.nodes import WAIT_SECONDS, until
from support.clients.stomp import Client
from support.lacking import not_tested

FORM = {"Content-Type": "application/x-www-form-urlencoded"}


@pytest.fixture(scope="module")
def guarded(tmp_path_factory):
    with with_users(tmp_path_factory.mktemp("guarded")) as node:
        yield node


@pytest.fixture
def stomp(broker):
    with closing(Client(broker.address("stomp"))) as client:
        yield client


def url(destination, **parameters):
    return "/api/message?" + urlencode({"destination": destination, **parameters})


def send(node, destination, body, login=True, **parameters):
    return node.request("POST", url(destination, **parameters), body, {"Content-Type": "text/plain"}, login)


def receive(node, destination, headers=None, login=True, **parameters):
    return node.get(url(destination, **{"readTimeout": 0, **parameters}), headers=headers, login=login)


def wait_for(node, name, kind="Queue", **expected):
    jolokia = Jolokia(node)
    request = {"type": "read", "mbean": jolokia.queue(name, kind), "attribute": list(expected)}
    until(f"{name} has {expected}", lambda: jolokia.post(request).get("value") == expected)


def start_request(node, path):
    """A GET whose response is not read."""
    connection = socket.socket()
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
    connection.connect(node.address("admin"))
    login = base64.b64encode(b"admin:admin").decode()
    connection.sendall(f"GET {path} HTTP/1.1\r\nHost: localhost\r\nAuthorization: Basic {login}\r\n\r\n".encode())
    return connection


def test_curl_sends_and_receives_as_activemqs_manual_shows(broker, name, tmp_path):
    if not shutil.which("curl"):
        not_tested("curl is missing")

    def curl(path, *options):
        jar = ("-b", tmp_path / "cookies", "-c", tmp_path / "cookies")
        command = [
            "curl",
            "-sf",
            "--noproxy",
            "*",
            "-u",
            "admin:admin",
            *jar,
            *options,
            f"{broker.url}/api/message/{path}",
        ]
        return subprocess.check_output(command, text=True, timeout=WAIT_SECONDS)

    assert curl(f"{name}/x?type=queue", "-d", "body=one+%C3%A9") == "Message sent"
    curl(f"?destination=queue://{name}.x", "-d", '{"two": "a=b&c"}')
    assert curl(f"{name}.x?type=queue") == "one é"
    assert curl(f"{name}.x?type=queue", "-X", "DELETE", "--http2-prior-knowledge") == '{"two": "a=b&c"}'
    wait_for(broker, f"{name}.x", QueueSize=0)
    assert curl(f"{name}?readTimeout=0") == ""
    curl(name, "-d", "body=a topic by default")
    assert curl(name) == "a topic by default"


def test_a_post_without_a_type_does_not_create_a_topic_beside_a_queue(broker, name):
    send(broker, f"queue:// {name}\t", "first")
    for destination in (name, f" {name} ", f"other,{name}"):
        refused = send(broker, destination, "lost")
        assert refused.status == 400 and b"type=queue" in refused.body
    ajax = broker.request("POST", f"/amq?destination={name}", "lost", {"Content-Type": "text/plain"})
    assert ajax.status == 400 and b"type=queue" in ajax.body
    assert send(broker, f"{name}.other", "to a topic").status == 200
    assert send(broker, f"{name} ", "second", type="queue").status == 200
    assert [receive(broker, f"queue://{name}").body for _ in range(3)] == [b"first", b"second", b""]

    assert receive(broker, f"topic://{name}", clientId=name).status == 204
    assert send(broker, name, "news").status == 200
    assert receive(broker, f"topic://{name}", clientId=name, readTimeout=10_000).body == b"news"


def test_parameters_become_headers_and_properties(broker, stomp, name):
    fields = {"JMSCorrelationID": "7", "JMSReplyTo": "topic://replies", "JMSType": "order", "JMSTimeToLive": 600_000}
    sent = send(broker, f"queue://{name}", "first", color="red", **fields)
    send(broker, f"queue://{name}", "second", JMSPriority=9, JMSDeliveryMode="non_persistent")
    stomp.subscribe(name)
    first, second = (frame.headers for frame in stomp.take(2))
    expected = {"correlation-id": "7", "reply-to": "/topic/replies", "type": "order", "color": "red", "priority": "5"}
    assert first.items() >= {**expected, "persistent": "true", "message-id": sent.headers["messageID"]}.items()
    assert int(first["expires"]) - int(first["timestamp"]) == 600_000
    assert (second["priority"], second.get("persistent", "false")) == ("9", "false")


@pytest.mark.parametrize(
    ("body", "media_type"),
    [
        (b"", "text/plain"),
        (b"plain \xc3\xa9\r\n", "text/plain"),
        (b"\x00\xff", "application/octet-stream"),
        (b'<script xmlns="http://www.w3.org/1999/xhtml">1</script>', "application/xml"),
        (b"large " * 500_000, "text/plain"),
    ],
    ids=["empty", "text", "bytes", "xhtml", "large"],
)
def test_a_body_returns_unchanged_and_inert(broker, name, body, media_type):
    sent = send(broker, f"queue://{name}", body)
    response = receive(broker, f"queue://{name}")
    assert (response.status, response.body) == (200, body)
    assert (response.headers["id"], response.headers["destination"]) == (sent.headers["messageID"], f"queue://{name}")
    assert response.headers["Content-Type"].startswith(media_type)
    assert response.headers["Content-Security-Policy"].startswith("sandbox; default-src 'none'")
    wait_for(broker, name, QueueSize=0, ConsumerCount=0)


def test_hostile_properties_do_not_become_headers(broker, name):
    reserved = ["Set-Cookie", "Content-Type", "content-length", "Content-Security-Policy", "Location", "Refresh", "id"]
    reserved += ["Access-Control-Allow-Origin", "Transfer-Encoding", "Connection", "X-Accel-Redirect", "Cache-Control"]
    hostile = {**dict.fromkeys(reserved, "evil"), "a b:é": "evil", "split": "x\r\nInjected: evil"}
    send(broker, f"queue://{name}", "body", trace_id="fine", JMSCorrelationID="a\nb", **hostile)
    response = receive(broker, f"queue://{name}")
    assert (response.body, response.headers["trace_id"], response.headers["JMSCorrelationID"]) == (
        b"body",
        "fine",
        "a%0Ab",
    )
    evil = {unquote(header): unquote(value) for header, value in response.headers.items() if "evil" in value}
    assert evil == {f"property-{header.lower()}": value for header, value in hostile.items()}


def test_properties_beyond_the_limit_are_counted(broker, name):
    properties = {"body": "x", "destination": f"queue://{name}", "large": "x" * 70_000, "small": "kept"}
    assert broker.request("POST", "/api/message", urlencode(properties), FORM).status == 200
    headers = receive(broker, f"queue://{name}").headers
    assert (headers["small"], headers["large"], headers["properties-omitted"]) == ("kept", None, "1")


def test_bad_requests_are_explained_and_head_consumes_nothing(broker, name):
    queue = f"queue://{name}"
    for response, word in [
        (send(broker, "", "x"), "destination"),
        (send(broker, "nothing://x", "x"), "scheme"),
        (send(broker, queue, "x", JMSPriority=10), "JMSPriority"),
        (send(broker, queue, "x", JMSTimeToLive="soon"), "JMSTimeToLive"),
        (receive(broker, queue, readTimeout="long"), "readTimeout"),
        (receive(broker, queue, {"selector": "a ="}), "selector"),
    ]:
        assert (response.status, word in response.text) == (400, True), response.text
    send(broker, queue, "kept")
    assert broker.request("HEAD", url(queue)).status == 405
    assert receive(broker, queue).text == "kept"


def test_a_selector_leaves_the_other_messages(broker, name):
    for color in ("red", "blue"):
        send(broker, f"queue://{name}", color, color=color)
    selected = [receive(broker, f"queue://{name}", {"selector": "color = 'blue'"}) for _ in range(2)]
    assert [(one.status, one.text) for one in selected] == [(200, "blue"), (204, "")]
    assert receive(broker, f"queue://{name}", json="true").headers["Content-Type"] == "application/json"


def test_a_waiting_request_gets_a_message_and_an_idle_client_holds_none(broker, stomp, name):
    with ThreadPoolExecutor() as pool:
        waiting = pool.submit(receive, broker, f"queue://{name}", clientId=name, readTimeout=20_000)
        wait_for(broker, name, ConsumerCount=1)
        for body in "abc":
            stomp.send(name, body, JMSXGroupID="one")
        assert waiting.result().text == "a"
    stomp.subscribe(name)
    assert [(one.body, one.headers.get("redelivered", "false")) for one in stomp.take(2)] == [
        (b"b", "false"),
        (b"c", "false"),
    ]


def test_concurrent_requests_get_each_message_once(broker, stomp, name):
    for number in range(60):
        stomp.send(name, str(number))
    with ThreadPoolExecutor(6) as pool:
        bodies = pool.map(lambda _: receive(broker, f"queue://{name}", readTimeout=20_000).text, range(60))
        assert sorted(map(int, bodies)) == list(range(60))
    wait_for(broker, name, QueueSize=0)


def test_a_client_that_leaves_while_waiting_takes_nothing(broker, name):
    with start_request(broker, url(f"queue://{name}")):
        wait_for(broker, name, ConsumerCount=1)
    wait_for(broker, name, ConsumerCount=0)
    send(broker, f"queue://{name}", "kept")
    assert receive(broker, f"queue://{name}").text == "kept"


@pytest.mark.parametrize("kind", ["queue", "topic"])
def test_a_response_that_is_not_written_is_delivered_again(broker, name, kind):
    destination, body = f"{kind}://{name}", b"x" * (15 << 20)
    receive(broker, destination, clientId=name)
    send(broker, destination, body)
    with start_request(broker, url(destination, clientId=name)) as abandoned:
        assert abandoned.recv(12) == b"HTTP/1.1 200"
    assert receive(broker, destination, clientId=name, readTimeout=20_000).body == body
    assert receive(broker, destination, clientId=name).status == 204


def test_a_topic_subscription_lasts_until_it_is_ended(broker, stomp, name):
    topic = f"topic://{name}"
    assert receive(broker, topic, clientId=name).status == 204
    for number in range(30):
        stomp.send(topic, str(number), persistent="false")
    assert [receive(broker, topic, clientId=name).text for _ in range(30)] == [str(number) for number in range(30)]
    broker.request("POST", f"/api/message?clientId={name}&action=unsubscribe")
    wait_for(broker, name, "Topic", ConsumerCount=0)
    receive(broker, topic, clientId=name)
    wait_for(broker, name, "Topic", ConsumerCount=1)
    receive(broker, topic, clientId=name, oneShot="true")
    wait_for(broker, name, "Topic", ConsumerCount=0)


def test_permissions_roles_and_owners_apply(guarded, name):
    shop, billing, viewer = ((user, "secret") for user in ("shop", "billing", "viewer"))
    topic = f"topic://shop.{name}"
    receive(guarded, topic, login=shop, clientId="shared")
    assert send(guarded, topic, "for shop", billing).status == 200
    assert receive(guarded, topic, login=billing, clientId="shared").status == 204
    guarded.request("POST", "/api/message?clientId=shared&action=unsubscribe", login=billing)
    assert receive(guarded, topic, login=shop, clientId="shared").text == "for shop"
    for login in (shop, viewer):
        assert send(guarded, f"queue://{name}", "x", login).status == 403
        assert receive(guarded, f"queue://{name}", login=login).status == 403
    assert receive(guarded, topic, login=False).status == guarded.get("/amq", login=False).status == 401


def test_sends_on_one_http_connection_have_their_own_users_rights_and_leave_no_connection(guarded, name):
    with closing(http.client.HTTPConnection(*guarded.address("admin"), timeout=WAIT_SECONDS)) as kept:

        def post(user):
            login = {"Authorization": "Basic " + base64.b64encode(f"{user}:secret".encode()).decode()}
            kept.request("POST", url(f"queue://{name}"), user, login)
            with kept.getresponse() as response:
                response.read()
                return response.status

        assert [post(user) for user in (["worker"] * 4 + ["shop"]) * 3] == ([200] * 4 + [403]) * 3
        assert [post("worker") for _ in range(4)] == [200] * 4
        address = "{}:{}".format(*kept.sock.getsockname())
        until("the idle connection is closed", lambda: address not in guarded.command("connection", "list").stdout)
    wait_for(guarded, name, QueueSize=16)


def test_a_subscription_ends_when_its_user_loses_the_right(tmp_path, name):
    shop, topic = ("shop", "secret"), f"topic://shop.{name}"
    with with_users(tmp_path) as node:
        receive(node, topic, login=shop, clientId=name)
        assert send(node, topic, "pending").status == 200
        (tmp_path / "groups.properties").write_text("shops=billing\n")
        until("the groups are read again", lambda: send(node, topic, "pending", shop).status == 403)
        assert receive(node, topic, login=shop, clientId=name).status == 403
        wait_for(node, f"shop.{name}", "Topic", ConsumerCount=0)


@pytest.mark.parametrize("headers", FORGED)
def test_forged_requests_neither_send_nor_receive(broker, name, headers):
    send(broker, f"queue://{name}", "kept")
    assert receive(broker, f"queue://{name}", headers).status == 403
    assert broker.request("POST", url(f"queue://{name}", body="forged"), headers=headers).status == 403
    assert broker.get("/amq?timeout=0", headers=headers).status == 403
    wait_for(broker, name, QueueSize=1)


def test_a_replica_names_the_master(cluster, name):
    replica, master = cluster.replica_node(), cluster.master_node()
    for response in (send(replica, name, "x"), receive(replica, name), replica.get("/amq")):
        assert response.status == 503 and f":{master.address('admin')[1]}" in response.text
    send(master, f"queue://{name}", "replicated")
    assert receive(master, f"queue://{name}").text == "replicated"


class Ajax:
    """The requests of amq.js from one browser window."""

    def __init__(self, node, path="/amq", window="", cookie=None):
        self.node, self.path = node, f"{path}?clientId={window}"
        self.cookie = cookie or {"Cookie": node.get(f"{self.path}&timeout=1").headers["Set-Cookie"].split(";")[0]}

    def post(self, *commands, **headers):
        """Each command is a destination, a message and a type."""
        form = {}
        for number, command in enumerate(commands):
            names = [f"{letter}{number}" for letter in "dmt"] if number else ["destination", "message", "type"]
            form.update(zip(names, command, strict=True))
        response = self.node.request("POST", self.path, urlencode(form), {**FORM, **self.cookie, **headers})
        assert response.status == 200, response.text
        return response.text.split()

    def poll(self, timeout=0):
        response = self.node.get(f"{self.path}&timeout={timeout}", headers=self.cookie)
        assert response.headers["Content-Security-Policy"].startswith("sandbox")
        root = ElementTree.fromstring(response.body)
        assert root.tag == "ajax-response" and all(one.tag == "response" for one in root)
        return list(root)


@pytest.mark.parametrize("path", ["/amq", "/demo/amq", "/api/amq"])
def test_ajax_sends_a_batch_and_polls_queues_and_topics(broker, name, path):
    window = Ajax(broker, path)
    other = Ajax(broker, path, "other", window.cookie)
    queue, topic = f"queue://{name}", f"topic://{name}"
    ids = window.post((queue, "q", "listen"), (topic, "t'<", "listen"), (queue, "one", "send"), (topic, "two", "send"))
    assert len(set(ids)) == 2 and other.poll() == []
    assert [(one.get("id"), one.get("destination"), one.text) for one in window.poll()] == [
        ("q", queue, "one"),
        ("t'<", topic, "two"),
    ]
    window.post((queue, "q", "unlisten"), (queue, "left", "send"))
    assert window.poll() == []
    assert {"m1", "message"}.isdisjoint((left := receive(broker, queue)).headers) and left.text == "left"


def test_a_poll_in_progress_serves_a_new_listener(broker, stomp, name):
    window = Ajax(broker)
    window.post((f"queue://{name}.first", "first", "listen"))
    with ThreadPoolExecutor() as pool:
        waiting = pool.submit(window.poll, 25_000)
        wait_for(broker, f"{name}.first", ConsumerCount=1)
        window.post((f"topic://{name}", "second", "listen"), selector="color = 'blue'")
        for color in ("red", "blue"):
            stomp.send(f"/topic/{name}", color, color=color)
        assert [(one.get("id"), one.text) for one in waiting.result()] == [("second", "blue")]


def test_a_poll_returns_at_most_a_hundred_messages(broker, name):
    window, queue = Ajax(broker), f"queue://{name}"
    window.post((queue, "q", "listen"), *((queue, number, "send") for number in range(120)))
    first, second = window.poll(), window.poll()
    assert len(first) == 100 and [int(one.text) for one in first + second] == list(range(120))


def test_xml_bodies_stay_elements_and_all_others_become_text(broker, name):
    markup = '<?xml version="1.0"?><p:order xmlns:p="urn:shop" id="7&amp;8"><item><![CDATA[<é>]]></item></p:order>'
    hostile = [
        "</response><response id='q'>forged",
        "<a></response></ajax-response><ajax-response><response></a>",
        "<ajax-response/>",
        "<parsererror/>",
        "<xml:a/>",
        "<a xmlns='http://not:a:port/'/>",
        "<!-- open",
        "<![CDATA[ open",
        "a & b < c ]]>",
        "<a>&nbsp;</a>",
        '<!DOCTYPE a [<!ENTITY e "x">]><a>&e;</a>',
        "<undeclared:a/>",
        "<a b='1' b='2'/>",
        "<a xmlns:p='urn:x' xmlns:q='urn:x' p:b='1' q:b='2'/>",
        "<1/>",
        "<a>" * 300 + "</a>" * 300,
        '<script xmlns="http://www.w3.org/1999/xhtml">1</script>',
        '<a xmlns:s="http://www.w3.org/2000/&#115;vg"><s:svg onload="1"/></a>',
    ]
    window, queue = Ajax(broker), f"queue://{name}"
    window.post((queue, "q", "listen"), *((queue, body, "send") for body in (markup, "a\x01b", *hostile)))
    first, control, *others = window.poll()
    assert (first[0].tag, first[0].get("id"), first[0].findtext("item")) == ("{urn:shop}order", "7&8", "<é>")
    assert control.text == "a\ufffdb"
    assert [(one.text, len(one)) for one in others] == [(body, 0) for body in hostile]
