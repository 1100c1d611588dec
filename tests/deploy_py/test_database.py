"""deploy/database: its servers require a password, survive a crash and report why they cannot start."""

import subprocess
from pathlib import Path

import pytest

from database_server import DatabaseError, DatabaseServer, is_installed
from support.lacking import not_tested

pytestmark = pytest.mark.long


@pytest.fixture(params=["postgres", "mariadb"])
def server(request, tmp_path):
    if not is_installed(request.param):
        not_tested(f"no {request.param} server: run `make deps DEPS=tests`")
    server = DatabaseServer(tmp_path, request.param)
    yield server
    server.stop(kill=True)


def log_in(server, password):
    """Connects over TCP as the brokers' user, and verifies the certificate."""
    settings = server.settings()
    if server.kind == "postgres":
        url = f"{settings['SQL_URL']}?sslmode=verify-full&sslrootcert={settings['SQL_CA']}&password={password}"
        command = ["psql", "--no-psqlrc", "--username", settings["SQL_USER"], "--command", "SELECT 1", url]
    else:
        command = ["mariadb", "--no-defaults", "--host=127.0.0.1", f"--port={settings['PORT']}", "--execute=SELECT 1"]
        command += [f"--user={settings['SQL_USER']}", f"--password={password}"]
        command += [f"--ssl-ca={settings['SQL_CA']}", "--ssl-verify-server-cert"]
    return subprocess.run(command, capture_output=True, text=True)


def test_only_the_generated_password_is_accepted(server):
    password = Path(server.start(tls=True)["SQL_PASSWORD_FILE"]).read_text().strip()
    accepted = log_in(server, password)
    assert accepted.returncode == 0, accepted.stderr
    assert "password" in log_in(server, "wrong").stderr


def test_data_and_port_survive_a_crash(server):
    settings = server.start()
    server.sql("CREATE TABLE kept (a INT, b INT); INSERT INTO kept VALUES (1, 2)")
    server.stop(kill=True)
    with pytest.raises(DatabaseError):
        server.sql("SELECT 1")
    assert DatabaseServer(server.folder).start() == settings
    assert server.sql("SELECT * FROM kept") == [["1", "2"]]


def test_a_failed_start_shows_the_log(server):
    with pytest.raises(DatabaseError, match=r"(?s)server exited.*no_such_option"):
        server.start(options={"no_such_option": "1"})
    assert server.pid() is None
