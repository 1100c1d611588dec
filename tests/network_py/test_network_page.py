"""The console's Network page in headless Chromium. Every test fails on a script error or a CSP violation."""

import re
from types import SimpleNamespace

import pytest
from playwright.sync_api import expect

from cluster_handle import free_ports
from support.brokers.nodes import until
from support.clients import chromium
from support.networks import link as proxy
from support.networks.network import static
from support.networks.stranded import strand
from support.services.prometheus import promtool

HOSTILE = '</text></svg><script>alert(1)</script><img src=x onerror=alert(2)>"\x1b[2J\nwarning: WWWWWWWW'


@pytest.fixture(scope="module")
def browser():
    with chromium.launch() as launched:
        yield launched


@pytest.fixture
def log_in(browser):
    opened = []

    def open_console(member):
        console = chromium.Console(browser, member.master())
        opened.append(console)
        console.open("network")
        console.log_in(*console.node.login)
        return console

    yield open_console
    for console in opened:
        console.context.close()
        assert console.faults == []


def labels(console):
    return console.page.locator("#topology .broker .label")


@pytest.mark.long
def test_the_diagram_has_peers_rates_a_failing_address_and_a_distant_broker(network, log_in, queue):
    a, b, c, far = network.brokers(["a", "b", "c", "far"])
    [port] = free_ports(1)
    a.dial(b, network_ttl=2).dial(static(("127.0.0.1", port)))
    b.dial(far, network_ttl=2)
    c.dial(a, duplex=True)
    network.start()
    far.consumer(queue)
    console = log_in(a)
    expect(labels(console)).to_have_text(["a", "b", "c", f"127.0.0.1:{port}", "Distant broker"])
    expect(console.page.locator("#topology .plain title")).to_have_text(far.api("network")["broker_id"])
    rates = console.page.locator("#topology .rate")
    expect(rates).to_have_text(["out 0/s", "out 0/s", "in 0/s"])
    expect(console.page.locator("#peers .badge")).to_have_text(["Outbound", "Both ways"])
    expect(console.page.locator("#addresses .badge")).to_have_text(["Connected", "Failed"])
    expect(console.control("Release")).to_have_count(0)

    def shows_traffic():
        a.send(queue, [b"x"])
        return rates.first.text_content() != "out 0/s"

    until("the open page shows the rate", shows_traffic)
    console.open("")
    console.follow("View network")
    expect(console.page.locator("h1")).to_have_text("Network")


def test_a_hostile_name_stays_text_and_its_peer_can_be_released(network, log_in, queue, monkeypatch):
    # No broker accepts such a name as its own, so the proxy rewrites one of the same length.
    plain = "n" * len(HOSTILE)
    pump = proxy.pump

    def rewriting(source, *others):
        def recv(size):
            return source.recv(size).replace(plain.encode(), HOSTILE.encode())

        pump(SimpleNamespace(recv=recv, shutdown=source.shutdown), *others)

    monkeypatch.setattr(proxy, "pump", rewriting)
    a, b = network.brokers(["a", plain])
    link = network.link(b)
    a.dial(link)
    network.start()
    b.name = HOSTILE
    strand(a, b, link, queue, 2)
    for arguments in (["status"], ["network", "list"], ["network", "release", a.peer(b)["id"]]):
        done = a.master().command(*arguments)
        printed = done.stdout + done.stderr
        assert "<script>" in printed and "\x1b" not in printed and "\nwarning: W" not in printed
    promtool("check", "metrics", stdin=a.master().get("/metrics").text)
    console = log_in(a)
    expect(console.page.locator("#peers strong")).to_contain_text('onerror=alert(2)>"‹U+001B›[2J‹U+000A›warning')
    expect(labels(console).nth(1)).to_contain_text("</text></svg><script")
    expect(console.page.locator("#content :is(script, img)")).to_have_count(0)
    console.control("Release").click()
    expect(console.page.locator("#prompt")).to_contain_text(re.compile(r"Stalled messages\s*2.*exist twice", re.DOTALL))
    assert console.confirm() == "Released 2 messages."
    assert a.depth(queue) == 2
    expect(console.page.locator("#peers")).to_have_count(0)


@pytest.mark.parametrize("peer", ["replicamq", pytest.param("activemq", marks=pytest.mark.long)])
def test_the_accepting_side_shows_a_lost_bridge_and_the_messages_that_wait_for_it(network, log_in, queue, peer):
    hub = network.broker("hub")
    spoke = network.broker("spoke") if peer == "replicamq" else network.activemq("spoke")
    link = network.link(hub)
    spoke.dial(link, duplex=True)
    network.start()
    consumer = spoke.consumer(queue)
    hub.counts(spoke, consumers=1)
    link.cut()
    hub.counts(spoke, consumers=0)
    hub.send(queue, [b"1", b"2"])
    hub.stop()
    console = log_in(hub.start())
    expect(console.page.locator("#peers .badge")).to_have_text("Disconnected")
    console.open("")
    expect(console.page.locator("#problems")).to_contain_text("The bridge to broker spoke is down, and 2 messages wait")
    console.open("queue", name=queue.removeprefix("/queue/"))
    diagnosis = console.page.locator("#diagnosis")
    expect(diagnosis).to_contain_text('The bridge to broker "spoke"')
    expect(diagnosis).not_to_contain_text("Start a consumer")
    link.restore()
    assert consumer.bodies(2) == [b"1", b"2"]
    console.open("network")
    expect(console.page.locator("#peers .badge")).to_have_text("Both ways")
    expect(console.page.locator("#problems")).to_have_count(0)
