"""The stores that deploy/local-cluster can run, and the configuration that each needs."""

from dataclasses import dataclass
from pathlib import Path

from database_server import DatabaseServer


@dataclass(frozen=True)
class Store:
    brokers: int
    # Printed once every broker has its role.
    ready: str
    # The kind of database server that runs beside the brokers.
    database: str | None = None
    is_journaled: bool = False


STANDBY_READY = "two brokers are up, one is master and one is a standby"
STORES = {
    "replicated": Store(3, "three brokers are up, one leads"),
    "shared": Store(2, STANDBY_READY),
    "postgres": Store(2, STANDBY_READY, "postgres"),
    "mariadb": Store(2, STANDBY_READY, "mariadb"),
    "mysql": Store(2, STANDBY_READY, "mysql"),
    "journal": Store(1, "the broker is up", "postgres", is_journaled=True),
}


def database_server(folder: Path, store: Store) -> DatabaseServer | None:
    """The server of the cluster in `folder`, if its store needs one."""
    return DatabaseServer(folder / "database", store.database) if store.database else None


def create_store(folder: Path, store: Store) -> str:
    """Creates the shared directory or the database, and returns the configuration keys that select it."""
    server = database_server(folder, store)
    if server is None:
        (folder / "shared").mkdir(exist_ok=True)
        return f'store = "shared"\nshared_directory = "{folder}/shared"\ndirectory = "{folder}/private"\n'
    settings = server.create()
    keys = (
        'store = "sql"\n'
        f'sql_url = "{settings["SQL_URL"]}"\n'
        f'sql_user = "{settings["SQL_USER"]}"\n'
        f'sql_password_file = "{settings["SQL_PASSWORD_FILE"]}"\n'
    )
    return keys + (f'sql_journal = true\ndirectory = "{folder}/data-1"\n' if store.is_journaled else "")
