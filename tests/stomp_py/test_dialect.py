"""Cron expressions, selectors and the broker's identity on a standalone broker that is restarted in another mode."""

import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from cluster_handle import binary, free_ports, wait_for_port
from support.clients.stomp import Client

HOUR_MS = 3_600_000
SCHEDULER = "/topic/ActiveMQ.Scheduler.Management"


@contextmanager
def connected(directory: Path, mode: str) -> Iterator[Client]:
    """A client of a broker whose zone is five and a half hours ahead of UTC."""
    (port,) = free_ports(1)
    command = [str(binary()), "serve", "--directory", str(directory), "--stomp", f"tcp://127.0.0.1:{port}"]
    command += ["--openwire", "none", "--admin", "none", "--compatibility", mode, "--broker-name", "orders"]
    with subprocess.Popen(command, env={"PATH": os.environ["PATH"], "TZ": "IST-5:30"}) as broker:
        try:
            wait_for_port(port, broker)
            client = Client(("127.0.0.1", port))
            yield client
            client.close()
        finally:
            broker.terminate()


@pytest.mark.restarts_broker
def test_the_mode_selects_the_dialect_and_the_identity_stays(tmp_path: Path) -> None:
    ids = set()
    modes = (("replicamq", 9 * HOUR_MS, [b"last"]), ("activemq", 9 * HOUR_MS // 2, [b"first", b"last"]))
    for mode, due_ms, selected in modes:
        with connected(tmp_path, mode) as client:
            client.subscribe("/topic/ActiveMQ.Advisory.MasterBroker", id="master")
            (master,) = client.take(1)
            assert master.headers["originBrokerName"] == "orders"
            ids.add(master.headers["originBrokerId"])

            client.subscribe("/topic/t", id="selective", selector="a < b OR a = 'last'")
            client.send("/topic/t", "first", a="x", b="y")
            client.send("/topic/t", "last", a="last")
            assert client.bodies(len(selected)) == selected

            # 09:00 UTC, or 10:00 local time.
            client.connection.send("/queue/q", "x", headers={"AMQ_SCHEDULED_CRON": "0 9-10/2 * * ?"})
            client.subscribe("/queue/shown", id="shown")
            browse = {"AMQ_SCHEDULER_ACTION": "BROWSE", "reply-to": "/queue/shown"}
            client.connection.send(SCHEDULER, "", headers=browse)
            (job,) = client.take(1)
            assert int(job.headers["scheduledTime"]) % (24 * HOUR_MS) == due_ms
            client.connection.send(SCHEDULER, "", headers={"AMQ_SCHEDULER_ACTION": "REMOVEALL", "receipt": "removed"})
            client.until(lambda: "removed" in client.inbox.receipts, "receipt for REMOVEALL")
    assert len(ids) == 1
