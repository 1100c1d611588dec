"""Clients for ActiveMQ's HTTP routes, a broker with users, and a real Jolokia in front of Debian's ActiveMQ."""

import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from urllib.parse import quote

from cluster_handle import free_ports
from support.brokers.nodes import WAIT_SECONDS, Node, Standalone
from support.java.launch import java_command
from support.lacking import not_tested

DOMAIN = "org.apache.activemq"
JARS = [
    Path("/usr/share/java") / f"{jar}.jar"
    for jar in (
        *(f"activemq-{part}" for part in ("broker", "client", "stomp", "openwire-legacy")),
        *(f"jackson-{part}" for part in ("core", "databind", "annotations")),
        *(f"jetty9-{part}" for part in ("server", "servlet", "http", "io", "util", "util-ajax", "security")),
        *("geronimo-jms_1.1_spec", "geronimo-j2ee-management-1.1-spec", "hawtbuf", "slf4j-api", "slf4j-nop"),
        *("jolokia-core", "json-simple", "servlet-api"),
    )
]
USERS = {"viewer": "monitors", "worker": "operators", "shop": "shops", "billing": "shops"}
GUARDED = """
security_token = "a-token-for-these-tests"
users_properties = "{folder}/users.properties"
groups_properties = "{folder}/groups.properties"
monitor_groups = "monitors"
operator_groups = "operators"
[[permission]]
queue = ">"
read = ["operators", "monitors"]
write = ["operators", "monitors"]
admin = ["operators", "monitors"]
[[permission]]
topic = "shop.>"
read = ["shops"]
write = ["shops"]
admin = ["shops"]
"""
# A link or an image on another site, and the same from a browser that sends no Fetch Metadata or Referer.
FORGED = ({"Sec-Fetch-Site": "cross-site"}, {"User-Agent": "Mozilla/5.0"})


def with_users(folder: Path) -> Standalone:
    """Each of `USERS` has the password `secret`."""
    broker = Standalone(folder, GUARDED.format(folder=folder))
    (folder / "users.properties").write_text("".join(f"{user}=secret\n" for user in USERS))
    members = {group: ",".join(user for user in USERS if USERS[user] == group) for group in USERS.values()}
    (folder / "groups.properties").write_text("".join(f"{group}={users}\n" for group, users in members.items()))
    return broker


class Jolokia:
    """Requests to one node. `options` are those of `Node.request`."""

    def __init__(self, node: Node, **options: Any) -> None:
        self.node, self.options = node, options
        (self.broker,) = self.get(f"search/{DOMAIN}:type=Broker,brokerName=*")["value"]

    def queue(self, name: str, kind: str = "Queue") -> str:
        return f"{self.broker},destinationType={kind},destinationName={name}"

    def get(self, path: str, query: str = "") -> Any:
        response = self.node.get(f"/api/jolokia/{quote(path, safe='/!:=,*()')}?{query}", **self.options)
        assert response.status == 200, response.text
        return response.json()

    def post(self, body: Any, query: str = "") -> Any:
        options = {"headers": {"Content-Type": "application/json"}, **self.options}
        response = self.node.request("POST", f"/api/jolokia/?{query}", body, **options)
        assert response.status == 200, response.text
        return response.json()

    def read(self, mbean: str, attribute: Any = None) -> Any:
        return value_of(self.post({"type": "read", "mbean": mbean, "attribute": attribute}))

    def attempt(self, mbean: str, operation: str, *arguments: Any) -> Any:
        """The whole response. In a signature, `S` stands for `java.lang.String`."""
        name, bracket, types = operation.partition("(")
        operation = name + bracket + types.replace("S", "java.lang.String")
        return self.post({"type": "exec", "mbean": mbean, "operation": operation, "arguments": arguments})

    def execute(self, mbean: str, operation: str, *arguments: Any) -> Any:
        return value_of(self.attempt(mbean, operation, *arguments))


def value_of(response: Any) -> Any:
    assert response["status"] == 200, response
    return response["value"]


@contextmanager
def reference(folder: Path) -> Iterator[Node]:
    """ActiveMQ with the broker name `localhost`, a memory store and no advisories."""
    if not shutil.which("javac") or not all(jar.exists() for jar in JARS):
        not_tested("ActiveMQ, Jolokia or Jetty is missing: run make deps")
    ports = dict(zip(("admin", "stomp", "openwire"), free_ports(3), strict=True))
    (folder / "ports.toml").write_text("".join(f'{key} = "127.0.0.1:{port}"\n' for key, port in ports.items()))
    command = java_command(Path(__file__).with_name("ReferenceJolokia.java"), ":".join(map(str, JARS)), "-Xmx256m")
    command += map(str, (folder, *ports.values()))
    environment = {**os.environ, "TZ": "UTC"}
    with subprocess.Popen(command, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        try:
            assert process.stdout and process.stdout.readline() == b"ready\n"
            yield Node(folder / "ports.toml")
        finally:
            process.kill()
            process.wait(WAIT_SECONDS)
