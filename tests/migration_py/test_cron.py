"""Cron jobs keep their dates and ActiveMQ's time zone when they move to a broker in another zone."""

import json
from datetime import datetime
from zoneinfo import ZoneInfo

import pytest

from old_broker import Migration, activemq
from support.matrix import long_except
from support.networks.network import Network

ZONES = {
    "Europe/Oslo": "CET-1CEST,M3.5.0,M10.5.0/3",
    "America/New_York": "EST5EDT,M3.2.0,M11.1.0",
    "Australia/Adelaide": "ACST-9:30ACDT,M10.1.0,M4.1.0/3",
    # More zones have this rule than Shanghai's equivalent `CST-8`.
    "Asia/Shanghai": "<+08>-8",
    "Pacific/Kiritimati": "<+14>-14",
}
LINES = ("0 6 1 1 *", "0 6 15 * 5")


@pytest.mark.parametrize("zone", long_except(ZONES, "Europe/Oslo"))
def test_a_moved_cron_job_keeps_the_zone_of_activemq(tmp_path, monkeypatch, zone):
    with Network(tmp_path) as network:
        old, new = activemq(network), network.broker("new")
        with monkeypatch.context() as patch:
            patch.setenv("JAVA_TOOL_OPTIONS", f"-Duser.timezone={zone}")
            network.start()
        client = old.client()
        for line in LINES:
            # `client.send` would replace the underscores in the header's name.
            client.with_receipt(client.connection.send, "/queue/reports", "x", headers={"AMQ_SCHEDULED_CRON": line})
        old.close_clients()

        for run in (Migration(old, new, "--dry-run").finish(), Migration(old, new).finish()):
            assert run.report["time_zone"] == ZONES[zone]
            [warning] = [it for it in run.report["warnings"] if "cron" in it]
            assert "(0 6 15 * 5) restricts both the day and the weekday" in warning

        jobs = new.api("scheduled")["jobs"]
        assert sorted(job["cron"] for job in jobs) == sorted(LINES)
        assert {datetime.fromtimestamp(int(job["due_ms"]) / 1000, ZoneInfo(zone)).hour for job in jobs} == {6}
        exported = new.nodes[0].command("export", "--output", tmp_path / "jobs")
        assert exported.returncode == 0, exported.stderr
        assert (tmp_path / "jobs").read_bytes().count(ZONES[zone].encode()) == len(LINES)
        again = Migration(old, new, "--dry-run").finish()
        assert again.column("messages")["scheduled"] == 0, json.dumps(again.report)
