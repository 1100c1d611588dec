#!/usr/bin/env python3
"""Records a data directory with every kind of record, as written by a released binary.

    tests/released/record.py BINARY tests/released/VERSION

The result is VERSION/store.tar.gz, which tests/deploy_py/test_released_data.py opens with the current binary. Record
a fixture for each release, and never replace the fixture of a published release.

The broker runs twice. The first run ends with a clean shutdown, so its records are in RocksDB tables. The second run
ends with SIGKILL, so its records are only in the log. No record expires, so the fixture is valid on any date.

A binary of 0.2.0 or later also writes the records of format_6.py. Some of them need ActiveMQ's dialect, so a short run
in that mode precedes each of the two runs.

Recording needs unshare(1), a JDK and ActiveMQ's client (`make test-jms` installs the last two).
"""

import argparse
import gzip
import io
import os
import socket
import subprocess
import sys
import tarfile
import tempfile
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))

from released import format_6
from released.support import PARTS, Broker, run_java, version, xid

# More than the 1,024 slots for recent duplicate keys: older keys then exist only in a page.
FILLER_KEYS = 1_030
# By default, a standalone broker of 0.4.0 or later flushes RocksDB in order to delete all but one log segment.
KEEP_LOG = {"REPLICAMQ_LOG_RETENTION_BYTES": "256MiB"}


def record_queues(broker: Broker, part: str) -> None:
    with broker.connect() as client:
        headers = {"correlation-id": "request-7", "reply-to": "/queue/replies", "type": "greeting", "city": "Zürich"}
        client.send(f"/queue/{part}.stomp", "Grüße 📦", headers)
        client.send(f"/queue/{part}.stomp", bytes(range(256)))
        for priority in "4917":
            client.send(f"/queue/{part}.priorities", priority, {"priority": priority})
        client.send(f"/queue/{part}.paused", "held")
    broker.cli("queue", "pause", f"{part}.paused")

    with broker.connect() as client:
        for body in ("acknowledged first", "delivered", "acknowledged out of order"):
            client.send(f"/queue/{part}.delivered", body)
        client.subscribe(f"/queue/{part}.delivered")
        first, _, third = client.receive(), client.receive(), client.receive()
        client.ack(first)
        client.ack(third)


def record_failures(broker: Broker, part: str) -> None:
    """Leaves a message of a queue and one of a durable subscription one failure short of the dead-letter queue."""
    for destination, headers in (
        (f"/queue/{part}.failing-queue", {}),
        (f"/topic/{part}.failing-topic", {"activemq.subscriptionName": "failing"}),
    ):
        with broker.connect(part) as client:
            client.subscribe(destination, headers)
            client.send(destination, "failed twice")
            client.nack(client.receive())
            client.nack(client.receive())
            client.receive()

    with broker.connect() as client:
        client.send(f"/queue/{part}.rejected", "dead letter")
        client.subscribe(f"/queue/{part}.rejected")
        client.nack(client.receive(), requeue=False)


def record_topics(broker: Broker, part: str) -> None:
    news = f"/topic/{part}.news"
    for destination, headers in (
        (news, {"activemq.subscriptionName": "selective", "selector": "region = 'north'"}),
        (news, {"activemq.subscriptionName": "no-local", "activemq.noLocal": "true"}),
        (news, {"shared-subscription-name": "shared", "durable": "true"}),
        (f"/topic/{part}.prices.*", {"activemq.subscriptionName": "wildcard"}),
        (f"/queue/Consumer.audit.VirtualTopic.{part}", {}),
    ):
        with broker.connect(part) as client:
            client.subscribe(destination, headers)
    with broker.connect(part) as client:
        client.send(news, "own", {"region": "south"})
    with broker.connect() as client:
        client.send(news, "north", {"region": "north"})
        client.send(news, "south", {"region": "south"})
        client.send(f"/topic/{part}.prices.tea", "tea")
        client.send(f"/topic/{part}.prices.rice", "rice")
        client.send(f"/topic/VirtualTopic.{part}", "copied")

    with broker.connect(part) as client:
        client.subscribe(f"/topic/{part}.marks", {"activemq.subscriptionName": "marks"})
        for body in "1234":
            client.send(f"/topic/{part}.marks", body)
        for message in [client.receive() for _ in range(4)]:
            if message.text in ("1", "3"):
                client.ack(message)


