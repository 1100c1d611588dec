"""ActiveMQ 6 from Maven Central, with KahaDB and a stock connector for each protocol."""

import subprocess
from pathlib import Path
from typing import Self

from cluster_handle import free_ports
from support.java.launch import java_command
from support.java.maven import resolve

VERSION = "6.3.3"
CONNECTORS = ("amqp", "stomp", "mqtt")
LIBRARIES = (
    *(f"org.apache.activemq:activemq-{name}:{VERSION}" for name in ("broker", "kahadb-store", *CONNECTORS)),
    "org.slf4j:slf4j-simple:2.0.17",
)
OPTIONS = ("-Xmx1g", "-Dorg.slf4j.simpleLogger.defaultLogLevel=error")


class ActiveMQ6:
    """It has the addresses and the methods of `support.brokers.servers.Broker` that a restart needs.

    `amqp` is the connector with `transformer`. `transformers` has one for each; that of `native` has no option.
    """

    def __init__(self, folder: Path, transformer: str = "native", has_scheduler: bool = False) -> None:
        folder.mkdir(parents=True, exist_ok=True)
        self.folder = folder
        self.options = (*OPTIONS, f"-Dscheduler={has_scheduler}")
        self.openwire, self.stomp, self.mqtt, *amqp = (("127.0.0.1", port) for port in free_ports(6))
        self.transformers = dict(zip(("native", "jms", "raw"), amqp, strict=True))
        self.amqp = self.transformers[transformer]
        self.process: subprocess.Popen[str] | None = None

    def start(self) -> Self:
        """Returns when all connectors listen. A second start finds the data of the first."""
        command = java_command(Path(__file__).with_name("Version6.java"), resolve(*LIBRARIES), *self.options)
        command += [str(self.folder / "data"), "tcp://{}:{}".format(*self.openwire)]
        command += ["stomp://{}:{}".format(*self.stomp), "mqtt://{}:{}".format(*self.mqtt)]
        for name, (host, port) in self.transformers.items():
            command.append(f"amqp://{host}:{port}" + ("" if name == "native" else f"?transport.transformer={name}"))
        path = self.folder / "activemq.log"
        with path.open("a") as log:
            pipe = subprocess.PIPE
            self.process = subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=log, text=True)
        assert self.process.stdout
        assert self.process.stdout.readline() == "started\n", path.read_text()[-4000:]
        return self

    def kill(self) -> None:
        if self.process:
            self.process.kill()
            self.process.communicate()
            self.process = None

    def __enter__(self) -> Self:
        return self.start()

    def __exit__(self, *_: object) -> None:
        self.kill()
