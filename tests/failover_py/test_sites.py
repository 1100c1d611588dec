"""A site that may be stale, empty or less secure does not take over unasked."""

import random
import shutil
import socket
from contextlib import closing

import pytest

from support.brokers.nodes import until
from support.clients.logins import add_user
from support.clients.stomp import Client
from support.failover.faults import restart_with_clock
from support.failover.observe import await_problem, problems
from support.matrix import long_except
from support.volume import Volume

QUEUE = "/queue/orders"


def carry_over(pair, tmp_path):
    pair.east.wait(role="superseded")
    pair.east.run("site", "export", "--output", tmp_path / "rest.rmq")
    pair.west.run("import", tmp_path / "rest.rmq")


def test_a_returning_primary_runs_no_jobs_that_the_other_site_has_run(new_pair, tmp_path):
    pair = new_pair(round_trip=0.1).start()
    with closing(Client(pair.east.stomp_address())) as client:
        client.with_receipt(client.connection.send, QUEUE, "job", persistent="true", AMQ_SCHEDULED_DELAY=4000)
    pair.sync()
    pair.east.kill()
    pair.promote()
    assert until("the job runs", lambda: pair.west.drain(QUEUE)) == [b"job"]
    listeners = pair.east.master().listeners_logged()
    pair.east.start()
    carry_over(pair, tmp_path)
    assert pair.west.drain(QUEUE) == []
    assert pair.east.master().listeners_logged() == listeners


@pytest.mark.long
def test_a_primary_that_does_not_wait_says_so_after_a_restart_but_not_after_a_failover(new_pair):
    pair = new_pair(nodes=(3, 1))
    pair.east.configure_site(wait_for_peer=False)
    pair.start().wan.cut()
    pair.east.fail_over()
    assert "site_unconfirmed" not in problems(pair.east.serving())
    pair.east.kill()
    await_problem(pair.east.start().serving(), "site_unconfirmed")
    pair.wan.restore()
    pair.east.wait(is_unconfirmed=False)


def test_a_wiped_primary_stays_closed_until_an_operator_decides(new_pair):
    pair = new_pair().start()
    pair.east.erase()
    for _ in range(2):
        pair.east.stop()
        pair.east.start().wait(state="waiting_for_peer", is_connected=True)
        assert not pair.east.is_serving()
    pair.east.run("site", "resume")
    pair.east.serving()


@pytest.mark.parametrize("difference", long_except(["users", "connector mqtt", "clock", "client port"], "users"))
def test_a_switchover_refuses_a_site_that_differs(new_pair, stack, tmp_path, difference):
    pair = new_pair()
    if difference == "users":
        add_user(tmp_path / "users", "shop", "secret")
        pair.east.configure(users_file=tmp_path / "users")
    elif difference == "connector mqtt":
        pair.west.configure(mqtt="none")
    pair.start()
    if difference == "clock":
        restart_with_clock(pair.west.master(), "+1h")
        pair.sync()
    elif difference == "client port":
        stack.enter_context(socket.create_server(pair.west.master().openwire))
    for site in pair.sites:
        assert difference in await_problem(site.master(), "sites_differ")
        assert difference in site.command("site", "switchover").stderr
    if difference == "client port":
        assert pair.east.command("site", "switchover", "--force", "--timeout", "3s").returncode == 1
    else:
        pair.east.run("site", "switchover", "--force")
        assert pair.west.is_serving()


@pytest.mark.parametrize("asked", ["east", pytest.param("west", marks=pytest.mark.long)])
def test_a_switchover_succeeds_right_after_the_difference_is_corrected(new_pair, tmp_path, asked):
    pair = new_pair(round_trip=0.4)
    for site in pair.sites:
        add_user(tmp_path / f"{site.name}.users", site.name, "secret")
        site.configure(users_file=tmp_path / f"{site.name}.users")
    pair.start()
    here, there = pair.sites if asked == "east" else reversed(pair.sites)
    await_problem(here.master(), "sites_differ")
    shutil.copy(tmp_path / f"{here.name}.users", tmp_path / f"{there.name}.users")
    there.run("reload")
    pair.switchover(at=here)
    assert pair.west.is_serving()


def test_a_rehearsed_promotion_is_taken_back_without_the_link(new_pair):
    pair = new_pair().start()
    assert "switchover" in pair.east.command("site", "yield").stderr
    pair.wan.cut()
    pair.west.run("site", "promote", "--force")
    pair.west.fill(QUEUE, 3, first=100)
    sent = pair.east.fill(QUEUE, 5)
    pair.west.run("site", "yield")
    assert not pair.west.is_serving()
    pair.wan.restore()
    pair.east.wait(role="primary", is_serving=True, peer_role="superseded")
    pair.west.run("site", "rejoin", "--discard")
    pair.east.wait(state="streaming")
    pair.switchover()
    assert pair.west.drain(QUEUE) == sent


@pytest.mark.parametrize("survivor", ["east", "west"])
def test_either_site_can_continue_after_a_restore(new_pair, tmp_path, survivor):
    pair = new_pair().start()
    old = pair.east.fill(QUEUE, 20)
    pair.east.run("backup", tmp_path / "backup")
    pair.switchover()
    assert pair.west.drain(QUEUE) == old
    pair.west.stop()
    pair.east.erase()
    pair.east.run("restore", tmp_path / "backup")
    new = pair.east.start().fill(QUEUE, 5, first=100)
    pair.west.start().serving()
    if survivor == "west":
        carry_over(pair, tmp_path)
        assert pair.west.drain(QUEUE) == new
    else:
        pair.west.run("site", "yield")
        pair.east.wait(role="superseded", peer_role="superseded")
        pair.east.run("site", "promote", "--force")
        assert pair.east.drain(QUEUE) == old + new


@pytest.mark.long
def test_a_full_standby_site_follows_again_when_the_backlog_is_gone(new_pair, stack, tmp_path):
    volume = stack.enter_context(closing(Volume(tmp_path / "volume", 128)))
    pair = new_pair(proxied=False)
    pair.west.configure(directory=volume.path / "data")
    await_problem(pair.start().east.master(), "site_too_small")
    noise = random.Random(1)
    with closing(Client(pair.east.stomp_address())) as client:
        for _ in range(400):
            client.send(QUEUE, noise.randbytes(400_000))
    pair.west.wait(state="blocked")
    pair.east.run("queue", "purge", "orders", "--yes")
    pair.east.run("history", "erase", "orders", "--outcome", "purged", "--yes")
    sent = pair.east.fill(QUEUE, 3)
    until("the copy is replaced", lambda: "replacing its copy" in pair.west.master().log())
    pair.east.wait(state="streaming", lag_bytes=0)
    pair.switchover()
    assert pair.west.drain(QUEUE) == sent
