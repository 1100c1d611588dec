"""Topic names of 32 KiB, which `compatibility = "activemq"` allows."""

from contextlib import closing

import pytest

from cluster_handle import free_ports
from support.clients import mqtt, stomp


@pytest.mark.mariadb
def test_long_topics_that_differ_at_the_end_survive_a_crash(groups, database):
    def subscriber():
        client = stomp.Client(broker.address("stomp"), headers={"client-id": "c"})
        client.subscribe("/topic/long.>", ack="client", **{"activemq.subscriptionName": "s"})
        return client

    address, topics = ("127.0.0.1", *free_ports(1)), ["long/" + "é" * (16 << 10) + end for end in "ab"]
    [broker] = groups.start(database, 1, compatibility="activemq", mqtt="tcp://{}:{}".format(*address)).brokers
    subscriber().close()
    with mqtt.Client("device", mqtt.V5, clean=False).connect(address) as device:
        device.subscribe(topics[0])
        device.disconnect()
    with mqtt.Client("publisher", mqtt.V5).connect(address) as publisher:
        assert [publisher.publish(it, it[-1], retain=True) for it in topics] == [0, 0]
    broker.kill()
    database.expire_lease()
    broker.start()
    with closing(subscriber()) as client:
        assert sorted(client.bodies(2)) == [b"a", b"b"]
    with mqtt.Client("device", mqtt.V5, clean=False).connect(address) as device:
        device.subscribe(topics[1])
        received = [(topics.index(it.topic), it.payload, it.retain) for it in device.drain(topics[0])]
        assert received == [(0, b"a", False), (1, b"b", True)]
