"""When a login ends, the broker has stored exactly the sends that it has confirmed."""

import itertools
import socket
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

import proton
import pytest

from support.brokers.nodes import WAIT_SECONDS, until
from support.clients import mqtt
from support.clients.amqp import Amqp
from support.clients.logins import CLASS_PATH
from support.java.launch import java_command
from support.services.issuers import Issuer

TOKEN = f'security_token = "{"t" * 32}"\n'
USER = '[[user]]\nname = "ann"\npassword = "first"\n'
# The sends that a client keeps unconfirmed, so that some are pending whenever the login ends.
WINDOW = 20


def over_stomp(broker, queue, password):
    frame = f"SEND\ndestination:/queue/{queue}\npersistent:true\nreceipt:r\n\n\0".encode()
    confirmed = 0
    with socket.create_connection(broker.stomp, WAIT_SECONDS) as client, suppress(ConnectionError):
        client.sendall(f"CONNECT\nlogin:ann\npasscode:{password}\n\n\0".encode() + frame * WINDOW)
        for line in client.makefile("rb"):
            if line.endswith(b"RECEIPT\n"):
                confirmed += 1
                # Receipts may still be unread when the broker has closed the connection.
                with suppress(ConnectionError):
                    client.sendall(frame)
    return confirmed


def over_amqp(broker, queue, password):
    client = Amqp(broker.amqp_url, user="ann", password=password, allowed_mechs="PLAIN", allow_insecure_mechs=True)
    link, sent = client.sender(queue), []
    with suppress(proton.ConnectionException):
        while True:
            sent.append(link.send(proton.Message(durable=True)))
            client.outcome(sent[-WINDOW:][0])
    return sum(delivery.remote_state == proton.Delivery.ACCEPTED for delivery in sent)


def over_mqtt(broker, queue, password):
    client, confirmed = mqtt.Client(queue).login("ann", password).connect(broker.mqtt), itertools.count()

    def on_publish(*_):
        next(confirmed)
        client.paho.publish(f"$queue/{queue}", qos=1)

    client.paho.on_publish = on_publish
    for _ in range(WINDOW):
        client.paho.publish(f"$queue/{queue}", qos=1)
    assert client.closed() == 0x87
    return next(confirmed)


def over_openwire(broker, queue, password):
    url = "failover:(tcp://{}:{})".format(*broker.openwire)
    command = [*java_command(Path(__file__).with_name("SendUntilRefused.java"), CLASS_PATH), url, queue, password]
    return int(subprocess.check_output(command, timeout=4 * WAIT_SECONDS))


SENDERS = {"stomp": over_stomp, "amqp": over_amqp, "mqtt": over_mqtt}


def depths(broker):
    return {queue["name"]: queue["depth"] for queue in broker.command_json("queue", "list")}


def assert_stored_as_confirmed(broker, senders, password, revoke):
    with ThreadPoolExecutor() as pool:
        running = {queue: pool.submit(send, broker, queue, password) for queue, send in senders.items()}
        try:
            until("all are sending", lambda: sum(depth > WINDOW for depth in depths(broker).values()) == len(senders))
        finally:
            revoke()
    assert depths(broker) == {queue: result.result() for queue, result in running.items()}


def edit(broker, old, new):
    broker.configuration.write_text(broker.configuration.read_text().replace(old, new))
    broker.reload()


def test_when_the_issuer_of_a_token_is_removed(start_broker):
    with Issuer() as issuer, Issuer("other") as other:
        broker = start_broker(TOKEN + issuer.table() + other.table())
        senders = SENDERS | {"openwire": over_openwire}
        assert_stored_as_confirmed(broker, senders, issuer.token(), lambda: edit(broker, issuer.table(), ""))


@pytest.mark.long
@pytest.mark.timing
def test_when_a_token_expires(start_broker):
    with Issuer() as issuer:
        broker = start_broker(TOKEN + issuer.table(close_at_expiry=True))
        senders = SENDERS | {"openwire": over_openwire}
        assert_stored_as_confirmed(broker, senders, issuer.token(exp=time.time() + 25), lambda: None)


@pytest.mark.parametrize("threads", [0, 2])
def test_when_a_password_changes(start_broker, threads):
    broker = start_broker(f"{TOKEN}io_threads = {threads}\n{USER}")
    assert_stored_as_confirmed(broker, SENDERS, "first", lambda: edit(broker, '"first"', '"second"'))


def test_when_the_senders_are_blocked(start_broker):
    broker = start_broker(f'{TOKEN}{USER}[[policy]]\nqueue = ">"\nqueue_messages_max = {2 * WINDOW}\n')

    def revoke():
        until("all are blocked", lambda: broker.log().count("producer blocked") == len(SENDERS))
        edit(broker, '"first"', '"second"')

    assert_stored_as_confirmed(broker, SENDERS, "first", revoke)
