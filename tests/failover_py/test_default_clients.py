"""The shortest producer and consumer of each library, without options, through a restart, a master kill and a handover.

A program takes `LIBRARY send|receive PORT QUEUE PREFIX COUNT`. A producer sends PREFIX-0 and so on, and prints each
body that its library reports as confirmed. A consumer prints `ready`, and then each body.
"""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from cluster_handle import free_ports, until_answer
from support.brokers.nodes import WAIT_SECONDS, until
from support.brokers.servers import ProtocolCluster
from support.failover.fleet import QPID
from support.java import maven
from support.lacking import Service, not_tested
from test_tutorials import EXAMPLES, compile_go, install

pytestmark = pytest.mark.long

COUNT = 100
# The key and scheme of each library's port.
PORTS = {
    "stomp.py": ("stomp", "tcp"),
    "stompjs": ("stomp", "ws"),
    "proton": ("amqp", "tcp"),
    "rhea": ("amqp", "tcp"),
    "go-amqp": ("amqp", "tcp"),
    "qpid": ("amqp", "tcp"),
    "activemq": ("openwire", "tcp"),
    "paho": ("mqtt", "tcp"),
    "curl": ("admin", "tcp"),
}
# These ask for no receipts, so only a finished run is in their ledger.
UNCONFIRMED = {"stomp.py", "stompjs"}


@pytest.fixture(scope="module")
def commands(tmp_path_factory):
    if not shutil.which("npm") or not shutil.which("curl"):
        not_tested("no Node.js with npm, or no curl")
    folder = shutil.copytree(Path(__file__).with_name("default_clients"), tmp_path_factory.mktemp("clients") / "source")
    install(folder, Service.NPM, "npm", "install", "--ignore-scripts", "--no-audit")
    for name in ("go.mod", "go.sum"):
        shutil.copy(EXAMPLES / "go" / name, folder)
    compile_go(folder, "client.go")
    programs = {
        ("stomp.py", "proton", "paho", "curl"): [sys.executable, folder / "clients.py"],
        ("stompjs", "rhea"): ["node", folder / "clients.js"],
        ("go-amqp",): [folder / "bin/client"],
        ("qpid", "activemq"): [*maven.JAKARTA.java([folder / "JmsClient.java"], QPID), "JmsClient"],
    }
    return {library: [*command, library] for libraries, command in programs.items() for library in libraries}


def restart(cluster):
    cluster.run("stop", quiet=True)
    cluster.run("start", quiet=True)


def kill(cluster):
    cluster.kill_master()


def hand_over(cluster):
    done = cluster.master_node().command("cluster", "transfer")
    assert done.returncode == 0, done.stderr


@pytest.mark.parametrize("event", [restart, kill, hand_over], ids=lambda event: event.__name__)
def test_no_default_client_loses_a_message(commands, stack, tmp_path, event):
    cluster = ProtocolCluster(tmp_path / "cluster")
    for node, port in zip(cluster.members.values(), free_ports(3), strict=True):
        plain = node.key("stomp")
        text = node.configuration.read_text().replace(
            f'stomp = "{plain}"', f'stomp = "{plain},ws://127.0.0.1:{port}"', 1
        )
        node.configuration.write_text(text)
    stack.enter_context(cluster)
    (tmp_path / ".netrc").write_text("default login {} password {}\n".format(*cluster.master_node().login))

    def start(action, queue, count=0, libraries=PORTS):
        master, started = cluster.master_node(), {}
        for library in libraries:
            name = f"{queue}-{library.replace('.', '')}"
            arguments = [action, master.connector(*PORTS[library])[1], name, queue, count]
            with (tmp_path / f"{action}-{queue}-{library}").open("a") as output:
                command = [*commands[library], *map(str, arguments)]
                process = subprocess.Popen(command, stdout=output, env=os.environ | {"HOME": str(tmp_path)})
            started[library] = stack.enter_context(process)
            stack.callback(process.kill)
        return started

    def printed(action, queue, library):
        return set((tmp_path / f"{action}-{queue}-{library}").read_text().split("\n")[:-1])

    def end(programs):
        for process in programs.values():
            process.kill()
            process.wait()

    subscriber = start("receive", "backlog", libraries=["paho"])
    until("the MQTT session exists", lambda: printed("receive", "backlog", "paho"))
    end(subscriber)
    for library, producer in start("send", "backlog", COUNT).items():
        assert producer.wait(WAIT_SECONDS) == 0, library

    consumers = start("receive", "live")
    until("the consumers are ready", lambda: all(printed("receive", "live", library) for library in PORTS))
    producers = start("send", "live", 1_000_000)
    until("messages flow", lambda: all(len(printed("receive", "live", library)) > 20 for library in PORTS))
    event(cluster)
    end(producers)
    # A consumer ends only when it has had the time to print what reached it.
    cluster.heal()
    end(consumers)

    ledgers = {("backlog", library): {f"backlog-{number}" for number in range(COUNT)} for library in PORTS}
    ledgers |= {("live", library): printed("send", "live", library) for library in PORTS.keys() - UNCONFIRMED}
    assert all(len(ledger) >= 20 for ledger in ledgers.values())
    start("receive", "backlog")
    start("receive", "live")

    def missing():
        counts = {key: len(ledger - printed("receive", *key)) for key, ledger in ledgers.items()}
        return {key: count for key, count in counts.items() if count}

    until_answer("every confirmed message has arrived", lambda: [missing()], lambda answer: answer == [{}])
