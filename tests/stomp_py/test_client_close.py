"""The tests' and the demo's way to close a stomp.py connection."""

import threading

import pytest

from stomp_failover import hosts
from support.brokers import doors
from support.clients.stomp import WAIT_SECONDS, Client, over_websocket


@pytest.mark.parametrize(("scheme", "make"), [("tcp", None), ("ws", over_websocket)])
def test_the_descriptor_stays_open_while_the_receiver_thread_may_read_it(cluster, queue, scheme, make):
    (host,) = hosts(doors.of_master(cluster, scheme))
    client = Client(host, make=make)
    transport = client.connection.transport
    endpoint, receive = getattr(transport.socket, "sock", transport.socket), transport.receive
    reading, closed, descriptors = threading.Event(), threading.Event(), []

    def preempted_receive():
        reading.set()
        closed.wait(0.5)
        descriptors.append(endpoint.fileno())
        return receive()

    transport.receive = preempted_receive
    client.send(queue, b"ends the read in progress")
    assert reading.wait(WAIT_SECONDS)
    client.close()
    closed.set()
    transport.receiver_thread.join()
    assert descriptors and -1 not in descriptors
    assert endpoint.fileno() == -1 and client.inbox.gone
