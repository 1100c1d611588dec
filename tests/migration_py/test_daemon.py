"""`replicamq start`, `stop` and `restart`."""

import fcntl
import os
import re
import signal
import socket
import stat
import subprocess
import time
from pathlib import Path

import pytest
import stomp

from background import shell_in
from cluster_handle import free_ports
from stomp_failover import Deliveries, connect
from support.brokers.nodes import WAIT_SECONDS, Standalone, until


@pytest.fixture
def shell(tmp_path):
    with shell_in(tmp_path) as shell:
        yield shell


@pytest.fixture
def node(tmp_path):
    return Standalone(tmp_path / "one")


def pid_in(output):
    return int(re.search(r"Started the broker \(pid (\d+)", output)[1])


def is_running(pid):
    return Path(f"/proc/{pid}").exists()


def send(node, body):
    """Connects only once, so the port must already be open."""
    client = stomp.Connection12([node.address("stomp")], reconnect_attempts_max=1)
    client.connect(wait=True)
    client.send("/queue/kept", body, persistent="true")
    client.disconnect(receipt="stored")


def receive(node):
    client, inbox = connect([node.address("stomp")], Deliveries, time.monotonic() + WAIT_SECONDS)
    client.subscribe("/queue/kept", id="1", ack="auto")
    (frame,) = inbox.wait(1, WAIT_SECONDS)
    client.disconnect()
    return frame.body


def test_a_broker_starts_restarts_and_stops(shell, node):
    config = ("--config", node.configuration)
    first = pid_in(shell.run("start", *config))
    send(node, "survives")
    (pid_file,) = shell.state.glob("*.pid")
    (log,) = shell.state.glob("*.log")
    assert pid_file.read_text() == f"{first}\n"
    assert os.getsid(first) != os.getsid(0)
    assert stat.S_IMODE(log.stat().st_mode) == 0o600
    assert f"already running (pid {first}" in shell.run("start", *config)

    os.kill(first, signal.SIGHUP)
    until("the broker reloads", lambda: "reloaded the configuration" in log.read_text())
    second = pid_in(shell.run("restart", "--config", "one/../one/node.toml"))
    assert not is_running(first)
    assert receive(node) == b"survives"

    node.configuration.unlink()
    assert f"Stopped the broker (pid {second})" in shell.run("stop", *config)
    assert not is_running(second) and not pid_file.exists()
    assert log.read_text().count("stopping: SIGTERM") == 2
    assert "No broker is running" in shell.run("stop", *config)


def test_a_broker_starts_from_activemq_xml(shell, node, tmp_path):
    (tmp_path / "activemq.xml").write_text(
        '<beans><broker xmlns="http://activemq.apache.org/schema/core" dataDirectory="${activemq.data}">'
        '<transportConnectors><transportConnector uri="stomp://127.0.0.1:${port}"/></transportConnectors>'
        "</broker></beans>"
    )
    options = ("--config", "xbean:activemq.xml", "--admin", "none", f"-Dport={node.address('stomp')[1]}")
    shell.run("start", *options, "-Dactivemq.data=data")
    send(node, "from XML")
    assert "was started with -Dactivemq.data:" in shell.run("restart", *options, status=1)
    shell.run("restart", *options, "-D", "activemq.data=data")
    assert receive(node) == b"from XML"
    assert "Stopped" in shell.run("stop", "--config", tmp_path / "activemq.xml")


def test_configuration_files_of_the_same_name_have_their_own_brokers(shell, tmp_path):
    nodes = [Standalone(tmp_path / name, 'store = "memory"') for name in ("a", "b")]
    pids = [pid_in(shell.run("start", "--config", node.configuration)) for node in nodes]
    shell.run("stop", "--config", nodes[1].configuration)
    assert [is_running(pid) for pid in pids] == [True, False]


def test_concurrent_starts_give_one_broker(shell, node):
    starts = [shell.spawn("start", "--config", node.configuration) for _ in range(4)]
    outputs = [start.communicate(timeout=WAIT_SECONDS)[0] for start in starts]
    assert sorted("Started" in output for output in outputs) == [False, False, False, True], outputs
    assert [start.returncode for start in starts] == [0] * 4


def test_a_failed_start_shows_the_cause_of_this_run(shell, node, tmp_path):
    (tmp_path / "b.log").write_text("an earlier run\n")
    with socket.create_server(node.address("stomp")):
        output = shell.run("start", "--config", node.configuration, "--log-file", "b.log", status=1)
    assert "failed to start" in output and "in use" in output and "an earlier run" not in output
    assert list(shell.state.glob("*.pid")) == []


