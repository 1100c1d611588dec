"""Applications of Qpid JMS with default settings."""

import subprocess
from pathlib import Path

from support.brokers.servers import Broker
from support.java.maven import JAKARTA

QPID = "org.apache.qpid:qpid-jms-client:2.10.0"


def test_replies_delivery_counts_and_subscriptions(tmp_path: Path) -> None:
    java = JAKARTA.java([Path(__file__).parent / "java/QpidApplications.java"], QPID)
    with Broker(tmp_path) as broker:
        done = subprocess.run(
            [*java, "QpidApplications", broker.amqp_url], stdout=subprocess.PIPE, text=True, timeout=180
        )
    assert done.stdout.splitlines() == [
        "requester gone: booked",
        "client: [1, 2, 3, 4, 5, 6]",
        "transacted: [1, 2, 3, 4, 5, 6]",
        "prefetched: [1, 1, 1]",
        "no local: after own",
        "shared: 1",
        "durable: refused",
    ]
