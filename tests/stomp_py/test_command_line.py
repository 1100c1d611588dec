"""The commands of an operator against a standalone broker, with input as people type it and text as clients send it."""

import json
import os
import pty
import re
import signal
import subprocess
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from cluster_handle import binary, clean_environment
from support.clients.stomp import WAIT_SECONDS, Client, tool

HOSTILE = "a\nSECOND\x1b[2J\x9b\u202e"
ESCAPED = r"a\nSECOND\u001b[2J\u009b\u202e"
POLICY = '[[policy]]\nqueue = "fragile"\nredeliveries_max = "0"\n'


class Broker:
    """A standalone broker on ports that it chooses itself, with `folder` as its working directory."""

    def __init__(self, folder: Path, store: str) -> None:
        self.folder = folder
        self.store = store
        self.environment = clean_environment() | {"HOME": str(folder / "home")}
        (folder / "node.toml").write_text(f'directory = "~/data"\n{POLICY}', encoding="utf-8-sig")
        self.process: subprocess.Popen[bytes] | None = None

    def start(self, *flags: str) -> None:
        command = [str(binary()), "serve", "--config", "node.toml", "--openwire", "none", *flags]
        command += ["--stomp", "127.0.0.1:0", "--admin", "127.0.0.1:0", "--store", self.store]
        with (self.folder / "log").open("wb") as log:
            self.process = subprocess.Popen(command, env=self.environment, cwd=self.folder, stderr=log)
        self.admin = self.logged(r"replicamq status --node ([\d.:]+)")[1]
        self.port = int(self.logged(r"listening for STOMP clients.*:(\d+)")[1])

    def stop(self) -> None:
        if self.process:
            self.process.terminate()
            self.process.wait(WAIT_SECONDS)

    def logged(self, pattern: str) -> re.Match[str]:
        deadline = time.monotonic() + WAIT_SECONDS
        while not (found := re.search(pattern, log := (self.folder / "log").read_text())):
            assert self.process and self.process.poll() is None and time.monotonic() < deadline, log
            time.sleep(0.02)
        return found

    def command(self, *arguments: str) -> list[str]:
        is_client = arguments[0] in {"send", "receive", "browse"}
        target = ["--broker", f"127.0.0.1:{self.port}"] if is_client else ["--node", self.admin]
        return [str(binary()), *arguments, *target]

    def run(self, *arguments: str, stdin: bytes = b"", code: int = 0) -> tuple[str, str]:
        """The command's stdout and stderr."""
        done = subprocess.run(
            self.command(*arguments),
            env=self.environment,
            input=stdin,
            capture_output=True,
            timeout=WAIT_SECONDS,
            check=False,
        )
        assert done.returncode == code, done.stderr
        return done.stdout.decode(), done.stderr.decode()


@pytest.fixture
def stopped(tmp_path: Path, store: str) -> Iterator[Broker]:
    broker = Broker(tmp_path, store)
    yield broker
    broker.stop()


@pytest.fixture
def broker(stopped: Broker) -> Broker:
    stopped.start()
    return stopped


@pytest.fixture
def connect(broker: Broker) -> Iterator[Callable[..., Client]]:
    clients: list[Client] = []

    def make(**headers: str) -> Client:
        clients.append(Client(("127.0.0.1", broker.port), headers=headers))
        return clients[-1]

    yield make
    for client in clients:
        client.close()


def test_sighup_is_logged_and_survived(broker: Broker) -> None:
    assert broker.process
    broker.logged(r"starting ReplicaMQ \d+\.\d+\.\d+")
    for _ in range(2):
        broker.process.send_signal(signal.SIGHUP)
        broker.logged("reloaded the configuration")
        broker.run("send", "orders", "x")
    broker.stop()
    assert broker.process.returncode == 0


@pytest.mark.restarts_broker
def test_a_standalone_broker_keeps_its_name_when_the_host_changes(stopped: Broker) -> None:
    stopped.start("--hostname", "first")
    stopped.run("send", "orders", "kept")
    stopped.stop()
    stopped.start("--hostname", "second")
    assert json.loads(stopped.run("status", "--json")[0])["node"] == "first"
    assert stopped.run("browse", "orders")[0] == "kept\n"
    stopped.stop()
    with pytest.raises(AssertionError, match='belongs to node "first"'):
        stopped.start("--node", "other")


@pytest.mark.restarts_broker
def test_a_store_in_a_folder_named_tilde_wins_over_the_home_directory(stopped: Broker) -> None:
    stopped.start()
    stopped.logged(re.escape(f"directory={stopped.folder}/home/data"))
    stopped.run("send", "orders", "kept")
    stopped.stop()
    (stopped.folder / "home").rename(stopped.folder / "~")
    stopped.start()
    stopped.logged("is used without expansion")
    assert stopped.run("browse", "orders")[0] == "kept\n"


