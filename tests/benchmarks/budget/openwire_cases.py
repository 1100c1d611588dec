"""ActiveMQ's JMS client over TCP and UDP."""

import subprocess
from functools import partial
from pathlib import Path

from benchmarks.budget.case import Case, Load, Phase, Transfer
from benchmarks.budget.stomp_client import drain, drain_maps, fill
from support.brokers.servers import Broker
from support.clients.udp import JVM_OPTIONS
from support.java.programs import LIBRARIES

SOURCE = Path(__file__).with_name("Transfers.java")


def jms(verb: str, kind: str, scheme: str = "tcp", options: str = "", prefix: str = "queue://budget-") -> Phase:
    """`verb` is `send` or `receive`, and `kind` is `bytes`, `text` or `map`."""

    def phase(broker: Broker, load: Load) -> None:
        url = "{}://{}:{}{}".format(scheme, *broker.connector("openwire", scheme), options)
        arguments = [SOURCE, verb, url, prefix, kind, load.clients, load.body_bytes]
        subprocess.run(["java", *JVM_OPTIONS, "-Xms3g", "-Xmx5g", "-cp", LIBRARIES, *map(str, arguments)], check=True)

    return phase


CASES: list[Case] = [
    Transfer("OpenWire, bytes", jms("send", "bytes"), jms("receive", "bytes")),
    Transfer("OpenWire text to STOMP", jms("send", "text"), drain),
    Transfer("STOMP text to OpenWire", partial(fill, text=True), jms("receive", "text")),
    Transfer("OpenWire compressed bytes to STOMP", jms("send", "bytes", options="?jms.useCompression=true"), drain),
    Transfer("OpenWire map to STOMP as JSON", jms("send", "map"), drain_maps),
    # A UDP client can send about 8 MB, but receive any size.
    Transfer("STOMP to UDP", fill, jms("receive", "bytes", "udp"), 'openwire = "udp://127.0.0.1:{port}"'),
]
