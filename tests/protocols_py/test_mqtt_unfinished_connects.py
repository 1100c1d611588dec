"""Large CONNECT packets have their own part of the memory budget."""

import select
from contextlib import ExitStack, suppress

import pytest

from support.clients.mqtt import CONNACK, PUBACK, Raw, connect_packet, publish_packet, string

SMALL_BUDGET = 'compatibility = "activemq"\nconnection_bytes_max = "32MiB"\n'
USER_PROPERTY = b"\x26" + string("name") + string("x" * 60_000)
LARGE_CONNECT = connect_packet("large", block=USER_PROPERTY * 6)


def start_connects(broker, stack):
    """Together they announce more than the whole budget for large frames."""
    clients = [stack.enter_context(Raw(broker.mqtt)) for _ in range(20)]
    for client in clients:
        client.send(LARGE_CONNECT[:70_000])
    return clients


def test_unfinished_connects_delay_only_other_large_connects(start_broker):
    broker = start_broker(SMALL_BUDGET + 'connect_timeout = "10m"')
    with ExitStack() as unfinished, Raw(broker.mqtt) as large:
        start_connects(broker, unfinished)
        with Raw(broker.mqtt, "device") as device:
            for packet_id in (1, 2, 3):
                device.send(publish_packet("t", bytes(900_000), 1, packet_id))
                assert device.expect_ack(PUBACK, packet_id) == 0
        large.send(LARGE_CONNECT)
        assert not select.select([large.socket], [], [], 0.5)[0]
        unfinished.close()
        assert large.expect(CONNACK)[1] == 0


@pytest.mark.long
def test_connects_that_wait_for_memory_time_out(start_broker):
    broker = start_broker(SMALL_BUDGET + 'connect_timeout = "2s"')
    with ExitStack() as unfinished:
        for client in start_connects(broker, unfinished):
            with suppress(ConnectionResetError):
                assert client.read() is None
