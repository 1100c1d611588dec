"""Disaster recovery: a forced promotion, the return of the former primary, and a primary that has lost data."""

import re
import shutil
import time

import pytest

from support.brokers.nodes import until
from support.sites.checks import at_most_one_site_serves

QUEUE = "/queue/orders"
SIZES = [
    pytest.param((1, 1), id="nodes"),
    pytest.param((3, 3), id="clusters", marks=pytest.mark.long),
    pytest.param((3, 1), id="mixed", marks=pytest.mark.long),
]


def now_ms():
    return time.time_ns() // 1_000_000


@pytest.mark.parametrize("nodes", SIZES)
def test_a_partitioned_primary_is_superseded_exported_and_made_primary_again(new_pair, nodes, tmp_path):
    pair = new_pair(nodes=nodes, round_trip=0.08).start()
    east, west = pair.sites
    copied = east.fill(QUEUE, 100)
    pair.sync()
    pair.wan.cut()
    stranded = east.fill(QUEUE, 20, first=100)
    pair.promote()
    newer = west.fill(QUEUE, 30, first=200)
    # A forced promotion cannot fence a site that it cannot reach.
    stranded += east.fill(QUEUE, 20, first=120)
    client = east.client()

    pair.wan.restore()
    east.wait(role="superseded")
    until("east closes its clients and ports", lambda: client.inbox.gone and not east.is_serving())
    with at_most_one_site_serves(pair):
        pair.wan.cut()
        east.fail_over()
        east.wait(role="superseded")
        pair.wan.restore()
        east.wait(is_connected=True)
        refused = east.command("site", "rejoin")
        assert refused.returncode == 1 and "export" in refused.stderr

        east.run("site", "export", "--output", tmp_path / "stranded")
        west.run("import", tmp_path / "stranded")
        east.run("site", "rejoin")
        pair.sync()
        pair.switchover()
    assert east.drain(QUEUE) == copied + newer + stranded


@pytest.mark.long
def test_the_age_of_the_state_is_reported_before_a_promotion_even_after_a_restart(pair):
    before = now_ms()
    sent = pair.east.fill(QUEUE, 10)
    pair.sync()
    pair.east.kill()
    lost = now_ms()
    pair.west.fail_over()
    assert before <= pair.west.wait(is_promotable=True)["state_time_ms"] <= lost
    preview = pair.west.command("site", "promote")
    assert preview.returncode == 1
    assert re.search(r"\d.* (old|ago)", preview.stdout + preview.stderr)
    assert pair.west.status()["role"] == "standby" and not pair.west.is_serving()
    pair.promote()
    assert pair.west.drain(QUEUE) == sent


@pytest.mark.parametrize("nodes", SIZES[:2])
def test_a_returning_primary_never_serves_beside_a_promoted_site(new_pair, nodes):
    pair = new_pair(nodes=nodes)
    copied = pair.start().east.fill(QUEUE, 10)
    pair.sync()
    pair.wan.cut()
    pair.east.fill(QUEUE, 10, first=10)
    pair.east.kill()
    with at_most_one_site_serves(pair):
        pair.promote()
        pair.east.start().wait(state="waiting_for_peer")
        until("east refuses with the remedy", lambda: "site resume" in pair.east.command("queue", "list").stderr)
        until("east reports a lasting wait", lambda: "client ports stay closed" in pair.east.log())
        pair.wan.restore()
        pair.east.wait(role="superseded")
        pair.east.run("site", "rejoin", "--discard")
        pair.sync()
        pair.switchover()
    assert pair.east.drain(QUEUE) == copied


# Each of these prepares a loss of data, and returns a function that inflicts it on the stopped site.


def emptied(site):
    return site.erase


def restored(site):
    site.run("backup", site.folder / "backup")

    def restore():
        site.erase()
        site.run("restore", site.folder / "backup")

    return restore


def rolled_back(site):
    """Like a volume snapshot of a running broker, this keeps the site's identity and its current mastership."""
    node = site.master()
    with node.suspended():
        shutil.copytree(node.directory, site.folder / "image")

    def roll_back():
        site.erase()
        (site.folder / "image").rename(node.directory)

    return roll_back


def left_with_a_stale_replica(site):
    stale = site.replica()
    stale.stop()

    def accept_loss():
        for node in site.nodes:
            if node is not stale:
                shutil.rmtree(node.directory)
            node.start()
        # There is nothing to accept until the ZooKeeper sessions of the killed nodes have expired.
        until("the loss is accepted", lambda: "Accepted" in stale.command("cluster", "accept-loss", "--online").stdout)

    return accept_loss


def lose_data(pair, damage):
    """Returns the messages of the standby site, and those that the primary takes after it has lost some."""
    sent = pair.start().east.fill(QUEUE, 10)
    inflict = damage(pair.east)
    sent += pair.east.fill(QUEUE, 10, first=10)
    pair.sync()
    position = pair.west.status()["position"]
    pair.wan.cut()
    pair.east.kill()
    inflict()
    # The primary's log grows past the standby site's position, so that positions alone do not reveal the loss.
    newer = [b"new %d" % number for number in range(position + 1)]
    pair.east.start().resume().send(QUEUE, newer)
    pair.wan.restore()
    assert pair.west.wait(state="blocked")["problem"]
    return sent, newer


@pytest.mark.parametrize(
    ("damage", "size"),
    [
        (emptied, 1),
        (rolled_back, 1),
        pytest.param(restored, 1, marks=pytest.mark.long),
        pytest.param(emptied, 3, marks=pytest.mark.long),
        pytest.param(left_with_a_stale_replica, 3, marks=pytest.mark.long),
    ],
)
def test_a_standby_site_keeps_its_data_when_the_primary_returns_empty_or_older(new_pair, damage, size, tmp_path):
    pair = new_pair(nodes=(size, 1))
    sent, newer = lose_data(pair, damage)
    assert pair.east.command("site", "switchover", "--timeout", "1s").returncode == 1
    pair.promote()
    assert pair.west.drain(QUEUE) == sent
    pair.east.wait(role="superseded")
    pair.east.run("site", "export", "--output", tmp_path / "stranded")
    pair.west.run("import", tmp_path / "stranded")
    assert pair.west.drain(QUEUE)[-len(newer) :] == newer


@pytest.mark.long
@pytest.mark.parametrize("damage", [restored, rolled_back])
def test_an_operator_can_make_a_standby_site_follow_an_older_primary(new_pair, damage):
    pair = new_pair()
    sent, newer = lose_data(pair, damage)
    assert pair.west.command("site", "rejoin").returncode == 1
    pair.west.run("site", "rejoin", "--discard")
    pair.sync()
    pair.switchover()
    assert pair.west.drain(QUEUE) == sent[:10] + newer


@pytest.mark.long
@pytest.mark.parametrize("role", ["standby", "primary"])
def test_a_destroyed_site_is_rebuilt_from_the_promoted_one(pair, role):
    sent = pair.east.fill(QUEUE, 100)
    pair.sync()
    pair.east.erase()
    pair.promote()
    pair.east.configure_site(role=role).start()
    pair.east.wait(role="standby", state="streaming")
    pair.sync()
    pair.switchover()
    assert pair.east.drain(QUEUE) == sent
