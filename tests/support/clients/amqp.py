"""A synchronous wrapper of Qpid Proton that leaves credit and settlement to the test."""

from collections.abc import Callable
from typing import Any, Self

from proton import Delivery, Endpoint, Link, Message, symbol
from proton.reactor import Container, LinkOption, Transaction
from proton.utils import BlockingConnection

from support.brokers.nodes import WAIT_SECONDS


class LinkError(Exception):
    """The broker detached a link. The text begins with the error condition."""


class Configure(LinkOption):  # type: ignore[misc]
    """Changes a link before it is attached."""

    def __init__(self, change: Callable[[Link], object]) -> None:
        self.change = change

    def apply(self, link: Link) -> None:
        self.change(link)


def capabilities(*names: str) -> Configure:
    """Sets the capabilities of the terminus at the broker's end."""

    def change(link: Link) -> None:
        data = (link.source if link.is_receiver else link.target).capabilities
        data.put_array(False, data.SYMBOL)
        data.enter()
        for name in names:
            data.put_symbol(symbol(name))
        data.exit()

    return Configure(change)


class Quiet:
    """Keeps Proton's default handlers away from a link."""

    def on_unhandled(self, *_: object) -> None:
        pass


def owned(value: Any) -> Any:
    """Proton returns binary values as views of memory that it frees with their message."""
    if isinstance(value, list):
        return [owned(item) for item in value]
    return bytes(value) if isinstance(value, memoryview) else value


class Received:
    def __init__(self, delivery: Delivery, encoded: bytes) -> None:
        self.delivery = delivery
        self.encoded = encoded
        self.message = Message()
        self.message.decode(encoded)
        self.body = owned(self.message.body)

    def settle(self, state: object = Delivery.ACCEPTED, failed: bool = False, undeliverable: bool = False) -> None:
        if state == Delivery.MODIFIED:
            self.delivery.local.failed = failed
            self.delivery.local.undeliverable = undeliverable
        self.delivery.update(state)
        self.delivery.settle()


class Inbox(Quiet):
    """The complete deliveries of a receiving link."""

    link: Link

    def __init__(self, client: "Amqp") -> None:
        self.client = client
        self.received: list[Received] = []
        self.partial = bytearray()

    def on_delivery(self, event: Any) -> None:
        link = event.link
        while (delivery := link.current) and delivery.readable:
            self.partial += link.recv(delivery.pending) or b""
            if delivery.partial:
                break
            link.advance()
            self.received.append(Received(delivery, bytes(self.partial)))
            self.partial = bytearray()
        event.container.yield_()

    def take(self, count: int = 1) -> list[Received]:
        missing = count - len(self.received) - self.link.credit
        if missing > 0:
            self.link.flow(missing)
        self.client.wait(lambda: len(self.received) >= count, self.link)
        taken, self.received = self.received[:count], self.received[count:]
        return taken

    def drain(self, credit: int = 10_000) -> list[Received]:
        """Everything that the broker has for the link now."""
        self.link.drain(credit)
        self.client.wait(lambda: not self.link.draining() and not self.link.queued, self.link)
        self.link.drain_mode = False
        taken, self.received = self.received, []
        return taken

    def consume(self) -> list[Any]:
        """Drains and accepts, and returns the bodies."""
        taken = self.drain()
        for one in taken:
            one.settle()
        return [one.body for one in taken]


class Amqp:
    """One connection. `options` are those of Proton's `Container.connect`."""

    def __init__(self, url: str, container_id: str | None = None, **options: Any) -> None:
        container = Container()
        if container_id:
            container.container_id = container_id
        self.blocking = BlockingConnection(url, timeout=WAIT_SECONDS, container=container, **options)
        self.container, self.connection = container, self.blocking.conn
        # Errors of links are raised by `wait`, for the link that is waited for.
        self.blocking.on_link_remote_close = lambda _: container.yield_()
        self.coordinator: Link | None = None
        self.links = 0

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.blocking.close()

    def wait(self, condition: Callable[[], object], link: Link | None = None) -> None:
        def has_failed() -> bool:
            return link is not None and link.remote_condition is not None

        self.blocking.wait(lambda: condition() or has_failed())
        if link is not None and has_failed():
            raise LinkError(f"{link.remote_condition.name}: {link.remote_condition.description}")

    def attached(self, link: Link) -> Link:
        terminus = link.remote_source if link.is_receiver else link.remote_target
        self.wait(lambda: link.state & Endpoint.REMOTE_ACTIVE and terminus.type != terminus.UNSPECIFIED, link)
        return link

    def link_name(self, name: str | None) -> str:
        self.links += 1
        return name or f"link-{self.links}"

    def sender(self, address: str | None, *options: LinkOption, context: Any = None) -> Link:
        name = self.link_name(None)
        link = self.container.create_sender(
            context or self.connection, address, name=name, handler=Quiet(), options=list(options)
        )
        return self.attached(link)

    def receiver(
        self, address: str | None, *options: LinkOption, name: str | None = None, context: Any = None, **more: Any
    ) -> Inbox:
        inbox = Inbox(self)
        inbox.link = self.container.create_receiver(
            context or self.connection, address, name=self.link_name(name), handler=inbox, options=list(options), **more
        )
        self.attached(inbox.link)
        return inbox

    def outcome(self, delivery: Delivery) -> Delivery:
        self.wait(lambda: delivery.remote_state, delivery.link)
        return delivery

    def send(self, address: str, *bodies: object, **fields: Any) -> None:
        """Sends durable messages on a link of their own, and checks that they are accepted."""
        link = self.sender(address)
        for delivery in [link.send(Message(body=body, durable=True, **fields)) for body in bodies]:
            assert self.outcome(delivery).remote_state == Delivery.ACCEPTED, delivery.remote.condition
            delivery.settle()
        self.close(link)

    def close(self, link: Link) -> None:
        link.close()
        self.wait(lambda: link.state & Endpoint.REMOTE_CLOSED, link)

    def detach(self, link: Link) -> None:
        """Returns once the broker has detached too, which it does before it reads on."""
        link.detach()
        self.sync()

    def sync(self) -> None:
        """Returns when the broker has handled all earlier frames."""
        # Proton writes an attach ahead of pending dispositions and detaches, but a close after them.
        self.close(self.sender(None))

    def begin(self, settle_before_discharge: bool = False) -> Transaction:
        if self.coordinator is None:
            self.coordinator = self.sender(None, Configure(as_coordinator))
        transaction = Transaction(self.coordinator, None, settle_before_discharge)
        transaction.id = owned(self.outcome(transaction._declare).remote.data[0])
        return transaction

    def discharge(self, transaction: Transaction, fail: bool = False) -> Delivery:
        transaction.discharge(fail)
        return self.outcome(transaction._discharge)


def as_coordinator(link: Link) -> None:
    link.target.type = link.target.COORDINATOR
    link.target.capabilities.put_object(symbol("amqp:local-transactions"))
