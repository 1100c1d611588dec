"""Installations in ActiveMQ's layout that run from `conf/activemq.xml`, and the ZooKeeper server that some need."""

import re
import socket
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Self

from cluster_handle import binary, clean_environment, wait_for_port
from support.brokers.nodes import WAIT_SECONDS, Node, until
from support.lacking import not_tested

ZOOKEEPER_PORT = 2181
JETTY = """<beans>
  <bean id="jettyPort" class="org.apache.activemq.web.WebConsolePort" init-method="start">
    <property name="host" value="127.0.0.1"/>
    <property name="port" value="{port}"/>
  </bean>
</beans>
"""


class Installation(Node):
    """One broker. `xml` gets an import of a `jetty.xml` with the console's port."""

    def __init__(self, folder: Path, xml: str, port: int, console: int) -> None:
        super().__init__(folder / "conf/activemq.xml")
        self.port, self.console = port, console
        self.process: subprocess.Popen[bytes] | None = None
        self.configuration.parent.mkdir(parents=True)
        self.configuration.write_text(xml.replace("</beans>", '<import resource="jetty.xml"/></beans>'))
        self.configuration.with_name("jetty.xml").write_text(JETTY.format(port=console))

    def address(self, key: str) -> tuple[str, int]:
        return "127.0.0.1", {"admin": self.console, "openwire": self.port}[key]

    @property
    def login(self) -> tuple[str, str]:
        token = re.search(r'securityToken="(.*?)"', self.configuration.read_text())
        return "admin", token[1] if token else "admin"

    def start(self) -> Self:
        """Returns when the console listens, which it also does on a standby."""
        command = [str(binary()), "serve", "--config", f"xbean:file:{self.configuration}"]
        with self.configuration.with_suffix(".log").open("ab") as log:
            self.process = subprocess.Popen(command, env=clean_environment(), stdout=log, stderr=log)
        until("the console listens", lambda: self.accepts(self.console))
        return self

    def accepts(self, port: int) -> bool:
        assert self.process and self.process.poll() is None, self.log()
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    def is_master(self) -> bool:
        return self.process is not None and self.passes("master") and self.accepts(self.port)

    def passes(self, check: str) -> bool:
        return bool(self.get(f"/health/{check}", login=False).status == 200)

    def kill(self) -> None:
        if process := self.process:
            self.process = None
            process.kill()
            process.wait(WAIT_SECONDS)


def master_of(group: list[Installation]) -> Installation:
    master: Installation = until("a master serves", lambda: next((it for it in group if it.is_master()), None))
    return master


@contextmanager
def zookeeper_on_default_port(folder: Path) -> Iterator[None]:
    """Listens on every address, so the caller must be in a network namespace of its own."""
    jars = [Path("/usr/share/java", name) for name in ("zookeeper.jar", "slf4j-simple.jar")]
    if not all(jar.exists() for jar in jars):
        not_tested("ZooKeeper is missing: run make deps")
    command = ["java", "-Xmx128m", "-XX:TieredStopAtLevel=1", "-Dzookeeper.admin.enableServer=false"]
    command += ["-cp", ":".join(map(str, jars)), "org.apache.zookeeper.server.ZooKeeperServerMain"]
    command += [str(ZOOKEEPER_PORT), str(folder / "data"), "500"]
    with (folder / "log").open("wb") as log, subprocess.Popen(command, stdout=log, stderr=log) as process:
        try:
            wait_for_port(ZOOKEEPER_PORT, process)
            yield
        finally:
            process.kill()
