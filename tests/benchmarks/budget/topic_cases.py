"""Topic messages that wait for subscribers, which start to acknowledge only when everything has been sent."""

from contextlib import ExitStack
from functools import partial

from benchmarks.blocking_stomp import Stomp
from benchmarks.budget.case import Case, Load, Transfer
from benchmarks.budget.stomp_client import body, plain
from support.brokers.servers import Broker

SUBSCRIBERS = 3


def backlog(broker: Broker, load: Load, parts: int) -> None:
    """Each client sends its bytes as `parts` non-persistent messages."""
    content = body(load.body_bytes // parts)

    def send(_number: int) -> None:
        with plain(broker) as connection:
            producer = Stomp(connection)
            for _ in range(parts):
                producer.request(
                    f"SEND\ndestination:/topic/t\npersistent:false\ncontent-length:{len(content)}\n", content
                )

    def receive(number: int) -> None:
        for _ in range(load.clients * parts):
            headers, received = subscribers[number].expect("MESSAGE")
            assert received == content
            subscribers[number].connection.sendall(f"ACK\nid:{headers['ack']}\n\n\0".encode())

    with ExitStack() as stack:
        subscribers = [Stomp(stack.enter_context(plain(broker))) for _ in range(SUBSCRIBERS)]
        for subscriber in subscribers:
            subscriber.request("SUBSCRIBE\nid:1\ndestination:/topic/t\nack:client\nactivemq.prefetchSize:2\n")
        load.concurrently(send)
        Load(SUBSCRIBERS, len(content)).concurrently(receive)


LOSSLESS = '[[policy]]\ntopic = ">"\nslow_subscriber = "block"'

CASES: list[Case] = [
    Transfer("Topic backlog", partial(backlog, parts=1), configuration=LOSSLESS),
    Transfer("Topic backlog, 64 messages per client", partial(backlog, parts=64), configuration=LOSSLESS),
]
