"""A JVM that starts and stops brokers of Debian's ActiveMQ on request."""

import subprocess
from collections.abc import Mapping
from pathlib import Path

from support.activemq.broker import HOME
from support.java.classes import Classes

LIBRARIES = f"{HOME}/lib/*:{HOME}/lib/optional/*"
# Debian's broker does not link the libraries of its MQTT connector.
MQTT = ":".join(f"/usr/share/java/{name}.jar" for name in ("mqtt-client", "hawtdispatch", "hawtdispatch-transport"))
# Nor those with which it renders advisories for STOMP clients.
XSTREAM = "/usr/share/java/xstream.jar:/usr/share/java/jettison.jar"
JDBC_JARS = ("postgresql", "mariadb-java-client", "commons-dbcp2")
JDBC = ":".join(f"/usr/share/java/{name}.jar" for name in JDBC_JARS)
CLASSES = Classes([Path(__file__).with_name("BrokerHost.java")], "-proc:none", "-cp", LIBRARIES)


class Host:
    def __init__(self, folder: Path, properties: Mapping[str, str]) -> None:
        """The log goes to `folder`, whose `conf` and `lib/*.jar` are on the class path."""
        CLASSES.compile()
        command = ["java", "-Xmx1g", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]
        command += [f"-D{name}={value}" for name, value in properties.items()]
        libraries = f"{LIBRARIES}:{MQTT}:{XSTREAM}:{JDBC}"
        command += ["-cp", f"{CLASSES.folder}:{folder}/conf:{folder}/lib/*:{libraries}", "BrokerHost"]
        with (folder / "log").open("ab") as log:
            self.process = subprocess.Popen(
                command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True, cwd=folder
            )

    def ask(self, command: str, installation: Path) -> None:
        assert self.process.stdout
        print(command, installation, sep="\t", file=self.process.stdin, flush=True)
        answer = self.process.stdout.readline().strip()
        assert answer == "ok", f"ActiveMQ did not {command}: {answer}"

    def close(self) -> None:
        self.process.kill()
        self.process.communicate()
