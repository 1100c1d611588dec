"""A PostgreSQL, MariaDB or MySQL server in a folder of its own, for the demo and the tests.

The server listens on loopback, syncs every commit and requires a password. The folder holds `database.env`, the
password files, `server.log`, `server.pid` and `data/`, which also contains the Unix socket. Only the standard library
is used, so that the system's Python can run this.
"""

import contextlib
import os
import pwd
import secrets
import select
import shlex
import shutil
import signal
import subprocess
import time
from abc import ABC, abstractmethod
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from cluster_handle import free_ports

KINDS = ("postgres", "mariadb", "mysql")
DATABASE = "activemq"
USER = "activemq"
# The account that runs the server when root starts it.
UNPRIVILEGED_ACCOUNT = "nobody"
START_SECONDS = 120
STOP_SECONDS = 60
POLL_SECONDS = 0.05
LOG_LINES_SHOWN = 15


class DatabaseError(Exception):
    """A server could not be created or started, or it rejected a statement."""


def run(command: list[str], **arguments: Any) -> str:
    """Runs a command and returns its output; a failure raises DatabaseError with the command's own message."""
    arguments.setdefault("input", "")
    done = subprocess.run(command, capture_output=True, encoding="utf-8", errors="replace", **arguments)
    if done.returncode != 0:
        raise DatabaseError(f"{Path(command[0]).name}: {(done.stderr or done.stdout).strip()}")
    output: str = done.stdout
    return output


def environment(**variables: str) -> dict[str, str]:
    """An environment without the caller's PG* and MYSQL_* variables."""
    return {"PATH": os.environ.get("PATH", os.defpath), "LC_ALL": "C.UTF-8", **variables}


def unprivileged() -> dict[str, Any]:
    """Arguments for subprocess that drop root's privileges; empty for any other user."""
    if os.geteuid() != 0:
        return {}
    account = pwd.getpwnam(UNPRIVILEGED_ACCOUNT)
    return {"user": account.pw_uid, "group": account.pw_gid, "extra_groups": []}


def process_fields(pid: int) -> list[str]:
    """The fields of /proc/PID/stat after the command name; empty if the process has exited."""
    try:
        fields = Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()
    except OSError:
        return []
    return [] if fields[0] == "Z" else fields


def start_time(pid: int) -> str | None:
    """Distinguishes a process from a later one with the same pid."""
    fields = process_fields(pid)
    return fields[19] if fields else None


def write_private(path: Path, text: str) -> None:
    path.touch(mode=0o600)
    path.write_text(text)


class Engine(ABC):
    """What differs between the server products."""

    scheme: str
    superuser: str
    stop_signal: signal.Signals

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        # The server's working directory, and the only place that it writes to.
        self.data = folder / "data"

    @abstractmethod
    def program(self) -> Path:
        """The server's executable. Raises DatabaseError, with a remedy, if it is not installed."""

    @abstractmethod
    def account(self) -> dict[str, Any]:
        """Arguments for subprocess that select the server's user."""

    @abstractmethod
    def initialize(self, password: str, admin_password: str) -> None:
        """Creates the database and both users in the empty data directory."""

    @abstractmethod
    def launch(self, port: int, tls: bool, options: Mapping[str, str], **arguments: Any) -> int:
        """Starts the server and returns its pid. `arguments` go to subprocess."""

    @abstractmethod
    def query(self, statement: str, port: int, admin_password: str) -> str:
        """Runs a statement as the superuser through the Unix socket, and returns tab-separated rows."""

    @abstractmethod
    def remove_startup_files(self) -> None:
        """Called once the server accepts connections."""

    def hand_over(self, *paths: Path) -> None:
        if account := self.account():
            for path in paths:
                os.chown(path, account["user"], account["group"])


