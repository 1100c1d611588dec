"""A standby site attaches, falls behind and resynchronizes, and always holds a consistent state of the primary."""

import contextlib
import random
import time

import pytest

from support.brokers.nodes import until
from support.sites.checks import Rotation
from support.volume import Volume

MIB = 1 << 20
BACKLOG = "/queue/backlog"
BODY_BYTES = 16 << 10
# More than the primary keeps in memory or in transit for the standby site.
LARGE_MIB = 40
SHORT_LOG = 'log_retention_bytes = "2MiB"\n'
SIZES = [pytest.param((1, 1), id="nodes"), pytest.param((3, 3), id="clusters", marks=pytest.mark.long)]


def fill(site, mebibytes):
    return site.fill(BACKLOG, mebibytes * MIB // BODY_BYTES, BODY_BYTES)


def log_bytes(site):
    total = 0
    for segment in site.master().directory.glob("generation-*/log/*"):
        with contextlib.suppress(FileNotFoundError):
            total += segment.stat().st_size
    return total


def outrun(pair):
    """Sends a large backlog, and waits until the primary has deleted most of the log that contained it."""
    sent = fill(pair.primary, LARGE_MIB)

    def is_trimmed():
        # Each write deletes at most one segment.
        pair.primary.send("/queue/ticks", [b"tick"] * 10)
        return 0 < log_bytes(pair.primary) < LARGE_MIB * MIB // 2

    until("the primary trims its log", is_trimmed)
    return sent


def copy_a_part(pair):
    """Lets 6 MiB of a snapshot through, and then freezes the link."""
    before = pair.west.status()["snapshot_bytes"] or 0
    pair.wan.restore()
    pair.wan.freeze_after(6 * MIB, "west")
    until("the link has carried its quota", lambda: pair.wan.is_frozen("west"))
    until("the standby site stores a part", lambda: (pair.west.status()["snapshot_bytes"] or 0) > before)


def lose_the_primary(pair):
    pair.wan.cut()
    pair.primary.kill()
    pair.promote()


@pytest.mark.long
@pytest.mark.parametrize("nodes", SIZES)
def test_a_standby_site_attaches_to_a_busy_primary_with_a_backlog(new_pair, nodes):
    pair = new_pair(SHORT_LOG, nodes, round_trip=0.08)
    rotation = Rotation(pair.east.paired(False).start())
    backlog = fill(pair.east, 20)
    pair.east.paired(True)
    for node in pair.east.nodes:
        node.stop()
        pair.east.start()
    with rotation.running(pair.east):
        rotation.advance()
        pair.west.start().wait(is_promotable=True)
        copied = rotation.advance()
        pair.sync()
        assert not pair.west.is_serving()
        pair.wan.cut()
        rotation.advance()
    lose_the_primary(pair)
    assert copied <= rotation.verify(pair.west) < rotation.committed
    assert pair.west.drain(BACKLOG) == backlog


@pytest.mark.long
@pytest.mark.parametrize("nodes", SIZES)
@pytest.mark.parametrize("is_first", [True, False], ids=["first", "later"])
def test_a_snapshot_continues_through_failovers_at_both_sites(new_pair, nodes, is_first):
    pair = new_pair(SHORT_LOG, nodes, round_trip=0.08)
    # A single node restarts below while the link is cut.
    pair.east.configure_site(wait_for_peer=False)
    if not is_first:
        pair.start()
    pair.wan.cut()
    rotation = Rotation(pair.east.start())
    backlog = outrun(pair)
    pair.west.start()
    for site in pair.sites:
        with rotation.running(pair.east):
            copy_a_part(pair)
            rotation.advance()
        pair.wan.cut()
        site.fail_over()
    if is_first:
        refused = pair.west.command("site", "promote", "--force")
        assert refused.returncode == 1 and "no complete copy" in refused.stderr
        assert not pair.west.is_serving()
    before = pair.wan.delivered("west")
    pair.wan.restore()
    pair.sync()
    assert pair.wan.delivered("west") - before < LARGE_MIB * MIB, "the snapshot started over"
    lose_the_primary(pair)
    assert rotation.verify(pair.west) == rotation.committed
    assert pair.west.drain(BACKLOG) == backlog


@pytest.mark.long
@pytest.mark.parametrize("nodes", SIZES)
def test_a_standby_site_stays_promotable_during_a_new_snapshot(new_pair, nodes):
    pair = new_pair(SHORT_LOG, nodes, round_trip=0.08).start()
    rotation = Rotation(pair.east)
    with rotation.running(pair.east):
        rotation.advance()
    copied = rotation.committed
    pair.sync()
    pair.wan.cut()
    with rotation.running(pair.east):
        rotation.advance()
        outrun(pair)
        copy_a_part(pair)
    assert pair.west.status()["is_promotable"]
    lose_the_primary(pair)
    assert rotation.verify(pair.west) == copied
    assert pair.west.depth(BACKLOG) == 0


@contextlib.contextmanager
def absent(pair):
    pair.start().west.kill()
    yield
    pair.west.start()


@contextlib.contextmanager
def silent(pair):
    pair.start().wan.freeze()
    yield
    pair.wan.restore()


@contextlib.contextmanager
def slow(pair):
    pair.start().wan.bytes_per_second = 100_000
    yield
    pair.wan.bytes_per_second = None


@contextlib.contextmanager
def full(pair):
    volume = pair.enter_context(contextlib.closing(Volume(pair.folder / "volume", 1024)))
    pair.west.configure(directory=volume.path / "data")
    pair.start()
    with volume.full():
        yield


@pytest.mark.long
@pytest.mark.parametrize("impaired", [absent, silent, slow, full])
def test_an_impaired_standby_site_neither_blocks_the_primary_nor_retains_its_log(new_pair, impaired):
    pair = new_pair(SHORT_LOG)
    with impaired(pair):
        backlog = outrun(pair)
        assert pair.east.command("site", "status", "--wait", "1s").returncode == 1
    pair.sync()
    pair.switchover()
    assert pair.west.drain(BACKLOG) == backlog


@pytest.mark.long
@pytest.mark.parametrize("seed", range(6))
def test_a_crash_of_both_sites_during_resynchronization_leaves_the_old_state_or_a_new_one(new_pair, seed):
    pair = new_pair(SHORT_LOG, round_trip=0.08).start()
    rotation = Rotation(pair.east)
    pair.sync()
    pair.wan.cut()
    with rotation.running(pair.east):
        backlog = outrun(pair)
        newer = rotation.advance()
        goal = pair.wan.delivered("west") + LARGE_MIB * MIB
        pair.wan.restore()
        until("the snapshot is nearly complete", lambda: pair.wan.delivered("west") >= goal)
        time.sleep(random.Random(seed).uniform(0, seed / 5))
        pair.west.kill()
    pair.east.kill()
    pair.west.start()
    pair.promote()
    transactions = rotation.verify(pair.west)
    assert transactions == 0 or transactions >= newer
    assert pair.west.drain(BACKLOG) == (backlog if transactions else [])
