"""WS-Notification's push delivery, to receivers on loopback."""

import threading

import pytest
from lxml import etree

from support.brokers import doors
from support.brokers.nodes import WAIT_SECONDS, until
from support.clients.soap import ENVELOPES, MEDIA_TYPES, WSA, WSNT, Client, Receiver, SoapBroker, fault, path_of


@pytest.fixture
def receiver():
    with Receiver() as one:
        yield one


@pytest.fixture
def broker(tmp_path, receiver):
    with SoapBroker(tmp_path, f'ws_notification_push_allow = "{receiver.url}/hooks"', ("http", "http")) as one:
        yield one


@pytest.mark.parametrize("version", ENVELOPES)
def test_a_push_has_the_version_and_parameters_of_its_subscription(broker, receiver, version):
    client, key = Client(broker.soap, version), etree.fromstring('<k:Key xmlns:k="urn:k">7</k:Key>')
    consumer = {"Address": f"{receiver.url}/hooks/a?b=1&c", "ReferenceParameters": {"_value_1": [key]}}
    reference = client.broker.Subscribe(consumer, {"TopicExpression": "a"}).SubscriptionReference.Address
    client.notify("a", "one")
    push = receiver.take()
    assert (push.path, push.text, push.headers.get_content_type()) == ("/hooks/a?b=1&c", "one", MEDIA_TYPES[version])
    assert push.envelope.tag == f"{{{ENVELOPES[version]}}}Envelope"
    assert push.envelope[0].findtext(f"{{{WSA}}}To") == consumer["Address"]
    assert push.envelope[0].find("{urn:k}Key").get(f"{{{WSA}}}IsReferenceParameter") == "true"
    parsed = client.zeep.get_element(f"{{{WSNT}}}Notify").parse(push.envelope[1][0], client.zeep.wsdl.types)
    assert parsed.NotificationMessage[0].SubscriptionReference.Address == reference


def test_all_ports_share_the_subscriptions(broker, receiver):
    first, second = map(Client, broker.urls)
    reference, texts = first.subscribe("a", f"{receiver.url}/hooks"), [str(number) for number in range(50)]
    second.notify("a", *texts)
    assert receiver.texts(50) == texts
    second.at(reference).Unsubscribe()
    with fault("ResourceUnknownFault"):
        first.at(reference).Unsubscribe()
    assert receiver.pushes.empty()


def test_a_renewal_and_a_shutdown_log_no_deletion_or_failure(broker):
    client = Client(broker.soap)
    point = client.pull_point()
    client.at(client.subscribe("a", point)).Renew("PT1H")
    client.notify("a", "delivered")
    assert client.texts(point, 1) == ["delivered"]
    broker.stop()
    assert "delete_subscription" not in broker.log()
    assert "cannot deliver" not in broker.log()


def test_only_listed_receivers_get_requests(broker, receiver):
    client = Client(broker.soap)
    with Receiver() as unlisted:
        for url in (f"{unlisted.url}/hooks", f"{receiver.url}/other", f"{receiver.url}/hooks/../other"):
            with fault("SubscribeCreationFailedFault", "ws_notification_push_allow"):
                client.subscribe("a", url)
    client.subscribe("a", f"{receiver.url}/hooks")
    allowed = f'ws_notification_push_allow = "{receiver.url}/hooks"'
    broker.stop()
    broker.edit(allowed, "# the default")
    client = Client(broker.start().soap)
    with fault("SubscribeCreationFailedFault", "ws_notification_push_allow"):
        client.subscribe("a", f"{receiver.url}/hooks")
    client.notify("a", "kept")
    until("the push is refused", lambda: "cannot deliver" in broker.log())
    assert f'receiver="{receiver.url}/hooks"' in broker.log()
    broker.stop()
    assert receiver.pushes.empty()
    broker.edit("# the default", allowed)
    broker.start()
    assert receiver.texts(1) == ["kept"]


def test_a_push_is_repeated_until_it_succeeds_and_follows_no_redirect(broker, receiver):
    statuses = iter([307, 500, 200, 202])
    receiver.answer = lambda _path: next(statuses)
    client = Client(broker.soap)
    client.subscribe("a", f"{receiver.url}/hooks")
    client.notify("a", "one", "two")
    pushes = [receiver.take() for _ in range(4)]
    assert [(push.path, push.text) for push in pushes] == [("/hooks", "one")] * 3 + [("/hooks", "two")]


@pytest.mark.long
def test_a_receiver_that_does_not_read_holds_back_no_other(broker, receiver):
    """Each message needs the whole outbound share of the memory budget."""
    is_stalled, may_read = threading.Event(), threading.Event()

    def answer(path):
        if path == "/hooks/slow":
            is_stalled.set()
            may_read.wait(2 * WAIT_SECONDS)
        return 202

    receiver.answer = answer
    client, text = Client(broker.soap), "".join(f"{number:09}" for number in range(1_000_000))
    client.subscribe("slow", f"{receiver.url}/hooks/slow")
    client.subscribe("fast", f"{receiver.url}/hooks/fast")
    client.notify("slow", text)
    assert is_stalled.wait(WAIT_SECONDS)
    client.notify("fast", text)
    assert receiver.take().path == "/hooks/fast"
    assert "does not read" not in broker.log()
    may_read.set()
    assert receiver.texts(1) == [text]


@pytest.mark.long
def test_a_receiver_that_does_not_answer_is_tried_again(broker, receiver):
    paths, done = [], threading.Event()

    def answer(path):
        paths.append(path)
        if len(paths) == 1:
            done.wait(2 * WAIT_SECONDS)
        return 202

    receiver.answer = answer
    client = Client(broker.soap)
    client.subscribe("a", f"{receiver.url}/hooks")
    client.notify("a", "one")
    assert (receiver.texts(1), len(paths)) == (["one"], 2)
    done.set()


def test_https_receivers_are_verified_and_proxies_ignored(tmp_path, certificates, receiver, monkeypatch):
    doors.certificates(tmp_path)
    with Receiver(certificates) as trusted, Receiver(tmp_path) as untrusted:
        monkeypatch.setenv("SSL_CERT_FILE", str(certificates / "ca.pem"))
        monkeypatch.setenv("https_proxy", receiver.url)
        with SoapBroker(tmp_path, f'ws_notification_push_allow = ["{trusted.url}", "{untrusted.url}"]') as broker:
            client = Client(broker.soap)
            client.subscribe("a", trusted.url)
            refused = client.subscribe("a", untrusted.url)
            client.notify("a", "secret")
            assert trusted.texts(1) == ["secret"]
            until("the certificate is rejected", lambda: "invalid peer certificate" in broker.log())
            assert path_of(refused)[-32:] in broker.log()
            assert untrusted.pushes.empty()
