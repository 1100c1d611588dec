"""Two replicated groups under load, while masters are killed on both sides and the link breaks."""

import random
from contextlib import closing

import pytest

from support.brokers.nodes import until
from support.networks.ledger import Receiver, Sender, duplicates, missing
from support.networks.network import settle
from support.networks.traffic import Durable, quiet, remaining
from support.seeds import SEED

PROGRESS = 30
ROUNDS = 15
# The groups whose master is killed, and whether confirmations are lost first. The link is cut if none is killed.
FAULTS = [(victims, is_frozen) for victims in ("", "east", "west", "east west") for is_frozen in (False, True)]


def await_doubt(east, west):
    """Waits until east lacks confirmations of messages that west has. A slow test may see only the bridge's timeout."""
    depth = west.depth("static")

    def is_in_doubt():
        peer = east.peer(west)
        has_timed_out = not (peer and peer["bridges"])
        return has_timed_out or (peer["unconfirmed"] and west.depth("static") > depth + 5)

    until("messages are in doubt", is_in_doubt)


def inject(east, west, link, victims, is_frozen):
    if is_frozen:
        east.bridged(west)
        link.freeze(outbound=False)
        await_doubt(east, west)
    groups = [group for group in (east, west) if group.name in victims]
    dead = {group: group.cluster.in_sync()["master"] for group in groups}
    for group, node in dead.items():
        group.cluster.kill(node)
    if is_frozen or not dead:
        link.cut()
    for group, node in dead.items():
        group.cluster.master(besides=node)
    link.restore()
    return dead


@pytest.mark.long
def test_nothing_is_lost_duplicated_or_reordered(network):
    """Four streams cross one duplex bridge.

    Nobody consumes `static` and the durable subscription until the faults have ended, so any repeated message in
    them is the bridge's. `demand` has one remote consumer, and `shared` one in each group.
    """
    east = network.group("east")
    west = network.group("west")
    link = network.link(west)
    east.dial(link, duplex=True, statically_included_destinations=["queue://static"])
    network.start()
    durable = Durable(east, "/topic/durable")
    settle(west, east)
    consumers = ((east, "/queue/demand"), (east, "/queue/shared"), (west, "/queue/shared"))
    demand, *shared = (network.enter_context(closing(Receiver(*consumer))) for consumer in consumers)
    sources = {"/queue/static": east, "/topic/durable": west, "/queue/demand": west, "/queue/shared": east}
    senders = {destination: Sender(group, destination) for destination, group in sources.items()}
    for sender in senders.values():
        network.callback(sender.worker.stopping.set)

    faults = FAULTS * ROUNDS
    random.Random(SEED).shuffle(faults)
    print(f"SEED={SEED}")
    for receiver in (demand, *shared):
        receiver.progress(PROGRESS)
    for fault in faults:
        dead = inject(east, west, link, *fault)
        for receiver in (demand, *shared):
            receiver.progress(PROGRESS)
        for group, node in dead.items():
            group.cluster.restart(node)

    sent = {destination: sender.finish() for destination, sender in senders.items()}
    quiet(east, west)
    until("the queues drain", lambda: not any(one.depth(name) for one in (east, west) for name in ("demand", "shared")))
    stored = west.depth("static")
    assert west.consumer("/queue/static").bodies(stored) == sent["/queue/static"]
    assert remaining(durable.attach(), east, durable.topic) == sent["/topic/durable"]
    assert list(dict.fromkeys(demand.deliveries)) == sent["/queue/demand"]
    assert duplicates(demand) == []
    assert missing(sent["/queue/shared"], *shared) == []
    assert duplicates(*shared) == []
    assert "a repeated send" in west.log(), "no fault left a message in doubt"
    print(f"{len(faults)} faults, {sum(map(len, sent.values()))} messages")
