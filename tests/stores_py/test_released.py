"""The tables and the journal that each release wrote open with the current binary."""

import shutil
import tarfile
from pathlib import Path

import pytest

from support.networks.traffic import numbered

FIXTURES = sorted(Path(__file__).resolve().parents[1].glob("released/*/sql.tar.gz"))


@pytest.mark.mariadb
@pytest.mark.parametrize("fixture", FIXTURES, ids=lambda path: path.parent.name)
def test_recorded_tables_and_journal_are_continued(groups, database, fixture, tmp_path):
    with tarfile.open(fixture) as archive:
        archive.extractall(tmp_path / "recorded", filter="data")
    recorded = tmp_path / "recorded" / ("postgres" if database.is_postgres else "mariadb")
    owner = f"SET ROLE {database.user};\n" if database.is_postgres else ""
    database.run(owner + (recorded / "tables.sql").read_text())
    assert database.depths() == {"queue://orders": 3, "queue://large": 1, "topic://prices": 1}
    group = groups.create(database, 1, sql_journal=True)
    shutil.copytree(recorded / "journal", group.brokers[0].configuration.parent / "data" / "journal")
    group.start()
    assert group.contents("/queue/orders") == numbered(3, start=1)
    assert group.contents("/queue/large") == [b"large " * 200_000]
    subscriber = group.client("audit-of-/topic/prices")
    subscriber.subscribe("/topic/prices", **{"activemq.subscriptionName": "audit"})
    assert subscriber.bodies(1) == [b"price"]
