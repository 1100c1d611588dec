"""Runs each tutorial's last step on a cluster from `cluster init`, and the Python client under load over TLS."""

import re
import shutil
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

import pytest

from cluster_handle import binary, clean_environment
from support.brokers.nodes import WAIT_SECONDS, Standalone, until
from support.manual import example
from support.namespace import network_namespace
from support.services.authority import Authority
from test_tutorials import BUILDS, EXAMPLES, Program

COUNT = 5000
# A sender and a consumer on one connection, so that it reads and writes at the same time.
BUSY_CLIENT = f"""
from messaging import connect
client = connect()
client.connection.subscribe("/queue/busy", id="1", ack="client-individual", headers={{"activemq.prefetchSize": "10"}})
for number in range(10):
    client.connection.send("/queue/busy", str(number))
for number in range({COUNT}):
    message = client.next_frame()
    assert message.body == str(number)
    client.connection.send("/queue/busy", str(number + 10))
    client.connection.ack(message.headers["ack"])
"""


def run_python(address: str, ca: Path) -> subprocess.CompletedProcess[str]:
    variables = clean_environment() | {"BROKERS": address, "BROKER_CA": str(ca)}
    command = [sys.executable, "-Bc", BUSY_CLIENT]
    folder, limit = EXAMPLES / "python", 4 * WAIT_SECONDS
    return subprocess.run(command, cwd=folder, env=variables, capture_output=True, text=True, timeout=limit)


def test_the_python_client_keeps_one_verified_connection(tmp_path: Path) -> None:
    certificate, key = Authority(tmp_path / "ca").issue("broker")
    Authority(tmp_path / "other")
    settings = (
        f'stomp = "ssl://127.0.0.1:61614"\ntls_certificate = "{certificate}"\ntls_key = "{key}"\nstore = "memory"'
    )
    with network_namespace(), Standalone(tmp_path / "broker", settings):
        done = run_python("ssl://127.0.0.1:61614", tmp_path / "ca/ca.pem")
        assert done.returncode == 0, done.stderr
        for host, folder in (("127.0.0.1", "other"), ("localhost", "ca")):
            refused = run_python(f"ssl://{host}:61614", tmp_path / folder / "ca.pem")
            assert refused.returncode == 1 and "certificate verify failed" in refused.stderr


def shell(script: str, folder: Path) -> str:
    variables = clean_environment()
    variables |= {"PATH": f"{binary().parent}:{variables['PATH']}", "XDG_CONFIG_HOME": str(folder / "config")}
    return subprocess.check_output(["bash", "-ec", script], cwd=folder, env=variables, text=True)


def start_cluster(folder: Path, stack: ExitStack) -> None:
    """Follows the guide's section for one machine."""
    output = shell(example("securing-a-cluster.md", "sh", "localhost localhost"), folder)
    [zookeeper] = re.findall(r"(?m)^  (.*\bjava .*)", output)
    brokers = [f"{binary()} serve --config {path}" for path in folder.glob("etc/broker-?.toml")]
    for command in (zookeeper, *brokers):
        process = subprocess.Popen(["bash", "-c", f"exec {command}"], cwd=folder, env=clean_environment())
        stack.callback(stack.enter_context(process).kill)
    shell("replicamq check ready --wait 3m", folder)


def page_variables(language: str, folder: Path) -> dict[str, str]:
    """Runs the page's commands, with the addresses of the cluster on one machine."""
    commands = example(f"tutorial-{language}.md", "sh", "export BROKERS")
    commands = re.sub(
        r"mq(\d)\.example\.com:(\d+)", lambda it: f"localhost:{int(it[2]) + 10 * (int(it[1]) - 1)}", commands
    )
    lines = shell(f"{commands}\nenv", folder).splitlines()
    return dict(line.split("=", 1) for line in lines if line.startswith(("BROKER", "JDK_")))


@pytest.mark.long
def test_every_tutorial_ends_on_the_secured_cluster(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    # The builds need the package registries, which the namespace does not reach.
    programs = {name: build(shutil.copytree(EXAMPLES / name, tmp_path / name)) for name, build in BUILDS.items()}
    monkeypatch.chdir(tmp_path)
    with network_namespace(), ExitStack() as stack:
        start_cluster(tmp_path, stack)
        for name in ("ca.pem", "app-password"):
            shutil.copy(tmp_path / "replicamq-cluster" / name, tmp_path)
        for language, (send, work) in programs.items():
            variables = page_variables(language, tmp_path)
            brokers = variables.pop("BROKERS")
            sender = Program(send, brokers, tmp_path / f"{language}-sender", **variables)
            stack.callback(sender.kill)
            worker = Program(work, brokers, tmp_path / f"{language}-worker", **variables)
            stack.callback(worker.kill)
            order = f"order-{language}"
            sender.feed([order])
            sender.wait_for("confirmed", 1)
            assert sender.finish() == [order]
            until(f"{order} is done", lambda worker=worker, order=order: order in worker.reported("done"))
            worker.kill()
