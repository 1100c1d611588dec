"""Sequences of frames that Proton's engine cannot send, encoded with its codec."""

import socket
import struct
from contextlib import ExitStack

import pytest
from proton import Data, Described, Message, symbol, ubyte, uint, ulong

from support.brokers.nodes import WAIT_SECONDS

OPEN, BEGIN, ATTACH, FLOW, TRANSFER, DISPOSITION, DETACH, END, CLOSE = range(0x10, 0x19)
ACCEPTED, SOURCE, TARGET = 0x24, 0x28, 0x29
COORDINATOR, DECLARE, DISCHARGE, TRANSACTIONAL = 0x30, 0x31, 0x32, 0x34
HEADER = b"AMQP\0\1\0\0"
CONTROL = 9
UNROUTABLE = Message(address="a.>." + "b" * 400)


def composite(code, *fields):
    return Described(ulong(code), [uint(field) if type(field) is int else field for field in fields])


class Wire:
    def __init__(self, stream):
        self.stream = stream
        self.deliveries = 0
        # Decoded binaries are views of their decoder's memory.
        self.decoders = []

    def send(self, code, *fields, payload=b"", channel=0):
        data = Data()
        data.put_object(composite(code, *fields))
        body = bytes(data.encode()) + bytes(payload)
        self.stream.write(struct.pack(">IBBH", 8 + len(body), 2, 0, channel) + body)
        self.stream.flush()

    def expect(self, code):
        """The fields of the next such frame. Nothing may end before it."""
        while True:
            size = int.from_bytes(self.stream.read(8)[:4])
            assert 8 < size <= 512
            data = Data()
            self.decoders.append(data)
            data.decode(self.stream.read(size - 8))
            frame = data.get_object()
            if frame.descriptor == code:
                return frame.value
            assert frame.descriptor < DETACH, frame

    def sender(self, handle, target, desired=None):
        self.send(ATTACH, f"out-{handle}", handle, False, None, None, None, target, None, None, 0, None, None, desired)

    def receiver(self, handle, source):
        self.send(ATTACH, f"in-{handle}", handle, True, None, None, source, composite(TARGET))

    def transfer(self, handle, message, settled=False, state=None):
        self.send(
            TRANSFER, handle, self.deliveries, b"t" * 32, 0, settled, False, None, state, payload=message.encode()
        )
        self.deliveries += 1

    def declare(self):
        self.sender(CONTROL, composite(COORDINATOR))
        self.transfer(CONTROL, Message(composite(DECLARE)))
        return bytes(self.expect(DISPOSITION)[4].value[0])

    def commit(self, transaction):
        """The error condition, if the commit fails."""
        self.transfer(CONTROL, Message(composite(DISCHARGE, transaction, False)))
        outcome = self.expect(DISPOSITION)[4]
        return None if outcome.descriptor == ACCEPTED else outcome.value[0].value[0]


@pytest.fixture
def connect(broker, name):
    with ExitStack() as stack:

        def connect(node=broker, channel=0):
            connection = stack.enter_context(socket.create_connection(node.amqp, WAIT_SECONDS))
            wire = Wire(stack.enter_context(connection.makefile("rwb")))
            wire.stream.write(HEADER)
            wire.send(OPEN, name, None, 512, channel=channel)
            assert wire.stream.read(8) == HEADER
            if channel == 0:
                wire.send(BEGIN, None, 5, 100, 100)
            return wire

        yield connect


@pytest.mark.parametrize(("delivery", "condition"), [(0, "amqp:transaction:rollback"), (1, None)])
def test_an_outcome_after_its_link_ended_fails_the_commit(connect, name, delivery, condition):
    wire = connect()
    transaction = wire.declare()
    wire.sender(0, composite(TARGET, name))
    for handle in (1, 2):
        wire.receiver(handle, composite(SOURCE, name))
    for handle, count in ((1, 0), (2, 0), (1, 1)):
        wire.transfer(0, Message("a"), settled=True)
        wire.send(FLOW, 0, 100, 5 + wire.deliveries, 100, handle, count, 1)
        wire.expect(TRANSFER)
    wire.send(DETACH, 1, False)
    wire.expect(DETACH)
    wire.send(DISPOSITION, True, delivery, None, True, composite(TRANSACTIONAL, transaction, composite(ACCEPTED)))
    assert wire.commit(transaction) == condition


@pytest.mark.parametrize("settled", [False, True])
def test_an_error_of_the_relay_names_the_delivery(connect, settled):
    wire = connect()
    wire.sender(0, composite(TARGET))
    wire.transfer(0, UNROUTABLE, settled)
    error = wire.expect(DETACH)[2] if settled else wire.expect(DISPOSITION)[4].value[0]
    assert error.value[2] == {"delivery-tag": b"t" * 32}


def test_a_presettled_send_fails_its_commit_and_keeps_the_relay(connect, start_broker, name):
    wire = connect(start_broker('compatibility = "activemq"'))
    transaction = wire.declare()
    wire.sender(0, composite(TARGET))
    wire.transfer(0, UNROUTABLE, settled=True, state=composite(TRANSACTIONAL, transaction))
    assert wire.commit(transaction) == "amqp:transaction:rollback"
    wire.transfer(0, Message(address=name))
    assert wire.expect(DISPOSITION)[4].descriptor == ACCEPTED


def test_open_needs_channel_zero(connect):
    assert connect(channel=1).expect(CLOSE)[0].value[0] == "amqp:connection:framing-error"


@pytest.mark.parametrize(
    "transfers",
    [[(None, 0)], [(b"t", 0, False, True), (b"t", 1)], [(b"t", 0, False, False, ubyte(1))]],
    ids=["no tag", "another format", "settle mode"],
)
def test_an_invalid_transfer_ends_its_link(connect, name, transfers):
    wire = connect()
    wire.sender(0, composite(TARGET, name))
    for fields in transfers:
        wire.send(TRANSFER, 0, 0, *fields)
    assert wire.expect(DETACH)[2].value[0] == "amqp:invalid-field"


def test_the_next_outgoing_id_cannot_go_back(connect):
    wire = connect()
    wire.send(FLOW, 0, 100, 4, 100)
    assert wire.expect(END)[0].value[0] == "amqp:session:window-violation"


def test_a_number_is_no_lifetime_policy(connect):
    wire = connect()
    wire.sender(0, composite(TARGET, None, None, None, None, True, {symbol("lifetime-policy"): 1}))
    assert wire.expect(CLOSE)[0].value[0] == "amqp:decode-error"


def test_a_link_is_offered_delayed_delivery(connect, name):
    wire = connect()
    wire.sender(0, composite(TARGET, name), symbol("DELAYED_DELIVERY"))
    assert list(wire.expect(ATTACH)[11]) == ["DELAYED_DELIVERY"]


def test_the_filter_keys_of_a_resumed_subscription(connect, name):
    selector, no_local = symbol("apache.org:selector-filter:string"), symbol("apache.org:no-local-filter:list")
    filters = {symbol("s"): Described(selector, "n = 1"), symbol("n"): Described(no_local, [])}
    wire = connect()
    wire.receiver(0, composite(SOURCE, f"topic://{name}", 2, *[None] * 5, filters))
    wire.send(DETACH, 0, False)
    wire.expect(DETACH)
    wire.receiver(0, None)
    assert set(wire.expect(ATTACH)[5].value[7]) == {selector, no_local}
