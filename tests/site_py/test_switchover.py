"""A switchover that is interrupted can be finished or undone, and never lets both sites serve."""

import random
import time

import pytest

from support.brokers.nodes import WAIT_SECONDS, until
from support.networks.ledger import Sender
from support.sites.checks import at_most_one_site_serves

QUEUE = "/queue/orders"
CRASHES = [
    pytest.param(("east", "west"), id="both crash"),
    pytest.param((), id="link only", marks=pytest.mark.long),
    pytest.param(("east",), id="east crashes", marks=pytest.mark.long),
    pytest.param(("west",), id="west crashes", marks=pytest.mark.long),
]


@pytest.fixture
def pair(pair):
    with at_most_one_site_serves(pair):
        yield pair


def interrupt(pair, unreachable, crashes):
    """Starts a switchover while one site receives nothing. Then the command, the link and the named sites fail."""
    pair.sync()
    pair.wan.freeze(unreachable)
    with pair.east.spawn("site", "switchover") as command:
        try:
            pair.east.wait(role="demoted")
            if unreachable == "east":
                pair.west.serving()
        finally:
            command.kill()
    pair.wan.cut()
    for name in crashes:
        getattr(pair, name).fail_over()
    pair.east.wait(role="demoted", is_connected=False)
    assert not pair.east.is_serving()


def assert_both_sites_have(pair, sent):
    """Adds messages at the primary, and finds all at the other site after one more switchover."""
    more = pair.primary.fill(QUEUE, 10, first=len(sent))
    pair.sync()
    pair.switchover()
    assert pair.primary.drain(QUEUE) == sent + more


@pytest.mark.parametrize("crashes", CRASHES)
def test_a_switchover_interrupted_after_the_demotion_is_finished(pair, crashes):
    sent = pair.east.fill(QUEUE, 50)
    interrupt(pair, "west", crashes)
    assert not pair.west.is_serving()
    pair.wan.restore()
    pair.switchover()
    assert_both_sites_have(pair, sent)


@pytest.mark.parametrize("crashes", CRASHES)
@pytest.mark.parametrize("at", ["east", pytest.param("west", marks=pytest.mark.long)])
def test_a_switchover_interrupted_after_the_demotion_is_undone(pair, crashes, at):
    sent = pair.east.fill(QUEUE, 50)
    generation = pair.east.status()["generation"]
    interrupt(pair, "west", crashes)
    undo = getattr(pair, at).command("site", "switchover", "--undo")
    # Without a link, the request is only stored: east cannot know that west has not been promoted.
    assert undo.returncode == 1, undo.stderr
    assert not pair.east.is_serving()
    for name in crashes:
        getattr(pair, name).fail_over()
    pair.wan.restore()
    pair.east.wait(role="primary", generation=generation, is_serving=True)
    assert_both_sites_have(pair, sent)


@pytest.mark.parametrize("crashes", CRASHES)
def test_a_switchover_interrupted_after_the_promotion_can_only_be_finished(pair, crashes):
    sent = pair.east.fill(QUEUE, 50)
    interrupt(pair, "east", crashes)
    if "west" in crashes:
        # The whole site has restarted, so it cannot know whether east was promoted meanwhile.
        pair.west.wait(state="waiting_for_peer")
        pair.west.resume()
    sent += pair.west.fill(QUEUE, 50, first=50)
    assert pair.east.command("site", "switchover", "--undo").returncode == 1
    pair.wan.restore()
    pair.east.wait(role="standby")
    pair.swap()
    assert_both_sites_have(pair, sent)


@pytest.mark.long
@pytest.mark.parametrize("survivor", ["east", "west"])
def test_either_site_can_be_promoted_when_the_other_is_lost_during_a_switchover(pair, survivor):
    sent = pair.east.fill(QUEUE, 50)
    interrupt(pair, "west", ())
    if survivor == "east":
        pair.swap()
    pair.primary.kill()
    pair.promote()
    assert pair.primary.drain(QUEUE) == sent


def test_the_former_primary_follows_without_a_snapshot(pair):
    sent = pair.east.fill(QUEUE, 200, 10_000)
    pair.sync()
    pair.switchover(at=pair.west)
    assert_both_sites_have(pair, sent)
    assert pair.wan.delivered("east") < sum(map(len, sent)) / 2


@pytest.mark.long
@pytest.mark.parametrize("nodes", [(1, 1), (3, 3)], ids=["nodes", "clusters"])
def test_faults_at_random_moments_of_switchovers_lose_and_duplicate_nothing(new_pair, nodes):
    pair = new_pair(nodes=nodes, round_trip=0.08).start()
    rng = random.Random(1)
    sender = Sender(pair, QUEUE)
    pair.callback(sender.worker.stopping.set)
    with at_most_one_site_serves(pair):
        for _ in range(15):
            fault = rng.choice([pair.east.master().kill, pair.west.master().kill, pair.wan.cut])
            with rng.choice(pair.sites).spawn("site", "switchover", "--to", pair.standby.name) as command:
                time.sleep(rng.uniform(0, 0.4))
                fault()
                command.kill()
                command.wait(WAIT_SECONDS)
            pair.wan.restore()
            for site in pair.sites:
                site.start()
            pair.standby.wait(state="streaming")
            pair.switchover()
            goal = len(sender.producer.acknowledged) + 20
            until("the sender resumes", lambda goal=goal: len(sender.producer.acknowledged) >= goal)
            pair.sync()
    sent = sender.finish()
    assert pair.primary.drain(QUEUE) == sent
