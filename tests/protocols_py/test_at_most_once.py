"""A consumer that sends no acknowledgements loses only the messages that reach its machine."""

import socket
import ssl
import time
from contextlib import closing

import pytest
import websocket
from proton.reactor import AtMostOnce

from cluster_handle import free_ports
from support.brokers.nodes import until
from support.clients import mqtt
from support.clients.amqp import Amqp
from support.clients.stomp import Bare, Client
from support.failover.observe import metric

COUNT, SIZE = 300, 10_000
# The client's receive buffer, and what the broker's kernel has yet to send. Without a limit on that, it is all 3 MB.
LOST_BYTES_MAX = 400_000
CONNECT = b"CONNECT\naccept-version:1.2\n\n\0"
SUBSCRIBE = b"SUBSCRIBE\nid:1\ndestination:/queue/q\n\n\0"


def fill(broker, destination, bodies):
    with closing(Client(broker.stomp)) as producer:
        for body in bodies[:-1]:
            producer.connection.send(destination, body, persistent="true")
        producer.send(destination, bodies[-1])


def steady_depth(broker):
    """The number of messages once the broker has stopped removing them."""

    def is_steady():
        before = metric(broker, "messages")
        time.sleep(0.2)
        return metric(broker, "messages") == before

    until("the depth is steady", is_steady)
    return metric(broker, "messages")


def assert_small_loss(broker):
    until("messages are written", lambda: metric(broker, "messages") < COUNT)
    assert (COUNT - steady_depth(broker)) * SIZE <= LOST_BYTES_MAX


def test_stomp(start_broker):
    broker = start_broker()
    fill(broker, "/queue/q", [b"x" * SIZE] * COUNT)
    with Bare(broker.stomp) as consumer:
        consumer.send(CONNECT + SUBSCRIBE)
        assert_small_loss(broker)


def test_amqp(start_broker):
    broker = start_broker()
    with Amqp(broker.amqp_url) as consumer:
        consumer.receiver("q", AtMostOnce()).link.flow(COUNT)
        consumer.sync()
        fill(broker, "/queue/q", [b"x" * SIZE] * COUNT)
        assert_small_loss(broker)


@pytest.mark.parametrize("scheme", ["tcp", "wss"])
def test_a_qos_0_member_of_an_mqtt_share(start_broker, certificates, scheme):
    broker = start_broker(tls=True)
    mqtt.Raw(broker.mqtt, "absent", clean=False).subscribe("$share/workers/t", 1).disconnect()
    fill(broker, "/topic/t", [b"x" * SIZE] * COUNT)
    packets = mqtt.connect_packet("worker") + mqtt.subscribe_packet("$share/workers/t", 0)
    if scheme == "tcp":
        consumer = socket.create_connection(broker.mqtt)
        consumer.sendall(packets)
    else:
        url = "wss://{}:{}".format(*broker.connector("mqtt", scheme))
        context = ssl.create_default_context(cafile=certificates / "ca.pem")
        consumer = websocket.create_connection(url, subprotocols=["mqtt"], sslopt={"context": context})
        consumer.send_binary(packets)
    with closing(consumer if scheme == "tcp" else consumer.sock):
        assert_small_loss(broker)


@pytest.mark.parametrize("farewell", [b"", b"DISCONNECT\n\n\0"], ids=["crash", "disconnect"])
@pytest.mark.parametrize("size", [600_000, 3_000_000])
def test_a_message_that_did_not_fit_into_the_socket_stays_and_the_one_before_it_does_not(start_broker, size, farewell):
    broker = start_broker()
    fill(broker, "/queue/q", [b"small", b"x" * size])
    with Bare(broker.stomp) as consumer:
        consumer.send(CONNECT + SUBSCRIBE)
        until("the small message is written", lambda: metric(broker, "messages") < 2)
        consumer.send(farewell)
        assert steady_depth(broker) == 1
    with closing(Client(broker.stomp)) as successor:
        successor.subscribe("/queue/q")
        assert len(successor.take(1)[0].body) == size


def test_a_consumer_that_reads_on_after_unsubscribing_causes_no_repeat(start_broker):
    broker = start_broker()
    fill(broker, "/queue/q", [b"x" * SIZE] * COUNT)
    with Bare(broker.stomp) as consumer:
        consumer.send(CONNECT + SUBSCRIBE)
        assert_small_loss(broker)
        consumer.send(b"UNSUBSCRIBE\nid:1\n\n\0DISCONNECT\nreceipt:r\n\n\0")
        received = consumer.rest().count(b"MESSAGE\n")
    assert steady_depth(broker) == COUNT - received


def test_an_unsubscribe_takes_effect_although_the_consumer_never_reads(start_broker):
    broker = start_broker()
    fill(broker, "/queue/q", [b"x" * SIZE] * COUNT)
    with Bare(broker.stomp) as consumer:
        consumer.send(CONNECT + SUBSCRIBE)
        assert_small_loss(broker)
        consumer.send(b"UNSUBSCRIBE\nid:1\n\n\0")
        until("the subscription ends", lambda: not metric(broker, "consumers"))


def test_deliveries_behind_a_websocket_close_stay(start_broker):
    broker = start_broker('stomp = "tcp://127.0.0.1:{},ws://127.0.0.1:{}"'.format(*free_ports(2)))
    fill(broker, "/queue/q", [b"x" * 3_000_000, *[b"small"] * 5])
    url = "ws://{}:{}".format(*broker.connector("stomp", "ws"))
    consumer = websocket.create_connection(url, subprotocols=["v12.stomp"])
    with closing(consumer.sock) as wire:
        consumer.send_binary(CONNECT + SUBSCRIBE)
        until("the deliveries begin", lambda: metric(broker, "in_flight_messages") or metric(broker, "messages") < 6)
        consumer.send_close()
        steady_depth(broker)
        while wire.recv(1 << 20):
            pass
    assert steady_depth(broker) == 5
