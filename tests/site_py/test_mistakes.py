"""Operators' mistakes with site roles, and the advice that the commands give."""

import json

import pytest

QUEUE = "/queue/orders"


def refusal(site, *arguments):
    done = site.command("site", *arguments)
    assert done.returncode == 1, done.stdout + done.stderr
    return done.stdout + done.stderr


def interrupt_switchover(pair):
    pair.wan.freeze("west")
    refusal(pair.east, "switchover", "--timeout", "1s")
    pair.east.wait(role="demoted")
    pair.wan.cut()
    pair.east.wait(is_connected=False)


def test_a_wiped_site_cannot_be_promoted_beside_the_primary(pair):
    sent = pair.east.fill(QUEUE, 3)
    pair.switchover()
    pair.west.kill()
    pair.east.erase()
    pair.east.start().fill(QUEUE, 1, first=3)
    pair.west.start()
    pair.east.wait(role="superseded", is_connected=True)
    assert "west superseded east and has newer data" in refusal(pair.east, "promote")
    assert "site export --output FILE" in refusal(pair.east, "promote", "--force")
    assert not pair.east.is_serving()

    pair.wan.cut()
    pair.east.wait(is_connected=False)
    pair.east.run("site", "promote", "--force")
    pair.wan.restore()
    pair.east.wait(role="superseded", is_serving=False)
    assert pair.west.drain(QUEUE) == sent


@pytest.mark.long
def test_swapped_roles_are_named_and_can_be_corrected(new_pair):
    pair = new_pair()
    sent = pair.east.paired(False).start().fill(QUEUE, 3)
    pair.east.kill()
    pair.east.configure_site(name="west", role="standby").start()
    pair.west.configure_site(name="east", role="primary").start()
    problem = pair.west.wait(peer_role="superseded")["problem"]
    assert "site_role" in problem and "rejoin" not in problem

    for site, role in ((pair.east, "primary"), (pair.west, "standby")):
        site.kill()
        site.configure_site(name=site.name, role=role).start()
    pair.west.wait(peer_role="primary")
    pair.west.run("site", "rejoin", "--discard")
    pair.sync()
    assert pair.east.drain(QUEUE) == sent


@pytest.mark.long
def test_role_changes_return_when_the_client_ports_are_open(pair):
    for target, field in ((pair.west, "peer_is_serving"), (pair.east, "is_serving")):
        assert json.loads(pair.east.run("site", "switchover", "--json"))[field]
        assert target.is_serving()
    pair.sync()
    done = pair.west.master().request("POST", "/api/v1/site/promote", {"force": True}).json()
    assert done["site"]["is_serving"] and pair.west.is_serving()


@pytest.mark.long
def test_a_pending_undo_is_shown(pair):
    interrupt_switchover(pair)
    refusal(pair.east, "switchover", "--undo")
    status = pair.east.run("site", "status")
    assert "being undone" in status and "--undo" not in status
    pair.wan.restore()
    pair.east.wait(is_connected=True)
    pair.east.run("site", "switchover", "--undo")
    assert pair.east.is_serving()


@pytest.mark.long
def test_the_advice_after_a_promotion_fits_the_other_site(pair):
    interrupt_switchover(pair)
    advice = pair.east.run("site", "promote", "--force")
    assert "follows by itself" in advice and "rejoin" not in advice
    pair.wan.restore()
    pair.sync()
    advice = pair.west.run("site", "promote", "--force")
    assert "site export --output FILE" in advice and "is back" not in advice


@pytest.mark.long
def test_promoting_a_waiting_site_points_to_resume(new_pair):
    east = new_pair().east.configure_site(wait_for_peer=True).start()
    east.wait(state="waiting_for_peer")
    assert "site resume" in refusal(east, "promote", "--force")
    assert east.master().request("POST", "/api/v1/site/promote", {"force": True}).status == 409
    east.run("site", "resume")
    assert east.is_serving()
