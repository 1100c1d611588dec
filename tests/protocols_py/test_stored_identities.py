"""Send ids and QoS 2 content hashes as release 0.4.0 stores them. `record` wrote the fixture."""

import tarfile
from contextlib import closing
from pathlib import Path

from support.brokers.nodes import Standalone
from support.clients.mqtt import PUBREC, Raw, publish_packet
from support.clients.stomp import Client

FIXTURE = Path(__file__).with_name("identities-0.4.0.tar.gz")
COPIED_ID = "ID:host-1-1:1:1:1:1"


def publish(node, *packets):
    with Raw(node.address("stomp"), "publisher", clean=False) as publisher:
        for packet_id, payload in packets:
            publisher.send(publish_packet("readings", payload, qos=2, packet_id=packet_id))
            publisher.expect_ack(PUBREC, packet_id)


def record(node):
    Raw(node.address("stomp"), "subscriber", clean=False).subscribe("readings", 1).disconnect()
    publish(node, (1, b"first"), (2, b"second"))
    with closing(Client(node.address("stomp"))) as client:
        for part in ("a", "b"):
            client.send("/queue/parts", part, message_id=COPIED_ID, subscription="1", ack="1")


def test_the_fixture_keeps_its_identities(tmp_path):
    with tarfile.open(FIXTURE) as archive:
        archive.extractall(tmp_path / "data", filter="data")
    with Standalone(tmp_path) as node, closing(Client(node.address("stomp"))) as client:
        client.subscribe("/queue/parts")
        assert [(it.body, it.headers["message-id"]) for it in client.take(2)] == [(b"a", COPIED_ID), (b"b", COPIED_ID)]
        publish(node, (1, b"first"), (2, b"another"), (3, b"last"))
        with Raw(node.address("stomp"), "subscriber", clean=False) as subscriber:
            assert [it.payload for it in subscriber.consume(3)] == [b"first", b"second", b"another"]
