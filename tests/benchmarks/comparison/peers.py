"""Starts ActiveMQ 6, a replicated Artemis pair and three Kafka nodes on loopback, from Maven Central."""

import subprocess
import time
from contextlib import ExitStack
from pathlib import Path

from cluster_handle import NotReached, free_ports
from support import ROOT
from support.java import maven
from support.java.classes import Classes

VERSIONS = {"activemq6": "6.3.3", "artemis": "2.40.0", "kafka": "4.4.0"}
LOGGER = "org.slf4j:slf4j-simple:2.0.17"
CLIENTS = (
    LOGGER,
    f"org.apache.activemq:activemq-client:{VERSIONS['activemq6']}",
    "org.apache.artemis:artemis-jakarta-client:2.57.0",
    f"org.apache.kafka:kafka-clients:{VERSIONS['kafka']}",
)
JAVA = ("java", "-Xms1g", "-Xmx1g")
START_SECONDS = 300
KAFKA_CLUSTER_ID = "cmVwbGljYW1xLWJlbmNoLg"


def class_path(sources: list[Path], *artifacts: str) -> str:
    libraries = maven.resolve(*artifacts)
    return f"{Classes(sources, '-proc:none', '-cp', libraries).compile()}:{libraries}"


def client_command() -> list[str]:
    sources = sorted(ROOT.glob("tests/benchmarks/load/peers/*.java"))
    return [*JAVA, "-Dorg.slf4j.simpleLogger.defaultLogLevel=off", "-cp", class_path(sources, *CLIENTS), "Peers"]


def run(*command: object) -> None:
    done = subprocess.run(list(map(str, command)), stdin=subprocess.DEVNULL, capture_output=True, text=True)
    if done.returncode != 0:
        raise NotReached(f"{command[0]} failed: {done.stdout}{done.stderr}")


class Servers:
    """The processes of one broker, which share a log. A method named after a broker returns its clients' port."""

    def __init__(self, folder: Path, stack: ExitStack) -> None:
        folder.mkdir()
        self.folder, self.stack, self.log = folder, stack, folder / "log"
        self.processes: list[subprocess.Popen[bytes]] = []

    def spawn(self, *command: object) -> None:
        with self.log.open("a") as log:
            process = subprocess.Popen(list(map(str, command)), stdout=log, stderr=log, cwd=self.folder)
        self.processes.append(self.stack.enter_context(process))
        self.stack.callback(process.kill)

    def await_log(self, text: str, count: int = 1) -> None:
        deadline = time.monotonic() + START_SECONDS
        while self.log.read_text().count(text) < count:
            if time.monotonic() > deadline or any(it.poll() is not None for it in self.processes):
                raise NotReached(f"{self.folder.name} did not start: {self.log.read_text()[-2000:]}")
            time.sleep(0.2)

    def activemq6(self) -> int:
        (port,) = free_ports(1)
        store = f"org.apache.activemq:activemq-kahadb-store:{VERSIONS['activemq6']}"
        classes = class_path([ROOT / "tests/support/failover/SharedStoreBroker.java"], LOGGER, store)
        self.spawn(*JAVA, "-cp", classes, "SharedStoreBroker", self.folder / "data", port)
        self.await_log(") started")
        return port

    def artemis(self) -> int:
        maven.fetch(self.folder, f"org.apache.activemq:apache-artemis:{VERSIONS['artemis']}:tar.gz:bin", "unpack")
        script, ports = next(self.folder.glob("apache-artemis-*/bin/artemis")), free_ports(2)
        options = "--silent --allow-anonymous --user bench --password bench --host 127.0.0.1 --no-web --java-memory 1G"
        options += " --replicated --clustered --queues bench"
        options += "".join(f" --no-{name}-acceptor" for name in ("amqp", "hornetq", "mqtt", "stomp"))
        for (own, other), role, ready in ((ports, [], "AMQ221007"), (ports[::-1], ["--backup"], "AMQ221024")):
            instance, links = (
                self.folder / str(own),
                ["--default-port", own, "--static-cluster", f"tcp://127.0.0.1:{other}"],
            )
            run("sh", script, "create", *options.split(), *role, *links, instance)
            # By default, it blocks producers on a disk that is 90% full.
            file = instance / "etc/broker.xml"
            file.write_text(file.read_text().replace("<max-disk-usage>90<", "<max-disk-usage>-1<"))
            self.spawn("sh", instance / "bin/artemis", "run")
            self.await_log(ready)
        return ports[0]

    def kafka(self) -> int:
        artifacts = (f"org.apache.kafka:{name}:{VERSIONS['kafka']}" for name in ("kafka_2.13", "kafka-clients"))
        java, clients, controllers = [*JAVA, "-cp", maven.resolve(LOGGER, *artifacts)], free_ports(3), free_ports(3)
        for node in range(3):
            settings = {
                "process.roles": "broker,controller",
                "node.id": node,
                "listeners": f"PLAINTEXT://127.0.0.1:{clients[node]},CONTROLLER://127.0.0.1:{controllers[node]}",
                "controller.listener.names": "CONTROLLER",
                "controller.quorum.voters": ",".join(f"{n}@127.0.0.1:{port}" for n, port in enumerate(controllers)),
                "log.dirs": self.folder / str(node),
                "num.partitions": 8,
                "default.replication.factor": 3,
                "min.insync.replicas": 2,
            }
            file = self.folder / f"{node}.properties"
            file.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
            run(*java, "kafka.tools.StorageTool", "format", "--cluster-id", KAFKA_CLUSTER_ID, "--config", file)
        for file in self.folder.glob("*.properties"):
            self.spawn(*java, "kafka.Kafka", file)
        self.await_log("Kafka Server started", 3)
        return clients[0]