def test_a_refused_restart_leaves_the_broker_running(shell, node):
    options = ("--config", node.configuration, "--pid-file", "b.pid")
    pid = pid_in(shell.run("restart", *options, "--directory=elsewhere"))
    assert "was started with --directory:" in shell.run("restart", *options, status=1)
    options += ("--directory", "elsewhere")
    assert "--log-file" in shell.run("restart", *options, "--log-file", "one", status=1)
    node.configuration.write_text("stmop = 1\n")
    assert "stmop" in shell.run("restart", *options, status=2)
    assert is_running(pid)


def test_a_reused_pid_is_never_signalled(shell, node, tmp_path):
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as bystander:
        (tmp_path / "b.pid").write_text(f"{bystander.pid}\n")
        assert "No broker is running" in shell.run("stop", "--pid-file", "b.pid", "--force")
        shell.run("restart", "--config", node.configuration, "--pid-file", "b.pid")
        assert bystander.poll() is None


@pytest.mark.long
def test_a_locked_pid_file_of_another_machine_is_refused(shell, tmp_path):
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as bystander, (tmp_path / "held").open("w") as file:
        print(bystander.pid, file=file, flush=True)
        fcntl.flock(file, fcntl.LOCK_EX)
        assert "names no broker here" in shell.run("stop", "--pid-file", "held", status=1)
        assert bystander.poll() is None


def test_mistyped_paths_destroy_nothing(shell, node, tmp_path):
    before = node.configuration.read_text()
    (tmp_path / "link").symlink_to(node.configuration)
    for option, value, reason in [
        ("--pid-file", node.configuration, "other than a process id"),
        ("--pid-file", "link", "symbolic link"),
        ("--log-file", node.configuration, "cannot also be the log file"),
    ]:
        assert reason in shell.run("start", "--config", node.configuration, option, value, status=1)
    assert node.configuration.read_text() == before
    os.mkfifo(tmp_path / "pipe")
    assert "not a regular file" in shell.run("start", "--config", "pipe", status=1)


def test_a_hung_broker_is_killed_only_by_force(shell, node, tmp_path):
    pid = pid_in(shell.run("start", "--config", node.configuration, "--log-file", "b.log"))
    os.kill(pid, signal.SIGSTOP)
    stop = ("stop", "--config", node.configuration, "--timeout", "50ms")
    assert "--force" in shell.run(*stop, status=1)
    assert is_running(pid)
    assert "Killed" in shell.run(*stop, "--force")
    assert not is_running(pid)
    assert "SIGKILL" in (tmp_path / "b.log").read_text().splitlines()[-1]


def test_a_broker_outlives_its_log_collector(shell, node):
    pid = pid_in(shell.run("start", "--config", node.configuration))
    parent = int(re.search(r"PPid:\s*(\d+)", Path(f"/proc/{pid}/status").read_text())[1])
    assert "--run-as=collector" in Path(f"/proc/{parent}/cmdline").read_text()
    os.kill(parent, signal.SIGKILL)
    send(node, "without a log")
    assert f"Stopped the broker (pid {pid})" in shell.run("stop", "--config", node.configuration)
    shell.run("start", "--config", node.configuration)
    assert receive(node) == b"without a log"


def test_a_node_that_waits_for_zookeeper_keeps_running(shell, tmp_path):
    (port,) = free_ports(1)
    node = Standalone(tmp_path, f'zk_address = "127.0.0.1:{port}"\nbind = "tcp://127.0.0.1:0"')
    output = shell.run("start", "--config", node.configuration, "--timeout", "500ms", status=1)
    assert "is not ready after 500ms" in output
    assert "Stopped" in shell.run("stop", "--config", node.configuration)


def test_a_standby_counts_as_started(shell, tmp_path):
    for name in ("a", "b"):
        node = Standalone(tmp_path / name, f'node = "{name}"\nstore = "shared"\nshared_directory = "{tmp_path}/shared"')
        shell.run("start", "--config", node.configuration, "--log-file", f"{name}.log")
    until("it is a standby", lambda: "standby: the lock is held by a" in (tmp_path / "b.log").read_text())


def test_the_log_is_rotated(shell, node, tmp_path):
    rotation = ("--log-file", "logs/b.log", "--log-file-bytes-max", "1KiB", "--log-files-kept", 2)
    shell.run("start", "--config", node.configuration, "--log-format", "json", *rotation)
    for _ in range(20):
        assert node.request("POST", "/api/v1/reload", {}).status == 200
    shell.run("stop", "--config", node.configuration)
    files = {path.name: path.read_text() for path in (tmp_path / "logs").iterdir()}
    assert sorted(files) == ["b.log", "b.log.1", "b.log.2"]
    assert all(len(text) <= 1024 and re.fullmatch(r"(\{.*\}\n)+", text) for text in files.values()), files
    assert "stopping: SIGTERM" in files["b.log.1"] + files["b.log"]
    assert "starting ReplicaMQ" not in "".join(files.values())
