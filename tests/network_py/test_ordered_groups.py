"""Ordered groups whose producers and workers are on opposite sides of a bridge."""

from functools import partial

from support.ordered.ledger import POLICY
from support.ordered.workers import ThreadWorker, consume_stomp, share_work


def test_groups_keep_their_order_over_a_bridge(network):
    east, west = network.brokers(["east", "west"], POLICY)
    east.dial(west)
    network.start()
    consume = partial(consume_stomp, [west.stomp_address()], "orders", "client-individual")
    share_work(east.stomp_address(), "/queue/orders", partial(ThreadWorker, consume=consume))
