"""Leaves messages unconfirmed at a broker whose peer is disconnected."""

from support.networks.link import Link
from support.networks.network import Member, ReplicaMQ


def strand(source: ReplicaMQ, target: Member, link: Link, queue: str, count: int) -> None:
    """The bodies are the numbers from 0. `target` receives none of them, and `link` stays cut."""
    target.consumer(queue)
    source.counts(target, consumers=1)
    link.freeze()
    source.send(queue, [str(number).encode() for number in range(count)])
    source.counts(target, unconfirmed=count)
    link.cut()
    source.counts(target, is_connected=False)
