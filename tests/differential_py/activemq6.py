"""An installation that ActiveMQ 6 serves, with Jolokia's agent on its admin port."""

import subprocess
from pathlib import Path

from installation import Installation
from support.java import maven
from support.java.launch import java_command

LIBRARIES = (
    *(f"org.apache.activemq:activemq-{it}:6.3.3" for it in ("spring", "kahadb-store", "stomp", "mqtt", "amqp")),
    "org.springframework:spring-context:7.0.9",
    "com.thoughtworks.xstream:xstream:1.4.21",
    "org.codehaus.jettison:jettison:1.5.4",
    "org.jolokia:jolokia-agent-jvm:2.6.0",
)


class ActiveMQ6(Installation):
    def start(self) -> None:
        folders = (f"-Dactivemq.{name}={self.folder / name}" for name in ("conf", "data"))
        command = java_command(Path(__file__).with_name("ActiveMQ6.java"), maven.resolve(*LIBRARIES), *folders)
        command += [str(self.xml), str(self.port("admin"))]
        process = subprocess.Popen(command, cwd=self.folder, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        self.process = self.running.enter_context(process)
        assert process.stdout and b"ready\n" in process.stdout
