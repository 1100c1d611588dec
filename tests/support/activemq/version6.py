"""ActiveMQ 6 from Maven Central, with KahaDB and connectors for OpenWire and AMQP."""

import subprocess
from pathlib import Path
from typing import Self

from cluster_handle import free_ports
from support.java.launch import java_command
from support.java.maven import resolve

VERSION = "6.3.3"
LIBRARIES = (
    *(f"org.apache.activemq:activemq-{name}:{VERSION}" for name in ("broker", "kahadb-store", "amqp")),
    "org.slf4j:slf4j-simple:2.0.17",
)
OPTIONS = ("-Xmx1g", "-Dorg.slf4j.simpleLogger.defaultLogLevel=error")


class ActiveMQ6:
    """It has the addresses and the methods of `support.brokers.servers.Broker` that a restart needs."""

    def __init__(self, folder: Path) -> None:
        folder.mkdir(parents=True, exist_ok=True)
        self.folder = folder
        self.openwire, self.amqp = (("127.0.0.1", port) for port in free_ports(2))
        self.process: subprocess.Popen[str] | None = None

    def start(self) -> Self:
        """Returns when both connectors listen. A second start finds the data of the first."""
        command = java_command(Path(__file__).with_name("Version6.java"), resolve(*LIBRARIES), *OPTIONS)
        command += [str(self.folder / "data"), "tcp://{}:{}".format(*self.openwire)]
        command += ["amqp://{}:{}?transport.transformer=jms".format(*self.amqp)]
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
