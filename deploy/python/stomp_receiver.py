"""A stomp.py consumer that follows a failover, for checking that each message of a queue arrives once."""

import contextlib
import time
from typing import Any

import stomp

from stomp_failover import BrokerError, Deliveries, close, connect, hosts


class Inbox(Deliveries):
    """The deliveries of one connection, and how many of them are acknowledged."""

    def __init__(self) -> None:
        super().__init__()
        self.acknowledged = 0

    def on_receipt(self, frame: Any) -> None:
        with self.arrived:
            self.acknowledged = int(frame.headers["receipt-id"])
            self.arrived.notify_all()


class Receiver:
    """A message counts as received when the broker has confirmed its acknowledgement.

    Acknowledgements are pending only during `take`. A master that is killed between two calls therefore leaves none
    in doubt, and a body that is in `bodies` twice was duplicated by a broker.
    """

    def __init__(self, uri: str, destination: str, seconds: float = 60.0) -> None:
        self.brokers, self.destination, self.seconds = hosts(uri), destination, seconds
        self.bodies: list[bytes] = []
        self.subscribe()

    def subscribe(self) -> None:
        self.connection, self.inbox = connect(self.brokers, Inbox, time.monotonic() + self.seconds)
        self.connection.subscribe(self.destination, id="receiver", ack="client")

    def take(self, count: int, quiet_seconds: float) -> None:
        """Acknowledges what has arrived, until `count` messages are received in all or none comes for a while."""
        while True:
            inbox, start = self.inbox, self.inbox.acknowledged
            frames = inbox.wait(start + (len(self.bodies) < count), quiet_seconds)
            if len(frames) > start:
                self.acknowledge(frames)
                self.bodies += [frame.body for frame in frames[start : inbox.acknowledged]]
            if inbox.errors:
                raise BrokerError(inbox.errors[0])
            if inbox.gone:
                self.close()
                self.subscribe()
            elif len(self.bodies) >= count or len(frames) == start:
                return

    def acknowledge(self, frames: list[Any]) -> None:
        inbox = self.inbox
        # stomp.py drops its socket when the broker dies, and reports the loss to the listener.
        with contextlib.suppress(stomp.exception.StompException, OSError, AttributeError):
            self.connection.ack(frames[-1].headers["ack"], receipt=str(len(frames)))
        with inbox.arrived:
            if not inbox.arrived.wait_for(lambda: inbox.acknowledged == len(frames) or inbox.gone, self.seconds):
                raise BrokerError(f"no receipt for an acknowledgement within {self.seconds} s")

    def close(self) -> None:
        close(self.connection)
