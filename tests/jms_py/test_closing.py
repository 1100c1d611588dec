"""A closing client gets answers until it has gone."""

import subprocess
from pathlib import Path

from support.brokers.servers import Broker


def test_commands_that_race_with_close_are_answered(client, tmp_path):
    java = client.java([Path(__file__).parent / "java/ClosingClient.java"])
    with Broker(tmp_path) as broker:
        url = "failover:(tcp://{}:{})".format(*broker.openwire)
        done = subprocess.run([*java, "ClosingClient", url], stdout=subprocess.PIPE, text=True, timeout=120)
    assert done.stdout.splitlines() == [
        "rollback without an id refused",
        "removal confirmed",
        "commit refused",
        "rollback confirmed",
        "closed",
    ]