def test_text_from_clients_is_escaped(broker: Broker, connect: Callable[..., Client]) -> None:
    client = connect(**{"client-id": "app\x1b[31m"})
    client.subscribe("/topic/news", **{"activemq.subscriptionName": HOSTILE})
    client.send("/queue/a\u202eb", "body", note=HOSTILE)
    durables = broker.run("durable", "list")[0]
    assert ESCAPED in durables and r"app\u001b[31m" in durables and len(durables.splitlines()) == 2
    assert f"note: {ESCAPED}\n" in broker.run("browse", "a\u202eb", "--show-headers")[0]
    for command in [("status",), ("queue", "list"), ("queue", "pause", "a\u202eb")]:
        assert r"a\u202eb" in broker.run(*command)[0]
    listed = broker.run("durable", "list", "--json")[0]
    assert listed.isascii() and json.loads(listed)[0]["name"] == HOSTILE


def test_bodies_are_exact_in_a_pipe_and_escaped_on_a_terminal(broker: Broker) -> None:
    broker.run("send", "orders", HOSTILE)
    reader, terminal = pty.openpty()
    command = broker.command("browse", "orders")
    subprocess.run(command, env=broker.environment, stdout=terminal, timeout=WAIT_SECONDS, check=True)
    os.close(terminal)
    with os.fdopen(reader, "rb") as screen:
        assert [screen.readline(), screen.readline()] == [b"a\r\n", rb"SECOND\u001b[2J\u009b\u202e" + b"\r\n"]
    assert broker.run("receive", "orders", "--count", "1")[0] == HOSTILE + "\n"


def test_stdin_lines_of_a_windows_file(broker: Broker, connect: Callable[..., Client]) -> None:
    broker.run("send", "lines", "--stdin-lines", stdin="one\r\ntwo\r\n".encode("utf-8-sig"))
    consumer = connect()
    consumer.subscribe("/queue/lines")
    assert consumer.bodies(2) == [b"one", b"two"]


@pytest.mark.parametrize(
    ("stdin", "warning", "count"),
    [
        (b"a\n\n \n", "line 2 of stdin is blank", 3),
        (b"a\rb\r", "line 1 of stdin contains a carriage return", 1),
        ("one\r\ncafé\r\nthé\r\n".encode("cp1252"), "line 2 of stdin is not valid UTF-8", 3),
    ],
)
def test_doubtful_lines_are_sent_with_one_warning(broker: Broker, stdin: bytes, warning: str, count: int) -> None:
    first, last = broker.run("send", "lines", "--stdin-lines", stdin=stdin)[1].splitlines()
    assert warning in first
    assert last == f"sent and acknowledged: {count}"


def test_empty_files_get_a_warning(tmp_path: Path) -> None:
    (empty := tmp_path / "empty").touch()
    warnings = tool("serve", "--check-config", "--config", empty, "--users-file", empty).stderr
    assert f"the configuration file {empty} is empty" in warnings
    assert f"users_file = {empty} has no users" in warnings


def test_a_password_file_from_windows_gives_a_working_login(stopped: Broker) -> None:
    command = [str(binary()), "hash-password", "shop"]
    hashed = subprocess.run(command, input="secret\r\n".encode("utf-8-sig"), capture_output=True, check=True)
    (stopped.folder / "users").write_text(hashed.stdout.decode().replace(":", " : "), encoding="utf-8-sig")
    stopped.start("--users-file", "users")
    stopped.run("send", "orders", "x", "--login", "shop", "--passcode", "secret")
    assert "login denied" in stopped.run("send", "orders", "x", "--login", "shop", "--passcode", "other", code=1)[1]


def test_spaces_around_a_password_in_utf_16_get_a_warning() -> None:
    command = [str(binary()), "hash-password", "shop"]
    hashed = subprocess.run(command, input="secret \r\n".encode("utf-16"), capture_output=True, check=True)
    assert b"spaces around the password" in hashed.stderr


def test_browse_reports_a_missing_queue_and_does_not_create_it(broker: Broker) -> None:
    assert broker.run("browse", "/queue/typo") == ("", "no such queue: /queue/typo\n")
    assert json.loads(broker.run("queue", "list", "--json")[0]) == []


def test_browse_shows_why_a_message_is_a_dead_letter(broker: Broker, connect: Callable[..., Client]) -> None:
    client = connect()
    client.send("/queue/fragile", "poison")
    client.subscribe("/queue/fragile", ack="client-individual")
    client.with_receipt(client.connection.nack, client.take(1)[0].headers["ack"])
    client.subscribe("/queue/ActiveMQ.DLQ", id="2", browser="true")
    cause = client.take(2)[0].headers["dlqDeliveryFailureCause"]
    bodies, notes = broker.run("browse", "ActiveMQ.DLQ")
    assert bodies == "poison\n"
    assert notes.endswith(f" from /queue/fragile: {cause}\n")


def test_a_refused_send_is_reported_as_not_stored(broker: Broker) -> None:
    error = broker.run("send", "orders", "x", "-H", "AMQ_SCHEDULED_CRON=soon", code=1)[1]
    assert "1 refused and not stored" in error and "may or may not" not in error
    assert broker.run("browse", "orders")[0] == ""


def test_queue_delete_says_that_the_queue_is_deleted(broker: Broker) -> None:
    broker.run("send", "a", "x")
    assert broker.run("queue", "delete", "a", "--dry-run")[0].startswith("Would delete queue a with 1 message.\n")
    assert broker.run("queue", "delete", "a")[0].startswith("Deleted queue a with 1 message.\n")
