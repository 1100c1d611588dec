#!/usr/bin/env python3
"""Records the SQL tables and a journal, as written by a released binary.

    REPLICAMQ_BIN=BINARY tests/released/record_sql.py tests/released/VERSION

The result is VERSION/sql.tar.gz, which tests/stores_py/test_released.py opens with the current binary. It has a dump
and a journal for PostgreSQL and for MariaDB. The tables hold three messages of /queue/orders, a durable subscription
with one message, and a large body. Only the journal has a fourth order and the acknowledgement of the first.
"""

import argparse
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

TESTS = Path(__file__).resolve().parents[1]
sys.path[:0] = [str(TESTS), str(TESTS.parent / "deploy"), str(TESTS.parent / "deploy/python")]

from cluster_handle import binary  # noqa: E402
from released.record import pack  # noqa: E402
from support.brokers.standbys import Groups  # noqa: E402
from support.networks.traffic import Durable, numbered, take_and_leave  # noqa: E402
from support.services.databases import TABLES, Database, Server  # noqa: E402


def dump(database: Database) -> str:
    """The release's DDL, and the rows as INSERT statements."""
    dialect = "postgres" if database.is_postgres else "mysql"
    command = [str(binary()), "sql", "schema", "--dialect", dialect]
    lines = [subprocess.run(command, check=True, capture_output=True, text=True).stdout, "DELETE FROM ACTIVEMQ_LOCK;"]
    for table in (one for one in TABLES if one != "ACTIVEMQ_BROKERS"):
        where = f"UPPER(table_name) = '{table}' AND '{database.name}' IN (table_catalog, table_schema)"
        columns = database.run(
            f"SELECT column_name, data_type FROM information_schema.columns WHERE {where} ORDER BY ordinal_position"
        )
        literals = ", ".join(literal(name, kind, database.is_postgres) for name, kind in columns)
        rows = database.run(f"SELECT {literals} FROM {table}")
        lines += [f"INSERT INTO {table} VALUES ({', '.join(row)});" for row in rows]
    return "\n".join(lines) + "\n"


def literal(column: str, kind: str, is_postgres: bool) -> str:
    """The expression that shows a column's value as a SQL literal."""
    if is_postgres:
        return (
            f"'decode(' || quote_nullable(encode({column}, 'hex')) || ', ''hex'')'"
            if kind == "bytea"
            else f"quote_nullable({column})"
        )
    return f"CONCAT('UNHEX(', QUOTE(HEX({column})), ')')" if kind in ("varbinary", "longblob") else f"QUOTE({column})"


def record(groups: Groups, database: Database, into: Path) -> None:
    group = groups.start(database, 1, sql_journal=True, sql_journal_interval="1h")
    broker = group.master()
    Durable(group, "/topic/prices")
    group.send("/topic/prices", [b"price"])
    group.send("/queue/orders", numbered(3))
    group.send("/queue/large", [b"large " * 200_000])
    group.close_clients()
    broker.stop()
    broker.start()
    group.send("/queue/orders", numbered(1, start=3))
    take_and_leave(group, "/queue/orders", 1)
    broker.kill()
    database.expire_lease()
    data = broker.configuration.parent / "data"
    shutil.copytree(data / "journal", into / "journal", ignore=shutil.ignore_patterns("LOCK", "*.spare"))
    (into / "tables.sql").write_text(dump(database))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("folder", type=Path, help="where to write sql.tar.gz")
    target = parser.parse_args().folder / "sql.tar.gz"
    with tempfile.TemporaryDirectory() as scratch:
        for kind in ("postgres", "mariadb"):
            with Server(kind) as server, Groups(Path(scratch) / kind) as groups:
                record(groups, server.create_database(), Path(scratch) / "stores" / kind)
        target.write_bytes(pack(Path(scratch) / "stores"))
    print(f"Wrote {target}")


if __name__ == "__main__":
    main()
