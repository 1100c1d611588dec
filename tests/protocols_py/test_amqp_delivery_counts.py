"""The delivery counts of messages that are unsettled when a link, session or connection ends."""

import socket
import threading
from contextlib import contextmanager, suppress

import pytest
from proton import Endpoint

from support.clients.amqp import Amqp, Configure

# The fields `default-outcome` and `outcomes` of a source, in two encodings of equal length.
PLACEHOLDER = b"\x40\xa3\x05plain"
MODIFIED_FAILED = b"\x00\x53\x27\xc0\x02\x01\x41\x40"
JMS_SOURCE = Configure(lambda link: link.source.outcomes.put_symbol("plain"))


@contextmanager
def jms_client(broker):
    """Proton cannot set a default outcome, so a proxy writes Qpid JMS's into each `JMS_SOURCE`."""

    def pump(source, sink):
        with suppress(OSError):
            while data := source.recv(1 << 16):
                sink.sendall(data.replace(PLACEHOLDER, MODIFIED_FAILED))
            sink.shutdown(socket.SHUT_WR)

    def relay():
        with listener.accept()[0] as near, socket.create_connection(broker.amqp) as far:
            threading.Thread(target=pump, args=(near, far), daemon=True).start()
            pump(far, near)

    with socket.create_server(("127.0.0.1", 0)) as listener:
        threading.Thread(target=relay, daemon=True).start()
        with Amqp("amqp://{}:{}".format(*listener.getsockname())) as client:
            yield client


def receive_each_on_a_new_link(client, name, *options):
    client.send(name, *range(10))
    for _ in range(10):
        inbox = client.receiver(name, *options)
        first = inbox.drain(1000)[0]
        first.settle()
        client.close(inbox.link)
        yield first.body, first.message.delivery_count


def test_closing_a_jms_consumer_does_not_count_its_prefetched_messages(broker, name):
    with jms_client(broker) as client:
        assert list(receive_each_on_a_new_link(client, name, JMS_SOURCE)) == [(number, 0) for number in range(10)]


def test_no_link_close_counts_in_activemq_mode(start_broker, name):
    with Amqp(start_broker('compatibility = "activemq"').amqp_url) as client:
        assert list(receive_each_on_a_new_link(client, name)) == [(number, 0) for number in range(10)]


@pytest.mark.parametrize("ending", ["session", "connection"])
def test_the_end_of_a_session_or_connection_counts(broker, name, ending):
    with jms_client(broker) as client:
        client.send(name, "a")
        session = client.connection.session()
        session.open()
        client.receiver(name, JMS_SOURCE, context=session).take()
        if ending == "session":
            session.close()
            client.wait(lambda: session.state & Endpoint.REMOTE_CLOSED)
    with Amqp(broker.amqp_url) as client:
        assert client.receiver(name).take()[0].message.delivery_count == 1