def record_schedules(broker: Broker, part: str) -> None:
    """Both jobs repeat without end, so they are scheduled whenever the fixture is opened."""
    yearly = {"AMQ_SCHEDULED_PERIOD": str(365 * 24 * 3_600_000), "AMQ_SCHEDULED_REPEAT": "-1"}
    with broker.connect() as client:
        client.send(f"/queue/{part}.scheduled", f"{part} period", yearly)
        client.send(f"/queue/{part}.scheduled", f"{part} cron", {"AMQ_SCHEDULED_CRON": "0 6 1 7 *"})


def record_duplicate_keys(broker: Broker, part: str) -> None:
    with broker.connect() as client:
        client.send(f"/queue/{part}.duplicates", "older", {"_AMQ_DUPL_ID": "older"})
        # Digests do not compress, so only one part fills a page.
        if part == "table":
            client.request("BEGIN", {"transaction": "filler"})
            for number in range(FILLER_KEYS):
                client.send("/queue/filler", "", {"_AMQ_DUPL_ID": str(number), "transaction": "filler"})
            client.request("COMMIT", {"transaction": "filler"})
            broker.cli("queue", "purge", "filler")
        client.send(f"/queue/{part}.duplicates", "newer", {"_AMQ_DUPL_ID": "newer"})


def record_jms(broker: Broker, part: str) -> None:
    branches = ("to-commit", "to-roll-back", "committed", "rolled-back")
    with broker.connect() as client:
        for branch in branches:
            client.send(f"/queue/{part}.xa.{branch}.in", "input")
    run_java("RecordJms.java", broker, part, *branches)
    broker.cli("transactions", "--commit", xid(part, "committed"))
    broker.cli("transactions", "--rollback", xid(part, "rolled-back"))


def record(binary: Path, directory: Path, part: str) -> None:
    has_format_6 = version(subprocess.check_output([binary, "--version"], text=True)) >= format_6.FIRST_RELEASE
    tables = set(directory.rglob("*.sst"))
    if has_format_6:
        dialect = {"REPLICAMQ_COMPATIBILITY": "activemq", "TZ": format_6.TIME_ZONE}
        broker = Broker(binary, directory, KEEP_LOG | dialect)
        try:
            format_6.record_activemq_dialect(broker, part)
        finally:
            broker.kill()
    broker = Broker(binary, directory, KEEP_LOG)
    try:
        record_queues(broker, part)
        record_failures(broker, part)
        record_topics(broker, part)
        record_schedules(broker, part)
        record_duplicate_keys(broker, part)
        record_jms(broker, part)
        if has_format_6:
            format_6.record(broker, part)
        if part == "table":
            broker.stop()
    finally:
        broker.kill()
    flushed = bool(set(directory.rglob("*.sst")) - tables)
    if flushed != (part == "table"):
        sys.exit(f"RocksDB {'flushed' if flushed else 'did not flush'} the records of the part {part!r}")


def pack(directory: Path) -> bytes:
    """A .tar.gz of the directory without owners, file times or anything else that describes this machine."""
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w") as tar:
        for path in sorted(directory.rglob("*")):
            # RocksDB's text logs hold paths, and the broker's lock file holds the kernel's boot id.
            if path.name.startswith("LOG") or path == directory / "LOCK":
                continue
            entry = tarfile.TarInfo(str(path.relative_to(directory)))
            if path.is_dir():
                entry.type, entry.mode = tarfile.DIRTYPE, 0o755
                tar.addfile(entry)
                continue
            content = path.read_bytes()
            if bytes(directory.parent) in content:
                sys.exit(f"{entry.name} contains the path {directory.parent}")
            entry.size = len(content)
            tar.addfile(entry, io.BytesIO(content))
    return gzip.compress(archive.getvalue(), mtime=0)


def use_neutral_host_name() -> None:
    # RocksDB writes the host name into its tables, and JMS clients into message ids. Start again in a private UTS
    # namespace, where the host name can be changed without affecting the machine.
    if socket.gethostname() != "localhost":
        rename = ["sh", "-c", 'hostname localhost && exec "$@"', "sh"]
        os.execvp("unshare", ["unshare", "--map-root-user", "--uts", *rename, sys.executable, *sys.argv])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary", type=Path, help="the released replicamq binary")
    parser.add_argument("folder", type=Path, help="where to write store.tar.gz")
    arguments = parser.parse_args()

    use_neutral_host_name()
    with tempfile.TemporaryDirectory() as scratch:
        directory = Path(scratch) / "data"
        for part in PARTS:
            record(arguments.binary.resolve(), directory, part)
        archive = pack(directory)
    arguments.folder.mkdir(parents=True, exist_ok=True)
    target = arguments.folder / "store.tar.gz"
    target.write_bytes(archive)
    print(f"Wrote {target} ({len(archive):,} bytes)")


if __name__ == "__main__":
    main()
