"""Consumers whose connection ends whenever they get one particular message."""

import re
import socket
from contextlib import closing

import pytest

from support.brokers.nodes import until
from support.clients import mqtt
from support.clients.amqp import Amqp
from support.clients.jms import Jms, java_shell
from support.clients.stomp import Client
from support.failover.observe import metric
from support.networks.link import Link

POLICY = '[[policy]]\nqueue = ">"\nconsumer_crashes_max = 4\n'
BODIES = ["poison", "1", "2", "3"]


def stomp(broker, crashes):
    with closing(Client(broker.stomp)) as client:
        client.subscribe("/queue/q", ack="client-individual")
        body = client.take_next().body.decode()
        if crashes:
            client.connection.transport.socket.shutdown(socket.SHUT_RDWR)
        else:
            client.connection.disconnect()
    return body


def amqp(broker, crashes):
    with closing(Link([broker.amqp])) as link:
        client = Amqp("amqp://{}:{}".format(*link.addresses[0]))
        body = client.receiver("q").take()[0].body
        if not crashes:
            client.__exit__()
    return body


def jms(broker, crashes):
    with java_shell() as shell:
        client = Jms(shell, "tcp://{}:{}".format(*broker.openwire))
        client("subscribe-client-ack", "/queue/q")
        body = client("receive")
        if crashes:
            shell.kill()
        else:
            client.close()
    return body


def paho(broker, crashes):
    with mqtt.Client("c", mqtt.V3_1_1, clean=False, manual_ack=True).connect(broker.mqtt) as client:
        body = client.texts(1)[0]
        if crashes:
            client.drop()
        else:
            client.disconnect()
    return body


@pytest.mark.parametrize("crashes", [True, False])
@pytest.mark.parametrize("consumer", [stomp, amqp, paho, pytest.param(jms, marks=pytest.mark.long)])
def test_only_crashes_make_a_dead_letter_and_only_of_the_first_message(start_broker, consumer, crashes):
    broker = start_broker(POLICY)
    mqtt.Raw(broker.mqtt, "c", clean=False).subscribe("t", 1).disconnect()
    with Amqp(broker.amqp_url) as producer:
        for body in BODIES:
            producer.send("topic://t" if consumer is paho else "q", body, id=f"ID:{body}")
    session = re.search(r"ActiveMQ.MQTT.Session\S*", broker.command("queue", "list").stdout)[0]
    queue = session if consumer is paho else "q"
    for attempt in range(4):
        if attempt == 3:
            assert ("ID:poison" in broker.command("queue", "show", queue).stdout) == crashes
        assert consumer(broker, crashes) == "poison"
        until("the connection has ended", lambda: not metric(broker, "connections"))
    is_dead = crashes and consumer is not paho
    assert consumer(broker, crashes=False) == ("1" if is_dead else "poison")
    assert (metric(broker, "dead_letters"), metric(broker, "messages")) == (is_dead, len(BODIES))
