"""Debian's ActiveMQ as a process of our own: what we compare ourselves with."""

import os
import subprocess
from pathlib import Path

from cluster_handle import NotReached, free_ports, wait_for_port
from support.java.launch import QUICK_START

HOME = Path("/usr/share/activemq")

# As it comes, without anything that costs time and that we do not have: for comparisons.
PLAIN = """<beans xmlns="http://www.springframework.org/schema/beans"
  xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance"
  xsi:schemaLocation="http://www.springframework.org/schema/beans http://www.springframework.org/schema/beans/spring-beans-2.0.xsd
  http://activemq.apache.org/schema/core http://activemq.apache.org/schema/core/activemq-core.xsd">
  <broker xmlns="http://activemq.apache.org/schema/core" useJmx="false" brokerName="localhost" dataDirectory="{folder}/data">
    <persistenceAdapter><kahaDB directory="{folder}/data/kahadb"/></persistenceAdapter>
    <transportConnectors>
      <transportConnector name="openwire" uri="tcp://127.0.0.1:{openwire}"/>
      <transportConnector name="stomp" uri="stomp://127.0.0.1:{stomp}"/>
    </transportConnectors>
  </broker>
</beans>
"""


class ActiveMQ:
    """One broker. Its configuration is XML in which {folder} and the {names} of its connectors' ports are put in."""

    def __init__(self, folder: Path, configuration: str, heap: str, *connectors: str):
        if not HOME.exists():
            raise NotReached("no ActiveMQ to compare with: apt-get install activemq")
        self.folder, self.heap = folder, heap
        self.ports = dict(zip(connectors, free_ports(len(connectors))))
        (folder / "conf").mkdir(parents=True)
        (folder / "conf/activemq.xml").write_text(configuration.format(folder=folder, **self.ports))

    def add_stomp_transformations(self) -> None:
        """They need libraries that Debian's broker lacks."""
        (self.folder / "lib").mkdir()
        for jar in ("xstream.jar", "jettison.jar"):
            (self.folder / "lib" / jar).symlink_to(Path("/usr/share/java") / jar)

    def start(self) -> None:
        """Returns once it takes clients. A second start finds the data of the first."""
        properties = {"home": HOME, "base": self.folder, "conf": self.folder / "conf", "data": self.folder / "data"}
        command = ["java", f"-Xms{self.heap}", f"-Xmx{self.heap}", "-Dorg.apache.activemq.UseDedicatedTaskRunner=true"]
        # Benchmarks need the optimizing compiler.
        command += QUICK_START if "PYTEST_CURRENT_TEST" in os.environ else ()
        command += [f"-Dactivemq.{key}={value}" for key, value in properties.items()]
        command += ["-jar", str(HOME / "bin/activemq.jar"), "start"]
        with (self.folder / "log").open("ab") as log:
            self.process = subprocess.Popen(command, stdout=log, stderr=log, cwd=self.folder)
        for port in self.ports.values():
            wait_for_port(port, self.process)

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def stop(self) -> None:
        self.process.terminate()
        self.process.wait()
