"""A standby site in the health checks, the metrics, the alerts, the dashboard and the console."""

import json
import re

import pytest
from playwright.sync_api import expect

from support.brokers.nodes import until
from support.clients.chromium import Console, launch
from support.services.prometheus import MONITORING, promtool, scraping

MANUAL = MONITORING / "../../docs/monitoring.md"


def metrics(site):
    found = re.findall(r"(?m)^replicamq_(site_\S+) (\S+)$", site.master().get("/metrics").text)
    return {name: float(value) for name, value in found}


@pytest.mark.long
def test_health_checks_follow_a_switchover(pair):
    def checks():
        nodes = [site.master() for site in pair.sites]
        return [[node.get(f"/health/{one}", login=False).status for one in ("ready", "master")] for node in nodes]

    until("east serves", lambda: checks() == [[200, 200], [200, 503]])
    assert pair.west.master().get("/health/master").text == "this site does not serve clients\n"
    assert "replicamq site status" in pair.west.command("check", "master").stderr
    pair.switchover()
    until("west serves", lambda: checks() == [[200, 503], [200, 200]])
    assert metrics(pair.east)['site_role{site="east",role="standby"}'] == 1


@pytest.mark.long
def test_the_lag_grows_without_a_link_and_returns_to_zero(pair):
    pair.wan.cut()
    pair.east.fill("/queue/orders", 20, size=10_000)
    for site in pair.sites:
        until("the lag grows", lambda site=site: metrics(site)["site_lag_seconds"] > 1)
        until("the link is reported", lambda site=site: metrics(site)["site_connected"] == 0)
    assert 200_000 <= metrics(pair.east)["site_lag_bytes"] < 300_000
    assert "site_lag_bytes" not in metrics(pair.west), "it cannot know what it lacks"
    pair.east.fail_over()
    assert pair.east.resume().wait(state="disconnected")["lag_ms"] is None, "a new master must not understate the lag"
    pair.wan.restore()
    pair.sync()
    for site in pair.sites:
        until("no bytes are missing", lambda site=site: metrics(site).get("site_lag_bytes") == 0)
        until("the lag falls", lambda site=site: metrics(site)["site_lag_seconds"] < 1)


def test_the_manual_the_alerts_and_the_dashboard_match_the_metrics(pair):
    pair.west.wait(state="streaming")
    promtool("check", "metrics", stdin=pair.west.master().get("/metrics").text)
    names = {name.split("{")[0] for name in metrics(pair.west)}
    manual = MANUAL.read_text()
    assert [name for name in [*names, *pair.west.status()] if f"`{name}`" not in manual] == []
    for file in ("alerts.yml", "grafana.json"):
        used = set(re.findall(r"replicamq_(site_\w+)", (MONITORING / file).read_text()))
        assert "site_lag_seconds" in used and used <= names


@pytest.mark.long
def test_the_console_shows_both_sites_and_follows_their_link(pair):
    node = pair.west.master()
    with launch() as browser:
        console = Console(browser, node)
        console.open("")
        console.log_in(*node.login)
        sites, link = console.page.locator("#sites .site strong"), console.page.locator(".site-link")
        expect(sites).to_have_text(["east Primary site", "west Standby site"])
        expect(link).to_have_text(re.compile(r"Replicating\s*Lag [\d.]+ m?s, 0 B"))
        expect(console.page.locator("#banner")).to_be_hidden()
        pair.switchover()
        pair.wan.cut()
        expect(sites).to_have_text(["west Primary site", "east Unknown"])
        expect(link).to_contain_text("Not connected")
        expect(console.page.locator("#problems")).to_contain_text("no connection to the other site")
        assert console.faults == []


@pytest.mark.long
def test_prometheus_is_quiet_about_a_standby_site_until_it_is_in_danger(pair, tmp_path):
    with scraping(tmp_path, pair.west.nodes) as server:
        rules = server.api("rules")["groups"][0]["rules"]

        def active():
            names = {rule["name"].removeprefix("ReplicaMQ") for rule in rules if server.query(rule["query"])}
            return {name for name in names if name.startswith(("Site", "No"))}

        panels = json.loads((MONITORING / "grafana.json").read_text())["panels"]
        [row] = [panel for panel in panels if panel["title"] == "Standby site"]
        for target in [target for panel in row["panels"] for target in panel["targets"]]:
            until(target["expr"], lambda target=target: server.query(target["expr"].replace("$job", "replicamq")))
        assert active() == set()
        pair.east.erase()
        until("the outage is noticed", lambda: active() == {"SiteDisconnected"})
        pair.east.start()
        until("the empty primary is noticed", lambda: "SiteBlocked" in active())