class Postgres(Engine):
    scheme = "postgres"
    superuser = "postgres"
    # A fast shutdown; SIGTERM would wait for the clients to disconnect.
    stop_signal = signal.SIGINT

    def program(self) -> Path:
        packaged = sorted(Path("/usr/lib/postgresql").glob("*/bin/postgres"), key=lambda path: float(path.parts[-3]))
        found = packaged[-1] if packaged else shutil.which("postgres")
        if not found:
            raise DatabaseError("PostgreSQL is not installed: run `deploy/deps postgres`")
        return Path(found).resolve()

    def account(self) -> dict[str, Any]:
        return unprivileged()

    @contextlib.contextmanager
    def _data_access(self) -> Iterator[tuple[str, dict[str, Any]]]:
        """The data directory's path for a child process, and the arguments for subprocess that make it valid.

        PostgreSQL refuses to run as root, and another user cannot traverse root's home or temporary directories.
        The path of an inherited descriptor needs no permission on the parent directories.
        """
        descriptor = os.open(self.data, os.O_RDONLY | os.O_DIRECTORY)
        try:
            path = f"/proc/self/fd/{descriptor}" if self.account() else str(self.data)
            yield path, {"pass_fds": [descriptor], "cwd": "/", "env": environment(), **self.account()}
        finally:
            os.close(descriptor)

    def initialize(self, password: str, admin_password: str) -> None:
        statements = (
            f"ALTER ROLE {self.superuser} PASSWORD '{admin_password}'\n"
            f"CREATE ROLE {USER} LOGIN PASSWORD '{password}'\n"
            f"CREATE DATABASE {DATABASE} OWNER {USER}\n"
        )
        with self._data_access() as (data, arguments):
            initdb = [str(self.program().with_name("initdb")), "--no-sync", "--encoding=UTF8", "--auth=reject"]
            run([*initdb, "--username", self.superuser, "--pgdata", data], **arguments)
            single = [str(self.program()), "--single", "-F", "-D", data, "-c", "exit_on_error=on"]
            run([*single, "-c", "password_encryption=scram-sha-256", "postgres"], input=statements, **arguments)
        (self.data / "pg_hba.conf").write_text("local all all scram-sha-256\nhost all all all scram-sha-256\n")

    def launch(self, port: int, tls: bool, options: Mapping[str, str], **arguments: Any) -> int:
        # PostgreSQL takes a killed server that nobody has reaped yet for a running one.
        for lock in [self.data / "postmaster.pid", *self.data.glob(".s.PGSQL.*.lock")]:
            lock.unlink(missing_ok=True)
        settings = {
            "port": str(port),
            "listen_addresses": "127.0.0.1",
            "unix_socket_directories": ".",
            # Segments in /dev/shm would outlive a killed server.
            "dynamic_shared_memory_type": "mmap",
            **({"ssl": "on", "ssl_cert_file": "server.crt", "ssl_key_file": "server.key"} if tls else {}),
            **options,
        }
        with self._data_access() as (data, access):
            command = [str(self.program()), "-D", data, *(f"--{name}={value}" for name, value in settings.items())]
            return subprocess.Popen(command, **access, **arguments).pid

    def query(self, statement: str, port: int, admin_password: str) -> str:
        command = [str(self.program().with_name("psql")), "--no-psqlrc", "--no-password", "--quiet", "--tuples-only"]
        command += ["--no-align", "--field-separator=\t", "--set=ON_ERROR_STOP=1"]
        # The socket's full path may exceed the limit of 107 bytes.
        command += ["--host=/proc/self/cwd", f"--port={port}", f"--username={self.superuser}", DATABASE]
        return run(command, input=statement, cwd=self.data, env=environment(PGPASSWORD=admin_password))

    def remove_startup_files(self) -> None:
        """PostgreSQL's users exist before its first start."""


