"""stomp.py, Proton, Paho and curl without options. test_default_clients.py describes the arguments and the output."""

import functools
import subprocess
import sys
import threading
import time
from collections.abc import Iterator

import paho.mqtt.client as mqtt
import proton
import stomp
from paho.mqtt.enums import CallbackAPIVersion
from proton.utils import BlockingConnection

report = functools.partial(print, flush=True)
library, action, port, queue, prefix, count = sys.argv[1:]


def bodies() -> Iterator[str]:
    for number in range(int(count)):
        yield f"{prefix}-{number}"
        time.sleep(0.005)


def with_stomp_py() -> None:
    connection = stomp.Connection([("127.0.0.1", int(port))])
    listener = stomp.ConnectionListener()
    listener.on_message = lambda frame: report(frame.body)
    connection.set_listener("", listener)
    connection.connect(wait=True)
    if action == "receive":
        connection.subscribe(f"/queue/{queue}", id=1)
        report("ready")
        threading.Event().wait()
    for body in bodies():
        connection.send(f"/queue/{queue}", body)
    connection.disconnect()


def with_proton() -> None:
    connection = BlockingConnection(f"127.0.0.1:{port}")
    if action == "receive":
        receiver = connection.create_receiver(queue)
        report("ready")
        while True:
            report(receiver.receive(timeout=None).body)
            receiver.accept()
    sender = connection.create_sender(queue)
    for body in bodies():
        sender.send(proton.Message(body=body))
        report(body)
    connection.close()


def with_paho() -> None:
    if action == "receive":
        # MQTT orders the end of a clean session with its connection.
        client = mqtt.Client(CallbackAPIVersion.VERSION2, queue, clean_session=False)
        client.on_message = lambda _, __, message: report(message.payload.decode())
        client.on_subscribe = lambda *_: report("ready")
        client.connect("127.0.0.1", int(port))
        client.subscribe(queue, qos=1)
        client.loop_forever()
    client = mqtt.Client(CallbackAPIVersion.VERSION2)
    client.connect("127.0.0.1", int(port))
    client.loop_start()
    for body in bodies():
        client.publish(queue, body, qos=1).wait_for_publish()
        report(body)
    client.disconnect()


def with_curl() -> None:
    url = f"http://127.0.0.1:{port}/api/message/{queue}?type=queue"
    curl = ["curl", "--silent", "--fail", "--noproxy", "*", "--netrc", url]
    if action == "receive":
        report("ready")
        while True:
            report(subprocess.check_output(curl, text=True))
    for body in bodies():
        subprocess.check_output([*curl, "--data", f"body={body}"])
        report(body)


{"stomp.py": with_stomp_py, "proton": with_proton, "paho": with_paho, "curl": with_curl}[library]()
