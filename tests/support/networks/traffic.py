"""Messages for the tests, and ways to prove that no further message is on its way."""

from support.brokers.nodes import until
from support.clients.stomp import Client
from support.networks.network import Member, ReplicaMQ

END = b"end"
COUNTERS = ("forwarded", "received", "demand_sent", "demand_received")


def numbered(count: int, start: int = 0) -> list[bytes]:
    return [b"%06d" % number for number in range(start, start + count)]


def quiet(*members: ReplicaMQ) -> None:
    """Waits until no transfer is unconfirmed, and no counter of any bridge changes between two polls."""
    previous: list[list[int]] | None = None

    def is_quiet() -> bool:
        nonlocal previous
        peers = [peer for member in members for peer in member.api("network")["peers"]]
        before, previous = previous, [[peer[counter] for counter in COUNTERS] for peer in peers]
        return before == previous and not any(peer["unconfirmed"] for peer in peers)

    until("the network is idle", is_quiet)


def remaining(consumer: Client, member: Member, destination: str, **headers: str) -> list[bytes]:
    """The bodies that the consumer receives before a marker, which this sends at the consumer's own broker."""
    member.send(destination, [END], **headers)
    return list(iter(lambda: consumer.take_next().body, END))


def shares(total: int, *consumers: Client) -> list[list[bytes]]:
    """The bodies that each consumer has received, once there are `total` in all."""
    until(f"{total} messages arrive", lambda: sum(len(one.inbox.frames) for one in consumers) >= total)
    return [[frame.body for frame in one.inbox.frames] for one in consumers]


def leave(consumer: Client) -> None:
    """Unlike closing the socket, this returns only after the broker has removed the consumer."""
    consumer.with_receipt(consumer.connection.unsubscribe, "1")
    consumer.close()


def take_and_leave(member: Member, queue: str, count: int) -> list[bytes]:
    """Acknowledges exactly `count` messages."""
    consumer = member.consumer(queue, ack="client-individual")
    frames = consumer.take(count)
    for frame in frames:
        consumer.ack(frame)
    leave(consumer)
    return [frame.body for frame in frames]


class Durable:
    """A durable subscription, which is created offline."""

    def __init__(self, member: Member, topic: str, name: str = "audit", **headers: str) -> None:
        self.member, self.topic, self.client_id = member, topic, f"{name}-of-{topic}"
        self.name = {"activemq.subscriptionName": name}
        self.headers = headers
        self.detach(self.attach())

    def attach(self, ack: str = "auto") -> Client:
        client = self.member.client(self.client_id)
        client.subscribe(self.topic, ack=ack, **self.name, **self.headers)
        return client

    def detach(self, client: Client) -> None:
        """The receipt of DISCONNECT says that the client id is free again."""
        client.with_receipt(client.connection.disconnect)
        client.close()

    def delete(self) -> None:
        client = self.member.client(self.client_id)
        client.with_receipt(client.connection.unsubscribe, "1", headers=self.name)
        self.detach(client)