class MariaDb(Engine):
    scheme = "mysql"
    superuser = "root"
    stop_signal = signal.SIGTERM
    SOCKET = "mysql.sock"
    USERS_SCRIPT = "users.sql"

    def program(self) -> Path:
        found = shutil.which("mariadbd", path=f"{os.environ.get('PATH', os.defpath)}:/usr/sbin")
        if not found or not shutil.which("mariadb"):
            raise DatabaseError("MariaDB is not installed: run `deploy/deps mariadb`")
        return Path(found)

    def account(self) -> dict[str, Any]:
        """The server resolves its paths, so it stays root where no other user could reach its files."""
        parents = (*self.data.parents, *self.program().parents)
        return unprivileged() if all(parent.stat().st_mode & 0o001 for parent in parents) else {}

    def _base_options(self) -> list[str]:
        as_root = ["--user=root"] if os.geteuid() == 0 and not self.account() else []
        return ["--no-defaults", f"--datadir={self.data}", "--skip-name-resolve", *as_root]

    def _create_system_tables(self) -> None:
        command = ["mariadb-install-db", *self._base_options(), "--skip-test-db"]
        command += ["--auth-root-authentication-method=normal"]
        run(command, cwd="/", env=environment(), **self.account())

    def _product_options(self) -> list[str]:
        return []

    def initialize(self, password: str, admin_password: str) -> None:
        self._create_system_tables()
        # The server runs this script before it accepts its first connection.
        write_private(
            self.data / self.USERS_SCRIPT,
            f"DROP USER IF EXISTS 'root'@'127.0.0.1', 'root'@'::1', 'root'@'{os.uname().nodename.lower()}';\n"
            f"ALTER USER 'root'@'localhost' IDENTIFIED BY '{admin_password}';\n"
            f"CREATE USER IF NOT EXISTS 'root'@'%' IDENTIFIED BY '{admin_password}';\n"
            "GRANT ALL ON *.* TO 'root'@'%' WITH GRANT OPTION;\n"
            f"CREATE DATABASE IF NOT EXISTS {DATABASE};\n"
            f"CREATE USER IF NOT EXISTS '{USER}'@'%' IDENTIFIED BY '{password}';\n"
            f"GRANT ALL ON {DATABASE}.* TO '{USER}'@'%';\n",
        )
        self.hand_over(self.data / self.USERS_SCRIPT)

    def launch(self, port: int, tls: bool, options: Mapping[str, str], **arguments: Any) -> int:
        command = [str(self.program()), *self._base_options(), *self._product_options()]
        command += [f"--port={port}", "--bind-address=127.0.0.1", f"--socket={self.SOCKET}", "--pid-file=mysql.pid"]
        # A starting server deletes every temporary table in this directory, so servers must not share it.
        command += [f"--tmpdir={self.data}"]
        if (self.data / self.USERS_SCRIPT).exists():
            command += [f"--init-file={self.data / self.USERS_SCRIPT}"]
        if tls:
            command += [f"--ssl-cert={self.data}/server.crt", f"--ssl-key={self.data}/server.key"]
        command += [f"--{name}={value}" for name, value in options.items()]
        # MySQL takes a killed server that nobody has reaped yet for a running one.
        (self.data / f"{self.SOCKET}.lock").unlink(missing_ok=True)
        return subprocess.Popen(command, cwd="/", env=environment(), **self.account(), **arguments).pid

    def query(self, statement: str, port: int, admin_password: str) -> str:
        command = ["mariadb", "--no-defaults", "--batch", "--raw", "--skip-column-names", "--protocol=socket"]
        command += ["--default-character-set=utf8mb4", f"--socket={self.SOCKET}", f"--user={self.superuser}", DATABASE]
        return run(command, input=statement, cwd=self.data, env=environment(MYSQL_PWD=admin_password))

    def remove_startup_files(self) -> None:
        (self.data / self.USERS_SCRIPT).unlink(missing_ok=True)


