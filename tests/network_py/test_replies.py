"""A truncated, late or corrupt frame from a bridged broker ends the bridge, which is dialed again and loses nothing."""

import pytest

from support.brokers.nodes import until
from support.faulty_proxy import FaultyProxy, Reply, delay, garbage, length_prefixed, overwrite, stall, truncate
from support.matrix import long_except
from support.networks.network import settle

# A frame starts with its length and its type.
TYPE = 4
WIRE_FORMAT_INFO, BROKER_INFO, RESPONSE = 1, 2, 30
HUGE = b"\x7f\xff\xff\xff"


def framed(body):
    return len(body).to_bytes(4) + body


def properties(encoded):
    """Replaces the properties of a WireFormatInfo, which follow its magic, its version and a flag."""
    return lambda data, _: Reply(framed(data[TYPE : TYPE + 14] + framed(encoded)))


def without_fields(data, _):
    return Reply(framed(data[TYPE : TYPE + 1]))


# Each fault, and the type of frame that it applies to.
FAULTS = {
    "truncated greeting": (truncate, WIRE_FORMAT_INFO),
    "huge map": (properties(HUGE), WIRE_FORMAT_INFO),
    "nested maps": (properties(b"\0\0\0\x01\0\x01a\x0b" * 100_000 + bytes(4)), WIRE_FORMAT_INFO),
    "empty broker info": (without_fields, BROKER_INFO),
    "truncated": (truncate, RESPONSE),
    "garbage": (garbage, RESPONSE),
    "empty": (without_fields, RESPONSE),
    "unknown type": (overwrite(TYPE, b"\xee"), RESPONSE),
    "huge frame": (overwrite(0, HUGE), RESPONSE),
    "long frame": (overwrite(2, b"\x30"), RESPONSE),
    "very long frame": (overwrite(1, b"\x30"), RESPONSE),
    "two frames as one": (lambda data, _: Reply(framed(data[TYPE:] + data)), RESPONSE),
    "stalled": (stall, RESPONSE),
    "late": (delay(600), RESPONSE),
}


@pytest.fixture(scope="module", params=["broker", pytest.param("activemq", marks=pytest.mark.long)])
def bridged(request, new_network):
    with new_network() as network:
        far = getattr(network, request.param)("far").start()
        proxy = network.enter_context(FaultyProxy(far.addresses[0][1], 1, length_prefixed))
        uri = f"static:(tcp://127.0.0.1:{proxy.port}?wireFormat.maxInactivityDuration=1500)?maxReconnectDelay=100"
        yield network.broker("near").dial(uri).start(), proxy, far, request.param == "broker"


@pytest.mark.parametrize("kind", long_except(FAULTS, "nested maps", "truncated", "garbage", "huge frame", "stalled"))
@pytest.mark.timing
def test_a_bad_frame_ends_the_bridge_and_no_message_is_lost(bridged, queue, kind):
    near, proxy, far, is_exactly_once = bridged
    fault, frame_type = FAULTS[kind]
    consumer = far.consumer(queue)
    settle(near, far)
    injection = proxy.inject(fault, when=lambda frame: frame[TYPE] == frame_type)
    if frame_type != RESPONSE:
        proxy.disconnect()
    sent = [b"%d" % number for number in range(10)]
    near.send(queue, sent)
    injection.wait_until_closed()
    near.send(queue, [b"last"])

    def received():
        return [frame.body for frame in consumer.inbox.frames]

    until("every message arrives", lambda: set(received()) == {*sent, b"last"})
    until("every message is confirmed", lambda: near.depth(queue) == 0)
    assert not is_exactly_once or received() == [*sent, b"last"]
    assert "panic" not in near.log()
