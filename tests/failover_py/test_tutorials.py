"""Runs the tutorials' programs through a worker crash and a master kill, and compares the pages with the files."""

import os
import re
import shutil
import signal
import subprocess
import sys
from pathlib import Path
from xml.etree import ElementTree

import pytest

from support import ROOT
from support.brokers.nodes import WAIT_SECONDS, until
from support.brokers.servers import ProtocolCluster
from support.clients.stomp import Client
from support.java import classes, maven
from support.lacking import Service, not_tested, unavailable

EXAMPLES = ROOT / "deploy/examples"
PROTOCOLS = {"python": "stomp", "go": "amqp", "node": "amqp", "java": "openwire"}
# The reader's package manager writes these.
LOCK_FILES = {"go.sum", "package-lock.json"}
UNREACHABLE = "ENOTFOUND|EAI_AGAIN|ECONNREFUSED|dial tcp"
POISON = "garbage"
Commands = tuple[list, list]


def install(folder: Path, registry: Service, *command: str) -> None:
    done = subprocess.run(command, cwd=folder, capture_output=True, text=True)
    if done.returncode != 0 and re.search(UNREACHABLE, done.stderr):
        unavailable(registry)
    assert done.returncode == 0, done.stderr


def build_python(folder: Path) -> Commands:
    """The tests' environment already has the client, in the same version."""
    installed = (ROOT / "deploy/requirements.txt").read_text().splitlines()
    assert set((folder / "requirements.txt").read_text().splitlines()) <= set(installed)
    return [sys.executable, folder / "send.py"], [sys.executable, folder / "worker.py"]


def compile_go(folder: Path, *packages: str) -> None:
    go = shutil.which(classes.CACHE.parent / "go/bin/go") or shutil.which("go")
    if not go:
        not_tested("no Go")
    # The first build compiles the standard library, which takes a third less time without optimization.
    flags = ["-buildvcs=false", "-gcflags=all=-N -l -dwarf=false"]
    install(folder, Service.GO_MODULES, go, "build", *flags, "-o", "bin/", *packages)


def build_go(folder: Path) -> Commands:
    compile_go(folder, "./send", "./worker")
    return [folder / "bin/send"], [folder / "bin/worker"]


def build_node(folder: Path) -> Commands:
    if not shutil.which("npm"):
        not_tested("no Node.js with npm")
    install(folder, Service.NPM, "npm", "ci", "--ignore-scripts", "--no-audit")
    return ["node", folder / "send.js"], ["node", folder / "worker.js"]


def build_java(folder: Path) -> Commands:
    dependencies = ElementTree.parse(folder / "pom.xml").findall(".//{*}dependency")
    libraries = maven.resolve(*(":".join(part.text for part in dependency) for dependency in dependencies))
    compiled = classes.Classes(sorted(folder.glob("*.java")), "-proc:none", "-cp", libraries).compile()
    java = ["java", *maven.JVM_OPTIONS, "-cp", f"{compiled}:{libraries}"]
    return [*java, "Send"], [*java, "Worker"]


BUILDS = {"python": build_python, "go": build_go, "node": build_node, "java": build_java}


class Program:
    def __init__(self, command: list, brokers: str, output: Path, **variables: str) -> None:
        self.output = output
        with output.open("w") as file:
            environment = os.environ | variables | {"BROKERS": brokers}
            self.process = subprocess.Popen(command, env=environment, stdin=subprocess.PIPE, stdout=file, bufsize=0)

    def feed(self, orders: list[str]) -> None:
        self.process.stdin.write("".join(f"{order}\n" for order in orders).encode())

    def reported(self, verb: str) -> list[str]:
        return re.findall(rf"^{verb} ([\w-]+).*\n", self.output.read_text(), re.MULTILINE)

    def wait_for(self, verb: str, count: int) -> None:
        until(f"{self.output.name} has printed '{verb}' {count} times", lambda: len(self.reported(verb)) >= count)

    def finish(self) -> list[str]:
        self.process.stdin.close()
        assert self.process.wait(WAIT_SECONDS) == 0
        return self.reported("confirmed")

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()
        self.process.stdin.close()


@pytest.mark.parametrize("language", PROTOCOLS)
def test_every_confirmed_order_is_processed(language, stack, tmp_path):
    send, work = BUILDS[language](shutil.copytree(EXAMPLES / language, tmp_path / language))
    cluster = stack.enter_context(ProtocolCluster(tmp_path / "cluster"))
    scheme = "tcp://" if language == "java" else ""
    brokers = ",".join(f"{scheme}{host}:{port}" for host, port in cluster.addresses(PROTOCOLS[language]))

    def start(name: str, command: list) -> Program:
        program = Program(command, brokers, tmp_path / name)
        stack.callback(program.kill)
        return program

    orders = [f"order-{number}" for number in range(8)]
    sender = start("sender", send)
    sender.feed(orders[:5])
    sender.wait_for("confirmed", 5)

    crashed = start("crashed", work)
    crashed.wait_for("processing", 2)
    crashed.kill()

    worker = start("worker", work)
    worker.wait_for("processing", 1)
    # A frozen master confirms nothing, so the sender has to repeat an order.
    master = cluster.master()["master"]
    cluster.signal(master, signal.SIGSTOP)
    sender.feed([orders[5], POISON, *orders[6:]])
    cluster.kill(master)
    successor = cluster.master_node(besides=master)

    assert sender.finish() == [*orders[:6], POISON, *orders[6:]]
    until("the queue is empty", lambda: cluster.depth("orders") == (0, 0))
    worker.kill()
    assert set(crashed.reported("done") + worker.reported("done")) == set(orders)
    assert set(worker.reported("failed")) == {POISON}
    assert len(worker.reported("failed")) > 1
    assert cluster.depth("ActiveMQ.DLQ") == (1, 0)
    client = Client(successor.stomp)
    stack.callback(client.close)
    client.subscribe("/queue/ActiveMQ.DLQ")
    assert client.bodies(1) == [POISON.encode()]

    # The next master knows the keys. A JMS key is the message ID, which a new process does not repeat.
    again = start("again", send)
    again.feed(orders)
    assert again.finish() == orders
    assert cluster.depth("orders") == (len(orders) if language == "java" else 0, 0)


@pytest.mark.parametrize("language", PROTOCOLS)
def test_the_page_lists_every_file(language):
    page = (ROOT / f"docs/tutorial-{language}.md").read_text()
    listings = dict(re.findall(r"`([\w./]+)`:\n\n```(?!sh\n)\w+\n(.*?)^```$", page, re.MULTILINE | re.DOTALL))
    folder = EXAMPLES / language
    files = [path for path in folder.rglob("*") if path.is_file() and "__pycache__" not in path.parts]
    assert listings == {str(it.relative_to(folder)): it.read_text() for it in files if it.name not in LOCK_FILES}


def test_the_pages_are_generated_from_their_sources(tmp_path):
    subprocess.run([sys.executable, ROOT / "deploy/tutorials/generate", tmp_path], check=True)
    names = [f"tutorial-{example.name}.md" for example in EXAMPLES.iterdir()]
    pages = {name: (ROOT / "docs" / name).read_text() for name in names}
    assert {page.name: page.read_text() for page in tmp_path.iterdir()} == pages, "run `make reference`"
