"""Qpid Proton and Paho as clients of traffic.py. The argument is the host name of the single address.

Both libraries reconnect by themselves.
"""

import itertools
import os
import sys
import threading
from typing import Any

import paho.mqtt.client as paho
from paho.mqtt.enums import CallbackAPIVersion
from proton import Message
from proton.handlers import MessagingHandler
from proton.reactor import Container

USER, PASSWORD, PREFIX = (os.environ[f"LEDGER_{name}"] for name in ("USER", "PASSWORD", "PREFIX"))
INTERVAL_SECONDS = int(os.environ["LEDGER_INTERVAL_MS"]) / 1000
HELD_EVERY = int(os.environ["LEDGER_HELD_EVERY"])
# Proton's delays. Paho's default begins with a whole second, which would hide the time that the broker takes.
MQTT_RECONNECT_SECONDS: Any = (0.1, 10)
DRAIN = threading.Event()


def report(name: str, event: str, detail: object) -> None:
    # One write, so that the lines of the threads do not mix.
    os.write(1, f"{name} {event} {detail}\n".encode())


def destination_of(number: int) -> str:
    return "live" if number % HELD_EVERY else "held"


class AmqpClient(MessagingHandler):  # type: ignore[misc]
    """Has at most one unconfirmed message, and abandons it when the connection ends."""

    def __init__(self, host: str) -> None:
        super().__init__()
        self.host = host
        self.numbers = itertools.count(1)
        self.can_send = False

    def on_start(self, event: Any) -> None:
        self.container = event.container
        self.connection = self.container.connect(
            f"amqp://{self.host}", user=USER, password=PASSWORD, allow_insecure_mechs=True
        )
        self.senders = {
            kind: self.container.create_sender(self.connection, f"{PREFIX}.amqp.{kind}") for kind in ("live", "held")
        }
        self.container.create_receiver(self.connection, f"{PREFIX}.amqp.live", name="live")
        self.container.schedule(INTERVAL_SECONDS, self)

    def on_timer_task(self, _event: Any) -> None:
        if self.can_send and DRAIN.is_set():
            self.container.create_receiver(self.connection, f"{PREFIX}.amqp.held", name="held")
            return
        if self.can_send and all(sender.credit for sender in self.senders.values()):
            self.can_send, number = False, next(self.numbers)
            self.senders[destination_of(number)].send(Message(body=number, durable=True), tag=str(number))
        self.container.schedule(INTERVAL_SECONDS, self)

    def on_connection_opened(self, _event: Any) -> None:
        self.can_send = True

    def on_disconnected(self, event: Any) -> None:
        self.can_send = False
        report("amqp", "retry", event.transport.condition)

    def on_accepted(self, event: Any) -> None:
        report("amqp", "confirmed", int(event.delivery.tag))

    def on_rejected(self, event: Any) -> None:
        report("amqp", "violation", event.delivery.remote.condition)

    def on_settled(self, event: Any) -> None:
        self.can_send |= event.link.is_sender

    def on_message(self, event: Any) -> None:
        report("amqp", "received", event.message.body)


def run_amqp(host: str) -> None:
    Container(AmqpClient(host)).run()
    report("amqp", "violation", "Proton stopped reconnecting")


def mqtt_session(host: str, kind: str) -> paho.Client:
    """A persistent session that subscribes only once, so the broker has to keep the subscription."""
    client = paho.Client(CallbackAPIVersion.VERSION2, f"{PREFIX}-{kind}", clean_session=False)
    subscribed = threading.Event()

    def on_connect(_client: object, _data: object, flags: Any, code: Any, _properties: object) -> None:
        if code.is_failure:
            report("mqtt", "retry" if code == "Server unavailable" else "violation", code)
        elif not subscribed.is_set():
            client.subscribe(f"{PREFIX}/{kind}", qos=1)
        elif not flags.session_present:
            report("mqtt", "violation", f"the {kind} session was lost")

    client.on_connect = on_connect
    client.on_subscribe = lambda *_: subscribed.set()
    client.on_message = lambda _client, _data, message: report("mqtt", "received", int(message.payload))
    client.on_disconnect = lambda _client, _data, _flags, code, _properties: report("mqtt", "retry", code)
    client.username_pw_set(USER, PASSWORD)
    client.reconnect_delay_set(*MQTT_RECONNECT_SECONDS)
    client.connect_async(host)
    client.loop_start()
    subscribed.wait()
    return client


def run_mqtt(host: str) -> None:
    held = mqtt_session(host, "held")
    held.disconnect()
    held.loop_stop()
    live, confirmations = mqtt_session(host, "live"), threading.Semaphore(0)
    live.on_publish = lambda *_: confirmations.release()
    for number in itertools.count(1):
        if DRAIN.wait(INTERVAL_SECONDS):
            break
        live.publish(f"{PREFIX}/{destination_of(number)}", number, qos=1)
        confirmations.acquire()
        report("mqtt", "confirmed", number)
    held.connect_async(host)
    held.loop_start()


def main() -> None:
    for run in (run_amqp, run_mqtt):
        threading.Thread(target=run, args=(sys.argv[1],), daemon=True).start()
    for _ in sys.stdin:
        DRAIN.set()


if __name__ == "__main__":
    main()
