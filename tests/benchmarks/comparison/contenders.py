"""Starts each broker on loopback when it is first needed, and stops it when it is no longer."""

import os
import re
import shutil
import signal
import socket
import subprocess
import tomllib
from collections.abc import Collection
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from pathlib import Path
from unittest import mock

from benchmarks import standalone
from benchmarks.blocking_stomp import Stomp
from benchmarks.comparison import peers
from benchmarks.comparison.counters import family
from benchmarks.comparison.generators import compile_program
from benchmarks.comparison.plan import SLOW, SLOW_SYNC_US, Load
from benchmarks.jetstream import JetStream, supported_version
from benchmarks.rabbitmq import START_SECONDS, VIRTUAL_HOST, RabbitMQ
from cluster_handle import LocalCluster, NotReached, free_ports, wait_for_port
from support.activemq.broker import PLAIN, ActiveMQ

CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "replicamq"
PASSWORD = "benchmark"
ACTIVEMQ_HEAP = "512M"
ACTIVEMQ_TLS = """<sslContext><sslContext keyStore="{store}" keyStorePassword="{password}"/></sslContext>
    <transportConnectors>
      <transportConnector name="ssl" uri="ssl://127.0.0.1:{{ssl}}"/>"""


@dataclass(frozen=True)
class Contender:
    """`ports` are by client and use of TLS. ReplicaMQ's master is the first of `pids`."""

    ports: dict[tuple[str, bool], int]
    pids: list[int]
    protocol: str = "stomp"
    version: str = ""


def make_certificate(folder: Path) -> tuple[Path, Path, Path]:
    """A self-signed certificate for loopback, its key, and a PKCS #12 store with both."""
    # With RSA, the handshakes of a short run would be a noticeable part of its CPU time.
    request = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc"
    request += " -subj /CN=localhost -addext subjectAltName=IP:127.0.0.1"
    export = f"pkcs12 -export -in broker.pem -inkey broker.key -passout pass:{PASSWORD} -out broker.p12"
    for command in (f"{request} -keyout broker.key -out broker.pem", export):
        subprocess.run(["openssl", *command.split()], cwd=folder, check=True, capture_output=True)
    return folder / "broker.pem", folder / "broker.key", folder / "broker.p12"


