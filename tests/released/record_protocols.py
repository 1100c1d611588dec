#!/usr/bin/env python3
"""Records a data directory with AMQP messages and MQTT state, as written by a released binary.

    REPLICAMQ_BIN=BINARY tests/released/record_protocols.py tests/released/VERSION

The result is VERSION/protocols.tar.gz, which tests/protocols_py/test_released.py opens with the current binary.
"""

import argparse
import sys
import tempfile
from pathlib import Path

TESTS = Path(__file__).resolve().parents[1]
sys.path[:0] = [str(TESTS), str(TESTS.parent / "deploy"), str(TESTS.parent / "deploy/python")]

from released.record import pack, use_neutral_host_name  # noqa: E402
from support.brokers.servers import Broker  # noqa: E402
from support.clients.amqp import Amqp  # noqa: E402
from support.clients.mqtt import PUBREC, PUBREL, Client, Raw, publish_packet  # noqa: E402


def record(broker: Broker) -> None:
    with Amqp(broker.amqp_url) as amqp:
        amqp.send("orders", "text", {"item": 7}, b"large " * 200_000, subject="order", properties={"count": 3})

    Raw(broker.mqtt, "watcher", clean=False).subscribe("wills", 1).disconnect()
    Raw(broker.mqtt, "member", clean=False).subscribe("$share/workers/jobs", 1).disconnect()
    with Client() as publisher:
        publisher.connect(broker.mqtt).publish("state", "on", retain=True, UserProperty=[("room", "hall")])
        publisher.publish("jobs", "job")

    # The device stops in the middle of three QoS 2 handshakes, and is still connected when the broker dies.
    with Raw(broker.mqtt, "device", clean=False, will="wills").subscribe("loop/+", 2) as device:
        with Client() as publisher:
            publisher.connect(broker.mqtt).publish("loop/a", "released", 2)
            publisher.publish("loop/b", "sent", 2)
        assert [device.receive().packet_id for _ in range(2)] == [1, 2]
        device.ack(PUBREC, 1)
        device.expect_ack(PUBREL, 1)
        device.send(publish_packet("wills", b"received", 2, 7))
        device.expect_ack(PUBREC, 7)
        with Client("leaver", clean=False) as leaver:
            leaver.will("wills", "left", WillDelayInterval=60).connect(broker.mqtt).drop()
        # Its commit follows that of the disconnect.
        Raw(broker.mqtt, "last", clean=False).disconnect()
        broker.kill()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("folder", type=Path, help="where to write protocols.tar.gz")
    target = parser.parse_args().folder / "protocols.tar.gz"
    use_neutral_host_name()
    with tempfile.TemporaryDirectory() as scratch, Broker(Path(scratch)) as broker:
        record(broker)
        target.write_bytes(pack(Path(scratch) / "data"))
    print(f"Wrote {target}")


if __name__ == "__main__":
    main()
