"""Bridges between a pair of sites and a third broker, through a switchover and a forced promotion."""

from support.brokers.nodes import until
from support.networks.network import static
from support.networks.traffic import Durable, remaining

ORDERS = "/queue/orders"
ALWAYS = {"statically_included_destinations": ["queue://orders"]}


def peers(member):
    return member.api("network")["peers"]


def await_unconfirmed(member, count):
    until(f"{count} transfers are unconfirmed", lambda: sum(one["unconfirmed"] for one in peers(member)) == count)


def await_depth(member, count):
    until(f"{member.name} has {count} orders", lambda: member.depth(ORDERS) >= count)


def orders(member):
    return remaining(member.consumer(ORDERS), member, ORDERS)


def dial_out(pair, network):
    """Returns the third broker, and the proxy through which the site east dials it."""
    third = network.broker("third").start()
    link = network.link(third)
    pair.east.dial(link, **ALWAYS)
    pair.west.dial(third, **ALWAYS)
    pair.start()
    pair.east.bridged(third)
    return third, link


def test_a_transfer_that_is_repeated_after_a_switchover_arrives_once(new_pair, network):
    pair = new_pair()
    third, link = dial_out(pair, network)
    link.freeze(outbound=False)
    pair.east.send(ORDERS, [b"unconfirmed"])
    await_depth(third, 1)
    await_unconfirmed(pair.east, 1)
    link.cut()
    pair.switchover()
    await_unconfirmed(pair.west, 0)
    assert orders(third) == [b"unconfirmed"]
    assert len(peers(third)) == 1


def test_a_switchover_keeps_the_accepted_transfer_numbers(pair, network):
    link = network.link(pair.east)
    uri = static(*link.addresses, *pair.west.addresses, scheme="masterslave")
    third = network.broker("third").dial(uri, **ALWAYS).start()
    third.send(ORDERS, [b"confirmed"])
    await_depth(pair.east, 1)
    await_unconfirmed(third, 0)
    link.freeze(outbound=False)
    third.send(ORDERS, [b"unconfirmed"])
    await_depth(pair.east, 2)
    link.cut()
    pair.switchover()
    await_unconfirmed(third, 0)
    assert orders(pair.west) == [b"confirmed", b"unconfirmed"]


def test_after_a_forced_promotion_a_third_broker_takes_the_transfers_of_both_sites(new_pair, network):
    pair = new_pair()
    third, _ = dial_out(pair, network)
    pair.east.send(ORDERS, [b"before"])
    await_depth(third, 1)
    await_unconfirmed(pair.east, 0)
    # A confirmed send commits the deletion of the transfer too.
    pair.east.send("/queue/local", [b""])
    pair.sync()
    pair.wan.cut()
    pair.promote()
    pair.west.send(ORDERS, [b"west"])
    await_depth(third, 2)
    # Under one broker id, this transfer's lower number would mark it as a repetition.
    pair.east.send(ORDERS, [b"east"])
    await_depth(third, 3)
    assert orders(third) == [b"before", b"west", b"east"]
    assert len({one["id"] for one in peers(third)}) == 2


def test_unreplicated_messages_for_a_third_broker_are_exported(new_pair, network, tmp_path):
    pair, file = new_pair(), tmp_path / "unreplicated.rmq"
    third, link = dial_out(pair, network)
    durable = Durable(third, "/topic/prices")
    pair.east.counts(third, durables=1)
    pair.sync()
    pair.wan.cut()
    link.freeze()
    pair.east.send(ORDERS, [b"assigned"])
    pair.east.send("/topic/prices", [b"assigned"])
    await_unconfirmed(pair.east, 2)
    link.cut()
    pair.east.bridged(third, 0)
    pair.east.send(ORDERS, [b"queued"])
    pair.east.send("/topic/prices", [b"collected"])
    pair.promote()
    pair.wan.restore()
    pair.east.wait(role="superseded")
    pair.east.run("site", "export", "--output", file)
    pair.west.run("import", file)
    await_depth(third, 2)
    assert orders(third) == [b"assigned", b"queued"]
    assert durable.attach().bodies(2) == [b"assigned", b"collected"]
