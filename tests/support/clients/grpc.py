"""Calls of the admin service through grpcio, with requests that are encoded field by field."""

import os
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager

# Otherwise the library logs to the standard error of each program that a test starts.
os.environ["GRPC_ENABLE_FORK_SUPPORT"] = "0"

import grpc  # type: ignore[import-untyped]
from support.brokers.nodes import WAIT_SECONDS, Node

Call = Callable[[str, bytes], bytes]


class RefusedError(Exception):
    """The text is the status code and its message."""


def varint(number: int) -> bytes:
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def field(number: int, value: bytes | int) -> bytes:
    if isinstance(value, int):
        return varint(number << 3) + varint(value)
    return varint(number << 3 | 2) + varint(len(value)) + value


def send_request(queue: str, text: bytes) -> bytes:
    return field(1, b"queue") + field(2, queue.encode()) + field(3, field(2, text))


def browse_request(queue: str) -> bytes:
    """Asks for the first message with its whole body."""
    return field(1, queue.encode()) + field(4, 1) + field(5, 16 << 20)


@contextmanager
def connect(
    node: Node, timeout: float = WAIT_SECONDS, metadata: Sequence[tuple[str, str | bytes]] = ()
) -> Iterator[Call]:
    """Opens one HTTP/2 connection, which concurrent calls share."""
    options = {"grpc.max_receive_message_length": -1, "grpc.enable_http_proxy": 0, "grpc.use_local_subchannel_pool": 1}
    with grpc.insecure_channel("ipv4:{}:{}".format(*node.address("admin")), list(options.items())) as channel:

        def call(method: str, request: bytes) -> bytes:
            try:
                send = channel.unary_unary(f"/replicamq.admin.v1.Admin/{method}")
                return bytes(send(request, timeout=timeout, metadata=metadata))
            except grpc.RpcError as error:
                raise RefusedError(f"{error.code().name}: {error.details()}") from None

        yield call
