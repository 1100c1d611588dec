"""Ordered groups on a shared directory or a SQL database."""

from support.ordered.ledger import POLICY
from support.ordered.workers import retry_across


def test_a_failover_keeps_the_order(groups, store):
    group = groups.create(store).append(POLICY).start()
    retry_across(group.stomp_address, "orders", group.fail_over)
