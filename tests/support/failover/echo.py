"""The MQTT and STOMP clients of fleet.py. Arguments: the protocol, the ports, a CA file or nothing, and the users.

Neither library follows a cluster by itself. After a failure, a client tries every address once a second.
"""

import itertools
import logging
import os
import queue
import ssl
import sys
import threading
import time
from contextlib import suppress
from typing import Any

import paho.mqtt.client as paho
import stomp
from paho.mqtt.enums import CallbackAPIVersion

HOST = "127.0.0.1"
HEARTBEAT_SECONDS = 3
CONNECT_SECONDS = 2
PAUSE_SECONDS = int(os.environ["ECHO_PAUSE_SECONDS"])
STARTING = threading.Semaphore(4)
# stomp.py raises AttributeError if its reader closes the socket during a write.
FAILURES = (AttributeError, OSError, stomp.exception.StompException)


class Mqtt:
    def __init__(self, user: str, ca: str) -> None:
        self.topic = f"echo/{user}"
        self.inbox: list[str] = []
        self.sent = ""
        self.client = paho.Client(CallbackAPIVersion.VERSION2, user, clean_session=False)
        self.client.username_pw_set(user, f"{user}-secret")
        self.client.connect_timeout = CONNECT_SECONDS
        self.client.on_message = lambda _client, _data, message: self.inbox.append(message.payload.decode())
        if ca:
            self.client.tls_set_context(ssl.create_default_context(cafile=ca))

    def connect(self, port: int) -> None:
        self.client.connect(HOST, port, HEARTBEAT_SECONDS)
        self.client.subscribe(self.topic, 1)

    def send(self, body: str) -> None:
        """The library repeats an unconfirmed message itself."""
        if body != self.sent:
            self.sent = body
            self.client.publish(self.topic, body, 1)

    def receive(self) -> str:
        while not self.inbox or self.client.want_write():
            if self.client.loop():
                raise ConnectionError
        return self.inbox.pop(0)

    def pause(self) -> None:
        end = time.monotonic() + PAUSE_SECONDS
        while time.monotonic() < end:
            if self.client.loop():
                raise ConnectionError


class Stomp:
    def __init__(self, user: str, ca: str) -> None:
        self.user, self.ca, self.queue = user, ca, f"/queue/echo.{user}"

    def connect(self, port: int) -> None:
        # Without heartbeats of its own, the library spins after a disconnection.
        beats = (60_000, HEARTBEAT_SECONDS * 1000)
        self.client = stomp.Connection12(
            [(HOST, port)],
            try_loopback_connect=False,
            reconnect_attempts_max=1,
            reconnect_sleep_initial=0,
            timeout=CONNECT_SECONDS,
            heartbeats=beats,
        )
        if self.ca:
            self.client.set_ssl([(HOST, port)], ca_certs=self.ca)
        inbox: queue.SimpleQueue[Any] = queue.SimpleQueue()
        listener = stomp.ConnectionListener()
        listener.on_message, listener.on_disconnected = inbox.put, lambda: inbox.put(None)
        self.inbox = inbox
        self.client.set_listener("inbox", listener)
        self.client.connect(self.user, f"{self.user}-secret")
        self.client.subscribe(self.queue, "1", "client-individual")

    def send(self, body: str) -> None:
        self.client.send(self.queue, body, headers={"persistent": "true", "_AMQ_DUPL_ID": f"{self.user}-{body}"})

    def receive(self) -> str:
        if not (frame := self.inbox.get()):
            raise ConnectionError
        with suppress(*FAILURES):
            self.client.ack(frame.headers["ack"])
        return str(frame.body)

    def pause(self) -> None:
        """Ends early at a message or a disconnection."""
        with suppress(queue.Empty):
            self.inbox.put(self.inbox.get(timeout=PAUSE_SECONDS))


def run(client: Mqtt | Stomp, user: str, ports: list[int]) -> None:
    number = failures = 0
    for port in itertools.cycle(ports):
        with suppress(*FAILURES):
            client.connect(port)
            while True:
                client.send(str(number))
                while client.receive() != str(number):
                    os.write(1, f"{user} duplicate\n".encode())
                os.write(1, f"{user} ok\n".encode())
                if number == 0:
                    STARTING.release()
                number, failures = number + 1, 0
                client.pause()
        failures += 1
        if failures % len(ports) == 0:
            time.sleep(1)


def main(protocol: str, ports: str, ca: str, *users: str) -> None:
    logging.disable()
    for user in users:
        STARTING.acquire()
        client = Mqtt(user, ca) if protocol == "mqtt" else Stomp(user, ca)
        threading.Thread(target=run, args=(client, user, list(map(int, ports.split(","))))).start()
    threading.Event().wait()


if __name__ == "__main__":
    main(*sys.argv[1:])
