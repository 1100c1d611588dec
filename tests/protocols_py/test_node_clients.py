"""Node.js libraries and Spring's STOMP relay come back after a pause, a connection limit and a restart."""

import re
import shutil
import signal
import subprocess
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from support.brokers.nodes import WAIT_SECONDS, until
from support.clients.stomp import Bare, Client
from support.failover.observe import metric
from support.java.launch import java_command
from support.java.maven import resolve
from support.lacking import Service, not_tested, unavailable

SPRING = [f"org.springframework.boot:spring-boot-starter-{it}:4.2.0" for it in ("websocket", "reactor-netty")]
LIMITS = {"": "connections_refused_total", '[[quota]]\nuser = "*"\n': 'quota_refusals_total{resource="connections"}'}
pytestmark = [pytest.mark.long, pytest.mark.timeout(600)]


@pytest.fixture(scope="module")
def worker(tmp_path_factory):
    if not shutil.which("npm"):
        not_tested("no Node.js with npm")
    folder = shutil.copytree(Path(__file__).with_name("node"), tmp_path_factory.mktemp("node") / "project")
    done = subprocess.run(
        ["npm", "install", "--ignore-scripts", "--no-audit"], cwd=folder, capture_output=True, text=True
    )
    if re.search("ENOTFOUND|EAI_AGAIN|ECONNREFUSED", done.stderr):
        unavailable(Service.NPM)
    assert done.returncode == 0, done.stderr
    return ["node", folder / "worker.js"]


@pytest.mark.parametrize(("table", "refusals"), LIMITS.items(), ids=["broker", "quota"])
def test_every_library_returns(start_broker, worker, tmp_path, table, refusals):
    relay = java_command(Path(__file__).with_name("StompRelay.java"), resolve(*SPRING))
    broker = start_broker(table + "connections_max = 7", tls=True)
    addresses = {"mqtt3": broker.mqtt, "mqtt5": broker.mqtt, "rhea": broker.amqp, "stompit": broker.stomp}
    addresses |= {"stompjs": broker.connector("mqtt", "ws"), "spring": broker.stomp}

    def all_receive(text):
        def has_arrived():
            assert [name for name, it in workers.items() if it.poll() is not None] == []
            client.send("/topic/t", text)
            return all(text in (tmp_path / name).read_text() for name in workers)

        with closing(Client(broker.stomp)) as client:
            until(f"all receive {text}", has_arrived)

    with ExitStack() as stack:
        workers = {}
        for name, (_, port) in addresses.items():
            with (tmp_path / name).open("w") as output:
                command = relay if name == "spring" else [*worker, name]
                workers[name] = stack.enter_context(subprocess.Popen([*command, str(port)], stdout=output))
            stack.callback(workers[name].kill)
        all_receive("at first")
        for it in workers.values():
            it.send_signal(signal.SIGSTOP)
        until("all have timed out", lambda: not metric(broker, "connections"))

        def is_full():
            fillers.enter_context(Bare(broker.stomp)).send(b"CONNECT\n\n\0")
            return metric(broker, "connections") == 7

        with ExitStack() as fillers:
            until("the table is full", is_full)
            refused = metric(broker, refusals)
            for it in workers.values():
                it.send_signal(signal.SIGCONT)
            until("they have retried", lambda: metric(broker, refusals) > refused + 30)
        until("a slot is free", lambda: metric(broker, "connections") < 7)
        all_receive("after the refusals")
        broker.kill()
        broker.start()
        all_receive("after the restart")


def test_jolokias_client_gets_values(start_broker, worker):
    _, port = start_broker('compatibility = "activemq"').address("admin")
    assert subprocess.check_output([*worker, "jolokia", str(port)], timeout=WAIT_SECONDS) == b"replicamq\n"