class MySql(MariaDb):
    """Oracle's MySQL from conda-forge, queried with MariaDB's client."""

    def program(self) -> Path:
        cache = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache")
        program = cache / "replicamq/mysql/bin/mysqld"
        if not program.exists() or not shutil.which("mariadb"):
            raise DatabaseError("MySQL is not installed: run `deploy/deps mysql`, which needs micromamba")
        return program

    def _create_system_tables(self) -> None:
        command = [str(self.program()), *self._base_options(), "--initialize-insecure"]
        run(command, cwd="/", env=environment(), **self.account())

    def _product_options(self) -> list[str]:
        # The X protocol would listen on a fixed port of every interface.
        return ["--mysqlx=OFF"]


ENGINES: dict[str, type[Engine]] = {"postgres": Postgres, "mariadb": MariaDb, "mysql": MySql}


def is_installed(kind: str) -> bool:
    try:
        ENGINES[kind](Path()).program()
    except DatabaseError:
        return False
    return True


class DatabaseServer:
    """The server in `folder`. `kind` may be omitted once the server has been created."""

    def __init__(self, folder: Path, kind: str | None = None) -> None:
        self.folder = folder.resolve()
        self.log = self.folder / "server.log"
        self._env_file = self.folder / "database.env"
        self._pid_file = self.folder / "server.pid"
        existing = self.settings().get("KIND")
        if existing and kind and existing != kind:
            raise DatabaseError(f"{self.folder} holds a {existing} server, not {kind}: use another folder")
        if not (kind := existing or kind):
            raise DatabaseError(f"no database server in {self.folder}: create one with `start --kind`")
        self.kind: str = kind
        self._engine = ENGINES[kind](self.folder)

    def settings(self) -> dict[str, str]:
        """The variables of database.env; empty until the server has been created."""
        words = shlex.split(self._env_file.read_text()) if self._env_file.exists() else []
        return dict(word.split("=", 1) for word in words)

    def pid(self) -> int | None:
        """The main process, if the server is running."""
        try:
            pid, started = self._pid_file.read_text().split()
        except (OSError, ValueError):
            return None
        return int(pid) if start_time(int(pid)) == started else None

    def pids(self) -> list[int]:
        """The main process and its children: PostgreSQL has one for each connection."""
        if (pid := self.pid()) is None:
            return []
        running = (int(entry.name) for entry in Path("/proc").iterdir() if entry.name.isdigit())
        return [pid, *(child for child in running if process_fields(child)[1:2] == [str(pid)])]

    def create(self, port: int | None = None, tls: bool = False) -> dict[str, str]:
        """Creates whatever is missing without starting the server, and returns the settings."""
        self._engine.program()
        settings = self.settings()
        if not settings:
            self._initialize()
        if tls and "SQL_CA" not in settings:
            self._create_certificate()
            settings["SQL_CA"] = str(self.folder / "ca.crt")
        port = port or int(settings.get("PORT") or free_ports(1)[0])
        scheme, location = self._engine.scheme, f"127.0.0.1:{port}/{DATABASE}"
        settings |= {
            "KIND": self.kind,
            "PORT": str(port),
            "SQL_URL": f"{scheme}://{location}",
            "SQL_USER": USER,
            "SQL_PASSWORD_FILE": str(self.folder / "password"),
            "ADMIN_URL": f"{scheme}://{self._engine.superuser}:{self._admin_password()}@{location}",
        }
        write_private(self._env_file, "".join(f"{name}={shlex.quote(value)}\n" for name, value in settings.items()))
        return settings

    def start(
        self, port: int | None = None, tls: bool = False, options: Mapping[str, str] | None = None
    ) -> dict[str, str]:
        """Returns the settings once the server answers. A running server is left as it is.

        The port and TLS are kept for later starts. `options` are server settings for this start only.
        """
        if self.pid() is None:
            settings = self.create(port, tls)
            with self.log.open("ab") as log:
                detached = {"stdin": subprocess.DEVNULL, "stdout": log, "stderr": log, "start_new_session": True}
                pid = self._engine.launch(int(settings["PORT"]), "SQL_CA" in settings, options or {}, **detached)
            self._pid_file.write_text(f"{pid} {start_time(pid) or 'exited'}\n")
        try:
            self._wait_until_ready()
        except BaseException:
            self.stop(kill=True)
            raise
        self._engine.remove_startup_files()
        return self.settings()

    def stop(self, kill: bool = False) -> None:
        """Returns once every process has exited. `kill` simulates a crash with SIGKILL."""
        if not kill and (pid := self.pid()):
            self._signal(self.pids(), signal.SIGCONT)
            self._signal([pid], self._engine.stop_signal, wait=True)
        if pid := self.pid():
            # A stopped main process cannot start children that the list would miss.
            self._signal([pid], signal.SIGSTOP)
            self._signal(self.pids(), signal.SIGKILL, wait=True)
        self._pid_file.unlink(missing_ok=True)

    def sql(self, statement: str) -> list[list[str]]:
        """Runs statements as the superuser in the database `activemq`, and returns the rows."""
        output = self._engine.query(statement, int(self.settings()["PORT"]), self._admin_password())
        return [line.split("\t") for line in output.split("\n")[:-1]]

    def _admin_password(self) -> str:
        return (self.folder / "admin-password").read_text().strip()

    def _initialize(self) -> None:
        data = self._engine.data
        if data.exists():
            raise DatabaseError(f"{data} exists, but {self._env_file} does not: remove it, or use another folder")
        data.mkdir(mode=0o700, parents=True)
        try:
            self._engine.hand_over(data)
            password, admin_password = secrets.token_hex(16), secrets.token_hex(16)
            write_private(self.folder / "password", password + "\n")
            write_private(self.folder / "admin-password", admin_password + "\n")
            self._engine.initialize(password, admin_password)
        except BaseException:
            shutil.rmtree(data)
            raise

    def _create_certificate(self) -> None:
        """Issues a certificate for localhost and 127.0.0.1 from a new authority."""
        request = ["openssl", "req", "-x509", "-nodes", "-days", "3650"]
        request += ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256"]
        run([*request, "-subj", "/CN=Local database CA", "-keyout", "ca.key", "-out", "ca.crt"], cwd=self.folder)
        key, certificate = self._engine.data / "server.key", self._engine.data / "server.crt"
        request += ["-subj", "/CN=localhost", "-CA", "ca.crt", "-CAkey", "ca.key"]
        request += ["-addext", "subjectAltName=DNS:localhost,IP:127.0.0.1"]
        request += ["-addext", "basicConstraints=critical,CA:FALSE"]
        run([*request, "-keyout", str(key), "-out", str(certificate)], cwd=self.folder)
        self._engine.hand_over(key, certificate)

    def _wait_until_ready(self) -> None:
        deadline = time.monotonic() + START_SECONDS
        while True:
            try:
                self.sql("SELECT 1")
                return
            except DatabaseError as error:
                exited = self.pid() is None
                if exited or time.monotonic() > deadline:
                    problem = "exited" if exited else f"did not answer within {START_SECONDS} s ({error})"
                    tail = "\n".join(self.log.read_text(errors="replace").splitlines()[-LOG_LINES_SHOWN:])
                    raise DatabaseError(f"the {self.kind} server {problem}; the end of {self.log}:\n{tail}") from None
            time.sleep(POLL_SECONDS)

    @staticmethod
    def _signal(pids: list[int], number: signal.Signals, wait: bool = False) -> None:
        with contextlib.ExitStack() as cleanup:
            handles = []
            for pid in pids:
                with contextlib.suppress(ProcessLookupError):
                    handles.append(os.pidfd_open(pid))
                    cleanup.callback(os.close, handles[-1])
                    signal.pidfd_send_signal(handles[-1], number)
            for handle in handles if wait else []:
                select.select([handle], [], [], STOP_SECONDS)
