"""Logins, ownership and permission rules for WS-Notification."""

import json
import time

import pytest
import zeep

from support.brokers.nodes import replicamq, until
from support.clients.soap import Client, Receiver, SoapBroker, durables, envelope, fault, listed, path_of, post
from support.clients.stomp import Client as Stomp
from support.services.issuers import Issuer

RULES = """
certificate_login = true
security_token = "a-token-for-the-admin-commands-of-this-test"

[[permission]]
topic = ">"
read = ["admins"]
write = ["admins"]
admin = ["admins"]

[[permission]]
queue = "WsNotification.PullPoint.>"
write = ["admins"]

[[permission]]
topic = "news.>"
read = ["readers"]
admin = ["*"]

[[permission]]
topic = "open.>"
read = ["*"]
admin = ["*"]

[[permission]]
topic = "ActiveMQ.Advisory.>"
read = ["*"]
"""
USERS = {"root:admins": "secret", "ann:readers": "secret", "bob": "secret", "(gateway)": "secret"}


@pytest.fixture
def receiver():
    with Receiver() as one:
        yield one


@pytest.fixture
def broker(tmp_path, certificates, receiver):
    configuration = f'ws_notification_push_allow = "{receiver.url}"\n{RULES}'
    with SoapBroker(tmp_path, configuration, ("http", "https"), users=USERS, certificates=certificates) as one:
        yield one


def clients(broker, *users):
    return [Client(broker.soap, auth=(user, "secret")) for user in users]


def test_logins_rules_and_ownership_apply_to_requests(broker):
    response = post(broker.soap, envelope("<n:CreatePullPoint/>"))
    assert (response.status, response.headers["WWW-Authenticate"].split()[0]) == (401, "Basic")
    assert b"requires an HTTP Basic login" in response.body
    root, ann, bob = clients(broker, "root", "ann", "bob")
    point = ann.pull_point()
    reference = ann.subscribe("news.a", point)
    with fault("SubscribeCreationFailedFault", "not authorized to read"):
        bob.pull_point("news.a")
    with fault("SubscribeCreationFailedFault", "not one of your pull points"):
        bob.subscribe("open.a", point)
    for to in ("", point):
        with fault(None, "not authorized to write"):
            ann.notify("news.a", "forbidden", to=to)
    root.notify("news.a", "direct", to=point)
    root.notify("news.a", "published")
    for other in (bob, root):
        for operation in (
            other.at(point).GetMessages,
            other.at(point).DestroyPullPoint,
            other.at(reference).Unsubscribe,
        ):
            with fault("ResourceUnknownFault"):
                operation()
    assert ann.texts(point, 2) == ["direct", "published"]
    assert "ann" in {one["user"] for one in listed(broker, "connection")}

    # One connection carries the requests of several users.
    root.session.auth = ("bob", "secret")
    with fault(None, "User bob is not authorized"):
        root.notify("news.a", "forbidden")
    root.session.auth = ("root", "wrong")
    with pytest.raises(zeep.exceptions.Error):
        root.notify("news.a", "forbidden")
    assert "denied a login" in broker.log()
    assert "secret" not in json.dumps(listed(broker, "durable"))


def test_the_holder_of_a_certificate_keeps_its_subscription(broker, certificates, receiver):
    files = (str(certificates / "orders.pem"), str(certificates / "orders.key"))
    client = Client(broker.urls[1], cert=files, verify=str(certificates / "ca.pem"))
    assert client.subscribe("open.a", receiver.url).startswith(broker.urls[1])
    broker.kill()
    (root,) = clients(broker.start(), "root")
    root.notify("open.a", "one")
    assert receiver.texts(1) == ["one"]


def test_the_holder_of_a_token_keeps_its_subscription_until_close_at_expiry(broker, receiver):
    with Issuer() as issuer:
        broker.configuration.write_text(broker.configuration.read_text() + issuer.table(close_at_expiry=False))
        broker.reload()
        expiry = time.time() + 5
        Client(broker.soap, auth=("", issuer.token(groups="readers", exp=expiry))).subscribe("news.a", receiver.url)
    broker.kill()
    (root,) = clients(broker.start(), "root")
    root.notify("news.a", "one")
    assert receiver.texts(1) == ["one"]
    broker.edit("close_at_expiry = false", "close_at_expiry = true")
    broker.reload()
    until("the token expires", lambda: time.time() > expiry)
    root.notify("news.a", "two")
    until("the subscription is suspended", lambda: "the token has expired" in broker.log())


@pytest.mark.parametrize("change", ["rule", "group", "user"])
def test_a_subscription_waits_while_its_owner_has_no_access(broker, receiver, change):
    root, ann = clients(broker, "root", "ann")
    ann.subscribe("news.a", receiver.url)
    root.notify("news.a", "before")
    assert receiver.texts(1) == ["before"]
    until("it is acknowledged", lambda: not any(one["depth"] for one in listed(broker, "durable")))
    users = broker.folder / "users"
    saved = {path: path.read_text() for path in (users, broker.configuration)}
    if change == "rule":
        broker.edit('read = ["readers"]', 'read = ["nobody"]')
    elif change == "group":
        users.write_text(saved[users].replace("readers", "others"))
    else:
        assert replicamq("user", "remove", "ann", "--users-file", users).returncode == 0
    broker.reload()
    root.notify("news.a", "during")
    until("the subscription is suspended", lambda: broker.log().count("cannot deliver") == 1)
    broker.kill()
    broker.start()
    until("it is still suspended", lambda: broker.log().count("cannot deliver") == 2)
    assert receiver.pushes.empty()
    for path, text in saved.items():
        path.write_text(text)
    broker.reload()
    assert receiver.texts(1) == ["during"]


def test_a_user_can_neither_forge_nor_alter_a_record(broker, receiver):
    (root,) = clients(broker, "root")
    real = path_of(root.subscribe("private", f"{receiver.url}/root"))
    (record,) = (one for one in listed(broker, "durable") if one["name"] == real)
    selector, forged = record["selector"].replace("/root", "/bob"), "subscriptions/" + "0" * 32
    # The gateway's own connections have this user name too.
    bob = Stomp(broker.stomp, headers={"client-id": "ws-notification"}, username="(gateway)", passcode="secret")
    bob.subscribe(record["topics"], selector=selector, durable_subscription_name=forged)
    bob.subscribe("/topic/open.a", id="2", durable_subscription_name="messages/" + "1" * 32)
    with pytest.raises(AssertionError, match="not authorized"):
        bob.subscribe(record["topics"], id="3", selector=selector, durable_subscription_name=real)
    bob.close()
    broker.kill()
    (root,) = clients(broker.start(), "root")
    root.notify("private", "one", "two")
    assert [receiver.take().path for _ in range(2)] == ["/root", "/root"]
    until("the forged record and the orphan are deleted", lambda: durables(broker) == {real, f"messages/{real[-32:]}"})
