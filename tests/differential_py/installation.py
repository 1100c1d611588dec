"""One activemq.xml, served by ReplicaMQ or by ActiveMQ."""

import re
import subprocess
from abc import ABC, abstractmethod
from collections.abc import Mapping
from contextlib import ExitStack, closing, suppress
from pathlib import Path
from typing import Any, Self

from cluster_handle import binary, free_ports
from support.activemq.host import Host
from support.activemq.xml_file import activemq_xml
from support.brokers.nodes import WAIT_SECONDS, serve_environment, until
from support.clients.stomp import Client

CONNECTORS = """<transportConnector name="openwire" uri="tcp://127.0.0.1:@openwire@"/>
    <transportConnector name="stomp" uri="stomp://127.0.0.1:@stomp@"/>"""


def is_listening(port: int) -> bool:
    """Does not connect, because scenarios count connections."""
    tables = "".join(path.read_text() for path in Path("/proc/net").glob("tcp*"))
    return re.search(rf":{port:04X} 0+:0000 0A", tables) is not None


class Installation(ABC):
    def __init__(self, folder: Path) -> None:
        self.folder, self.conf = folder, folder / "conf"
        self.xml = self.conf / "activemq.xml"
        self.conf.mkdir(parents=True)
        # Java's system properties, which are `-D` options here. With any, ActiveMQ gets a JVM of its own.
        self.properties: dict[str, str] = {}
        self.ports: dict[str, int] = {}
        self.connector_ports: list[int] = []
        self.running = ExitStack()
        # None for an ActiveMQ in the shared JVM.
        self.process: subprocess.Popen[Any] | None = None

    def port(self, name: str) -> int:
        if name not in self.ports:
            [self.ports[name]] = free_ports(1)
        return self.ports[name]

    def address(self, name: str) -> tuple[str, int]:
        return "127.0.0.1", self.port(name)

    @property
    def url(self) -> str:
        return f"tcp://127.0.0.1:{self.port('openwire')}"

    def serve(self, content: str = "", connectors: str = CONNECTORS, beans: str = "", **attributes: str) -> Self:
        """Writes the file and starts the broker. `@name@` stands for a free port, and `attributes` go to <broker>."""
        xml = activemq_xml(content, connectors, beans, **{"brokerName": self.folder.name} | attributes)
        self.xml.write_text(re.sub(r"@(\w+)@", lambda found: str(self.port(found[1])), xml))
        self.connector_ports = [self.port(name) for name in re.findall(r' uri="(?!udp)[^"]*?@(\w+)@', connectors)]
        self.start()
        return self

    def stomp(self, **options: Any) -> Client:
        """A connection that ends when the broker stops."""
        return self.running.enter_context(closing(Client(self.address("stomp"), **options)))

    @abstractmethod
    def start(self) -> None: ...

    def stop(self) -> None:
        self.running.close()

    def kill(self) -> None:
        assert self.process, "ActiveMQ needs a JVM of its own: set a property"
        self.process.kill()
        self.process.wait()
        with suppress(BrokenPipeError):
            self.stop()

    def restart(self) -> None:
        self.stop()
        self.start()


def options(properties: Mapping[str, str]) -> list[str]:
    return [f"--property={name}={value}" for name, value in properties.items()]


class ReplicaMQ(Installation):
    def start(self) -> None:
        command = [str(binary()), "serve", "--config", str(self.xml), "--admin", f"127.0.0.1:{self.port('admin')}"]
        command += options(self.properties)
        with (self.folder / "log").open("ab") as log:
            process = subprocess.Popen(command, env=serve_environment(self.xml), stdout=log, stderr=log)
        self.process = process
        self.running.callback(process.kill)
        self.running.callback(process.wait, WAIT_SECONDS)
        self.running.callback(process.terminate)
        until("the ports open", lambda: process.poll() is not None or all(map(is_listening, self.connector_ports)))
        assert process.poll() is None, (self.folder / "log").read_text()


class ActiveMQ(Installation):
    def __init__(self, folder: Path, shared_host: Host) -> None:
        super().__init__(folder)
        self.shared_host = shared_host

    def start(self) -> None:
        host = self.shared_host
        if self.properties:
            host = self.running.enter_context(closing(Host(self.folder, self.properties)))
            self.process = host.process
        host.ask("start", self.folder)
        self.running.callback(host.ask, "stop", self.folder)
