"""Real database servers, and the databases that tests create in them."""

import contextlib
import itertools
import secrets
import shutil
import subprocess
import tempfile
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Self

from cluster_handle import free_ports
from database_server import DatabaseError, DatabaseServer
from support.brokers.nodes import until

NUMBERS = itertools.count(1)
TABLES = ("ACTIVEMQ_ACKS", "ACTIVEMQ_BROKERS", "ACTIVEMQ_LOCK", "ACTIVEMQ_MSGS", "ACTIVEMQ_STATE")


class Server(DatabaseServer):
    """Runs in a temporary folder for the duration of a `with` block."""

    def __init__(self, kind: str, tls: bool = False, source: Path | None = None) -> None:
        folder = tempfile.mkdtemp(prefix=f"replicamq-{kind}-")
        if source:
            subprocess.run(["cp", "-a", f"{source}/.", folder], check=True)
        super().__init__(Path(folder), kind)
        self.is_postgres = kind == "postgres"
        self.port = int(self.create(free_ports(1)[0], tls)["PORT"])
        # Server settings for every start.
        self.options: dict[str, str] = {}

    def __enter__(self) -> Self:
        self.start(options=self.options)
        return self

    def __exit__(self, *_: object) -> None:
        self.stop(kill=True)
        shutil.rmtree(self.folder)

    def copy(self) -> "Server":
        """A copy of this stopped server, with another port."""
        return Server(self.kind, source=self.folder)

    @contextlib.contextmanager
    def stopped(self, kill: bool = False) -> Iterator[None]:
        self.stop(kill)
        try:
            yield
        finally:
            self.start(options=self.options)

    @contextlib.contextmanager
    def setting(self, name: str, value: object) -> Iterator[None]:
        """Changes a global variable of MariaDB or MySQL."""
        ((before,),) = self.sql(f"SELECT @@GLOBAL.{name}")
        self.sql(f"SET GLOBAL {name} = {value}")
        try:
            yield
        finally:
            self.sql(f"SET GLOBAL {name} = {before}")

    def create_user(self, password: str) -> str:
        """Returns the name of a new user without rights."""
        user = f"user{next(NUMBERS)}"
        login = "PASSWORD" if self.is_postgres else "IDENTIFIED BY"
        self.sql(f"CREATE USER {user} {login} '{password}'")
        return user

    def create_database(self, password: str = "", options: str = "") -> "Database":
        """An empty database, owned by a new user. `options` end the CREATE DATABASE statement."""
        name, password = f"orders{next(NUMBERS)}", password or secrets.token_hex(12)
        user = self.create_user(password)
        if self.is_postgres:
            self.sql(f"CREATE DATABASE {name} OWNER {user} {options}")
        else:
            self.sql(f"CREATE DATABASE {name} {options}; GRANT ALL ON {name}.* TO {user}")
        return Database(self, name, user, password)


class Database:
    mode = "sql"

    def __init__(self, server: Server, name: str, user: str, password: str) -> None:
        self.server, self.name, self.user, self.password = server, name, user, password
        self.is_postgres = server.is_postgres

    def drop(self) -> None:
        """Files that the server has not synced yet are much faster to delete, and do not slow down its restarts."""
        self.server.sql(f"DROP DATABASE {self.name}{' WITH (FORCE)' if self.is_postgres else ''}")

    def url(self, port: int = 0, options: str | None = None) -> str:
        """Without TLS, unless `options` replace the query. `port` is that of a proxy."""
        scheme, plain = ("postgres", "sslmode=disable") if self.is_postgres else ("mysql", "ssl-mode=disabled")
        query = plain if options is None else options
        return f"{scheme}://127.0.0.1:{port or self.server.port}/{self.name}{'?' if query else ''}{query}"

    def settings(self) -> dict[str, object]:
        return {"store": "sql", "sql_url": self.url(), "sql_user": self.user, "sql_password": self.password}

    def run(self, statement: str) -> list[list[str]]:
        """Runs statements in this database as the superuser, and returns the rows."""
        return self.server.sql((f"\\connect {self.name}\n" if self.is_postgres else f"USE {self.name};\n") + statement)

    def grant_everything(self) -> None:
        grant = "ALTER USER {} SUPERUSER" if self.is_postgres else "GRANT ALL ON *.* TO {}"
        self.server.sql(grant.format(self.user))

    def expire_lease(self) -> None:
        self.run("UPDATE ACTIVEMQ_LOCK SET TIME = 0")

    def depths(self, prefix: str = "") -> dict[str, int]:
        rows = self.run(f"SELECT CONTAINER, COUNT(*) FROM {prefix}ACTIVEMQ_MSGS GROUP BY CONTAINER")
        return {container: int(count) for container, count in rows}

    def count(self, table: str) -> int:
        return int(self.run(f"SELECT COUNT(*) FROM {table}")[0][0])

    def tables(self, schema: str = "public") -> list[str]:
        """The names of the tables, in upper case."""
        schema = schema if self.is_postgres else self.name
        rows = self.run(f"SELECT table_name FROM information_schema.tables WHERE table_schema = '{schema}'")
        return sorted(name.upper() for (name,) in rows)

    @contextlib.contextmanager
    def read_only(self) -> Iterator[None]:
        """PostgreSQL enforces this for new sessions only, and the others for unprivileged users only."""
        if self.is_postgres:
            self.server.sql(f"ALTER DATABASE {self.name} SET default_transaction_read_only = on")
            yield
            self.server.sql(f"ALTER DATABASE {self.name} RESET default_transaction_read_only")
        else:
            with self.server.setting("read_only", 1):
                yield

    def waits(self) -> bool:
        """Whether a session waits for a row lock."""
        if self.is_postgres:
            return bool(self.run("SELECT 1 FROM pg_locks WHERE NOT granted"))
        return self.run("SHOW GLOBAL STATUS LIKE 'Innodb_row_lock_current_waits'")[0][1] != "0"

    @contextlib.contextmanager
    def holding(self, select: str) -> Iterator[None]:
        """Keeps the rows of a SELECT locked by another session."""
        if self.is_postgres:
            sleep, end = "SELECT pg_sleep(600)", "SELECT pg_terminate_backend({})"
            find = f"SELECT pid FROM pg_stat_activity WHERE query LIKE '{sleep}%'"
        else:
            sleep, end = "SELECT SLEEP(600)", "KILL {}"
            find = f"SELECT id FROM information_schema.processlist WHERE info LIKE '{sleep}%'"

        def hold() -> None:
            with contextlib.suppress(DatabaseError):
                self.run(f"BEGIN; {select} FOR UPDATE; {sleep};")

        holder = threading.Thread(target=hold, daemon=True)
        holder.start()
        session = until("the rows are locked", lambda: self.run(find))[0][0]
        try:
            yield
        finally:
            self.run(end.format(session))
            holder.join()
