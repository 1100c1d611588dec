"""The search box and the history pages, in a browser."""

from contextlib import closing

import pytest
from playwright.sync_api import expect

from support.brokers.nodes import until
from support.clients import chromium
from support.clients.bulk import Bulk
from support.clients.stomp import Client
from support.failover.observe import metric
from support.history import POLICY
from support.matrix import long_except

MARKUP = "<script>alert(1)</script>"


@pytest.fixture
def console(browser, start_broker):
    console = chromium.Console(browser, start_broker(POLICY))
    with closing(Client(console.node.address("stomp"), headers={"client-id": MARKUP})) as client:
        client.send("/queue/orders", "first order", correlation_id=MARKUP, color="red")
        client.send("/queue/orders", "second order")
    console.open("queue", name="orders")
    console.log_in("admin", "admin")
    yield console
    console.context.close()
    assert console.faults == []


@pytest.mark.parametrize("button", long_except(["Purge", "Delete queue"], "Purge"))
def test_one_button_undoes_a_deletion(console, button):
    console.control(button).click()
    expect(console.page.locator("dialog")).to_contain_text("can be undone from history")
    console.confirm()
    assert metric(console.node, "messages") == 0
    assert console.act("Restore from history", console.page.locator("#outcome")) == "Replayed 2 messages."
    assert metric(console.node, "messages") == 2


@pytest.mark.long
def test_the_search_continues_through_a_backlog(console):
    console.act("Purge")
    with Bulk(console.node.address("stomp")) as client:
        client.send(["/queue/deep"] * 30_000 + [f"/queue/deep\ncorrelation-id:{MARKUP}"])
    page = console.page
    page.get_by_role("link", name="Find a message").click()
    page.get_by_role("searchbox").fill(MARKUP)
    console.follow("Find")
    expect(page.locator("#searched")).to_contain_text("Searched 30001 ")
    expect(page.locator("section[data-result]")).to_contain_text(["Purged by admin", "Waiting"])
    page.locator("section[data-result] dd a").first.click()
    expect(page.locator("#content")).to_contain_text("first order")
    console.open("find", id="unknown")
    expect(page.locator("#searched")).to_contain_text("Not found.")


@pytest.mark.long
def test_filtered_entries_are_replayed_elsewhere_and_erased(console):
    console.act("Purge")
    console.follow("History")
    console.page.get_by_label("Selector").fill("color = 'red'")
    console.follow("Filter")
    assert console.act("Replay all matching", to="elsewhere") == "Replayed 1 message."
    assert console.act("Erase", console.row("Replayed as")) == "Erased 1 message."
    assert metric(console.node, "history_entries") == 1
    console.page.get_by_label("Until").fill("soon")
    console.follow("Filter")
    expect(console.page.locator("#content [role=alert]")).to_contain_text("not a time")


def test_a_deleted_queue_leads_to_a_replay_that_names_its_filter(console):
    with closing(Client(console.node.address("stomp"))) as client:
        client.subscribe("/queue/orders", ack="client-individual", selector="color = 'red'")
        client.ack(client.take_next())
    until("the consumer is gone", lambda: metric(console.node, "consumers") == 0)
    console.act("Delete queue")
    console.follow("Finished messages, also of deleted queues")
    console.follow("/queue/orders")
    dialog = console.page.locator("dialog")
    console.control("Replay all matching").click()
    expect(dialog).to_contain_text("2: 1 acknowledged, 1 queue deleted")
    expect(dialog.locator("[name=repeat]")).to_have_attribute("required", "")
    console.control("Cancel", dialog).click()
    console.page.get_by_label("Outcome").select_option("purged")
    assert console.act("Replay all matching") == "Replayed 1 message."


def test_the_dialog_warns_if_history_is_too_small(start_broker):
    node = start_broker(POLICY + 'history_bytes_max = "1MiB"')
    with Bulk(node.address("stomp")) as client:
        client.send(["/queue/q"] * 200, "x" * 10_000)
    dialog = node.get("/admin/action?do=purge&name=q").text
    assert "can restore at least" in dialog and "can be undone" not in dialog


@pytest.mark.long
def test_a_queue_that_nothing_leaves_is_marked(console):
    expect(console.page.locator("#content")).not_to_contain_text("Stuck")
    until("half a minute is over", lambda: console.node.command_json("queue", "list")[0]["oldest_age_ms"] > 30_000)
    until("the queue is stuck", lambda: "stuck" in console.node.command("queue", "list").stdout)
    console.open("")
    expect(console.page.locator("#stuck")).to_contain_text("orders")
    console.open("queues")
    expect(console.row("orders")).to_contain_text("Stuck")