class Contenders:
    def __init__(self, folder: Path, nats_server: Path | None = None) -> None:
        self.folder, self.nats_server = folder, nats_server
        self.running: dict[str, Contender] = {}
        self.stacks: dict[str, ExitStack] = {}
        self.certificate, self.key, self.store = make_certificate(folder)

    def get(self, name: str) -> Contender:
        if name not in self.running:
            with ExitStack() as stack:
                stack.callback(shutil.rmtree, self.folder / name, ignore_errors=True)
                self.running[name] = self.start(name, self.folder / name, stack)
                self.stacks[name] = stack.pop_all()
        return self.running[name]

    def keep_only(self, names: Collection[str] = ()) -> None:
        with ExitStack() as stack:
            for name in set(self.running) - set(names):
                del self.running[name]
                stack.push(self.stacks.pop(name))

    def start(self, name: str, folder: Path, stack: ExitStack) -> Contender:
        if name.startswith(SLOW):
            return self.with_slow_syncs(name.removeprefix(SLOW), folder, stack)
        match name.rsplit("-", 1):
            case ["cluster"]:
                return self.cluster(folder, stack, "")
            case ["io-threads", count]:
                return self.cluster(folder, stack, f"io_threads = {count}\n")
            case ["single"]:
                return self.single(folder, stack)
            case ["single", count]:
                return self.single(folder, stack, f"--io-threads={count}")
            case _ if name in peers.VERSIONS:
                servers = peers.Servers(folder, stack)
                ports = {("own", False): getattr(servers, name)()}
                return Contender(ports, [it.pid for it in servers.processes], name, peers.VERSIONS[name])
            case ["floor", nodes]:
                return self.floor(folder, stack, int(nodes))
            case ["nats"] | ["nats", "sync"]:
                return self.nats(folder, stack, syncs_always=name == "nats-sync")
        starts = {"activemq": self.activemq, "rabbitmq": self.rabbitmq}
        return starts[name](folder, stack)

    def with_slow_syncs(self, name: str, folder: Path, stack: ExitStack) -> Contender:
        library = str(compile_program("pause_sync", self.folder, "-shared", "-fPIC", f"-DPAUSE_US={SLOW_SYNC_US}"))
        with mock.patch.dict(os.environ, LD_PRELOAD=library):
            contender = self.start(name, folder, stack)
        # A statically linked binary ignores LD_PRELOAD, and would win with the disk's own syncs.
        if not all(library in Path(f"/proc/{pid}/maps").read_text() for pid in contender.pids):
            raise NotReached(f"{name} did not load {library}, so its syncs would not be slow")
        return contender

    def cluster(self, folder: Path, stack: ExitStack, settings: str) -> Contender:
        cluster, common = LocalCluster(folder), folder.with_suffix(".toml")
        common.write_text(f'tls_certificate = "{self.certificate}"\ntls_key = "{self.key}"\n{settings}')
        cluster.run("configure", str(common))
        for path in folder.glob("node-*.toml"):
            text = path.read_text()
            uris = tomllib.loads(text)
            # TLS takes the ports of the two protocols that are not measured.
            for key, spare in (("stomp", "amqp"), ("openwire", "mqtt")):
                both = f"{uris[key]},{uris[spare].replace('tcp', 'ssl')}"
                text = text.replace(f'"{uris[spare]}"', '"none"').replace(f'"{uris[key]}"', f'"{both}"')
            path.write_text(text)
        stack.callback(cluster.run, "stop", quiet=True)
        try:
            cluster.run("start", quiet=True)
        except subprocess.CalledProcessError as failure:
            raise NotReached("the cluster did not start") from failure
        node = folder / cluster.complete()["master"].replace("broker", "node")
        configuration = tomllib.loads(node.with_suffix(".toml").read_text())
        ports = {
            (client, uri.startswith("ssl")): int(uri.rsplit(":", 1)[1])
            for client, key in (("lean", "stomp"), ("jms", "openwire"), ("own", "openwire"))
            for uri in configuration[key].split(",")
        }
        master = int(node.with_suffix(".pid").read_text())
        return Contender(ports, sorted(cluster.pids(), key=lambda pid: pid != master))

    def single(self, folder: Path, stack: ExitStack, *flags: str) -> Contender:
        process, port, _ = standalone.serve(folder, *flags)
        stack.callback(standalone.stop, process)
        return Contender({(client, False): port for client in ("lean", "jms", "own")}, [process.pid])

    def floor(self, folder: Path, stack: ExitStack, nodes: int) -> Contender:
        folder.mkdir(exist_ok=True)
        (port,) = free_ports(1)
        command = [compile_program("floor", self.folder, "-pthread"), port, folder, nodes - 1]
        process = stack.enter_context(subprocess.Popen(list(map(str, command))))
        stack.callback(process.kill)
        wait_for_port(port, process)
        return Contender({("lean", False): port}, family([process.pid]))

    def activemq(self, folder: Path, stack: ExitStack) -> Contender:
        configuration = PLAIN.replace("<transportConnectors>", ACTIVEMQ_TLS.format(store=self.store, password=PASSWORD))
        activemq = ActiveMQ(folder, configuration, ACTIVEMQ_HEAP, "openwire", "ssl", "stomp")
        stack.callback(activemq.kill)
        activemq.start()
        ports = {("jms", False): activemq.ports["openwire"], ("jms", True): activemq.ports["ssl"]}
        package = subprocess.check_output(["dpkg-query", "--show", "--showformat=${Version}", "activemq"], text=True)
        return Contender(ports, [activemq.process.pid], version=re.split("[+-]", package)[0])

    def rabbitmq(self, folder: Path, stack: ExitStack) -> Contender:
        os.environ["PATH"] = f"{CACHE}/rabbitmq/bin:{os.environ['PATH']}"
        rabbitmq, (tls_port,) = RabbitMQ(folder), free_ports(1)
        stack.callback(kill_rabbitmq, rabbitmq)
        rabbitmq.start(
            f"stomp.listeners.ssl.1 = 127.0.0.1:{tls_port}",
            f"ssl_options.certfile = {self.certificate}",
            f"ssl_options.keyfile = {self.key}",
            "ssl_options.verify = verify_none",
        )
        ports = {("lean", False): rabbitmq.ports[0][2], ("lean", True): tls_port}
        # A subscription can fail while another connection is still creating its quorum queue.
        with socket.create_connection(("127.0.0.1", ports["lean", False]), START_SECONDS) as connection:
            Stomp(connection, host=VIRTUAL_HOST).request(f"SUBSCRIBE\nid:1\ndestination:/queue/{Load().queue}\n")
        pids = family([process.pid for process in rabbitmq.processes])
        return Contender(ports, pids, version=rabbitmq.control("version").strip())

    def nats(self, folder: Path, stack: ExitStack, syncs_always: bool) -> Contender:
        assert self.nats_server
        nats = JetStream(folder, self.nats_server, syncs_always)
        stack.callback(nats.stop)
        nats.start()
        nats.create_queue(Load().queue)
        pids = [process.pid for process in nats.processes]
        return Contender({("lean", False): nats.ports[0]}, pids, "nats", supported_version(self.nats_server))


def kill_rabbitmq(rabbitmq: RabbitMQ) -> None:
    """Its data is not needed again, and an orderly shutdown takes many seconds."""
    for pid in family([process.pid for process in rabbitmq.processes]):
        with suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)
    for process in rabbitmq.processes:
        process.wait()
    rabbitmq.stop_port_mapper()
