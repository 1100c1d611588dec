"""Checks that run beside a test: only one site serves, and a promoted site has a consistent state."""

import time
from collections.abc import Iterator
from contextlib import closing, contextmanager

from support.brokers.nodes import until
from support.brokers.servers import accepts
from support.networks.ledger import Worker
from support.sites.pair import Pair
from support.sites.site import Site

PROBE_SECONDS = 0.02
RING, JOURNAL = "/queue/ring", "/queue/journal"
RING_SIZE = 100


@contextmanager
def at_most_one_site_serves(pair: Pair) -> Iterator[None]:
    east, west = (site.stomp_addresses() for site in pair.sites)

    def probe() -> None:
        # East is probed twice, because a switchover may happen between two probes.
        assert not all(any(map(accepts, site)) for site in (east, west, east)), "both sites accept clients"
        time.sleep(PROBE_SECONDS)

    worker = Worker(probe)
    try:
        yield
    finally:
        worker.stop()


class Rotation:
    """Transaction N consumes N from one queue, appends N + RING_SIZE to it, and sends N to a second queue.

    The two queues together show how many transactions a store contains, and whether it contains part of another.
    """

    def __init__(self, site: Site) -> None:
        site.fill(RING, RING_SIZE)
        self.committed = 0

    @contextmanager
    def running(self, site: Site) -> Iterator[None]:
        with closing(site.consumer(RING, ack="client-individual")) as client:

            def rotate() -> None:
                (frame,) = client.take(1)
                assert int(frame.body) == self.committed
                connection = client.connection
                transaction = connection.begin()
                connection.ack(frame.headers["ack"], transaction=transaction)
                for queue, number in ((RING, self.committed + RING_SIZE), (JOURNAL, self.committed)):
                    connection.send(queue, b"%06d" % number, persistent="true", transaction=transaction)
                client.with_receipt(connection.commit, transaction)
                self.committed += 1

            worker = Worker(rotate)
            try:
                yield
            finally:
                worker.stop()

    def advance(self, count: int = 10) -> int:
        """Waits for more transactions, and returns the number committed so far."""
        goal = self.committed + count
        until(f"{count} more transactions", lambda: self.committed >= goal)
        return self.committed

    @staticmethod
    def verify(site: Site) -> int:
        """Drains both queues, and returns the number of transactions that they contained."""
        journal, ring = ([int(body) for body in site.drain(queue)] for queue in (JOURNAL, RING))
        assert journal == list(range(len(journal))), f"the journal has a gap or a duplicate: {journal}"
        assert ring == list(range(len(journal), len(journal) + RING_SIZE)), f"after {len(journal)} transactions: {ring}"
        return len(journal)
