"""Clients of the HTTP transport: a JVM that runs JMS scenarios, and a tunnel that a test drives request by request."""

import base64
import http.client
import os
import queue
import re
import ssl
import subprocess
import threading
import uuid
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Self
from urllib.parse import urlsplit

from support.brokers.nodes import WAIT_SECONDS, Response

SOURCES = Path(__file__).resolve().parent / "http_transport_java"
JAR_FOLDER = Path("/usr/share/java")
LIBRARIES = [JAR_FOLDER / f"{name}.jar" for name in ("xstream", "httpclient", "httpcore", "commons-logging")]
DEBIAN_CLIENT = [
    JAR_FOLDER / f"{name}.jar"
    for name in (
        "activemq-client",
        "geronimo-jms_1.1_spec",
        "geronimo-j2ee-management-1.1-spec",
        "hawtbuf",
        "slf4j-api",
        "slf4j-nop",
    )
]
QUICK_START = ("-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC")
# XStream reads and writes the private fields of exceptions and collections.
OPENS = [
    f"--add-opens={package}=ALL-UNNAMED"
    for package in ("java.base/java.lang", "java.base/java.util", "java.transaction.xa/javax.transaction.xa")
]
# With an unconfigured Log4j, HttpClient formats every byte for a debug log.
NO_WIRE_LOG = "-Dorg.apache.commons.logging.Log=org.apache.commons.logging.impl.NoOpLog"
TRUSTED = "java.lang,org.apache.activemq,org.fusesource.hawtbuf,com.thoughtworks.xstream.mapper"
PACKAGE = "org.apache.activemq.command."


def activemq_jars() -> list[Path]:
    """ActiveMQ 6's own client from REPLICAMQ_HTTP_CLIENT, a class path. It is empty unless the variable is set."""
    return [Path(jar) for jar in os.environ.get("REPLICAMQ_HTTP_CLIENT", "").split(":") if jar]


class Java:
    """Scenarios.java on `jars`, which hold ActiveMQ 6, or else on Debian's client with our own transport."""

    def __init__(self, folder: Path, jars: Sequence[Path] = ()) -> None:
        self.folder = folder
        self.jms = "jakarta" if jars else "javax"
        self.class_path = ":".join(map(str, [folder, *(jars or DEBIAN_CLIENT), *LIBRARIES]))
        folder.mkdir(parents=True, exist_ok=True)
        for source in SOURCES.glob("*.java"):
            (folder / source.name).write_text(source.read_text().replace("javax.jms", f"{self.jms}.jms"))
        options = [*(f"-J{option}" for option in QUICK_START), "-proc:none", "-encoding", "UTF-8"]
        subprocess.run(["javac", *options, "-cp", self.class_path, *folder.glob("*.java")], check=True)

    def start(self, trusted: str = TRUSTED, options: Sequence[str] = QUICK_START) -> "Scenarios":
        """`trusted` lists the packages whose classes the client accepts from the broker."""
        properties = [f"-Dorg.apache.activemq.SERIALIZABLE_PACKAGES={trusted}", NO_WIRE_LOG]
        return Scenarios(["java", *options, *OPENS, *properties, "-cp", self.class_path, "Scenarios"])


class Scenarios:
    """A running JVM."""

    def __init__(self, command: Sequence[str]) -> None:
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.answers: queue.Queue[str] = queue.Queue()
        threading.Thread(target=self.read, daemon=True).start()

    def read(self) -> None:
        assert self.process.stdout
        for line in self.process.stdout:
            if line.startswith("= "):
                self.answers.put(line[2:].strip())
        self.answers.put("failed because the JVM has ended")

    def attempt(self, scenario: str, url: str = "-", name: object = "-", *arguments: object) -> str:
        """Returns `ok RESULT` or `failed EXCEPTION`."""
        print(scenario, url, name, *arguments, file=self.process.stdin, flush=True)
        try:
            return self.answers.get(timeout=4 * WAIT_SECONDS)
        except queue.Empty:
            self.process.kill()
            return "failed to end in time"

    def run(self, scenario: str, url: str = "-", name: object = "-", *arguments: object) -> str:
        answer = self.attempt(scenario, url, name, *arguments)
        assert answer.startswith("ok "), f"{scenario}: {answer}"
        return answer[3:]

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.process.kill()
        self.process.wait()


def command(kind: str, fields: str = "") -> bytes:
    """A command that requires a response. `@` in `fields` stands for the package."""
    return f"<@{kind}><responseRequired>true</responseRequired>{fields}</@{kind}>".replace("@", PACKAGE).encode()


def body_of(dispatch: str) -> bytes:
    found = re.search(r"<content><data>(.*?)</data>", dispatch)
    assert found, dispatch
    return base64.b64decode(found[1])


class Tunnel:
    """Uses a new socket for each request, as a proxy may, and keeps the cookies."""

    def __init__(self, url: str, tls: ssl.SSLContext | None = None) -> None:
        self.address, self.tls = urlsplit(url).netloc, tls
        self.id = f"ID:{uuid.uuid4()}"
        self.cookies: dict[str, str] = {}
        self.sent = 0

    def socket(self) -> http.client.HTTPConnection:
        if self.tls:
            return http.client.HTTPSConnection(self.address, timeout=WAIT_SECONDS, context=self.tls)
        return http.client.HTTPConnection(self.address, timeout=WAIT_SECONDS)

    def headers(self) -> dict[str, str]:
        return {"clientID": self.id, "Cookie": "; ".join(f"{key}={value}" for key, value in self.cookies.items())}

    def request(self, method: str, body: bytes | None = None, headers: Mapping[str, str] | None = None) -> Response:
        connection = self.socket()
        try:
            connection.request(method, "/", body, {**self.headers(), **(headers or {})})
            response = connection.getresponse()
            if cookie := re.match(r"([^=]+)=([^;]+)", response.headers.get("Set-Cookie", "")):
                self.cookies[cookie[1]] = cookie[2]
            return Response(response.status, response.headers, response.read())
        finally:
            connection.close()

    def post(self, body: bytes) -> None:
        response = self.request("POST", body)
        assert response.status == 200, response.text

    def receive(self, kind: str) -> str:
        """Skips commands until one of this kind arrives."""
        for _ in range(20):
            response = self.request("GET")
            assert response.status == 200, response.text
            xml = response.body[4:].decode()
            if xml.startswith(f"<{PACKAGE}{kind}>"):
                return xml
            assert "<exception" not in xml, xml
        raise AssertionError(f"no {kind} arrived")

    def log_in(self) -> Self:
        assert self.request("HEAD").status == 200
        fields = f"<connectionId><value>{self.id}</value></connectionId><clientId>{self.id}</clientId>"
        self.post(command("ConnectionInfo", fields))
        self.receive("Response")
        return self

    def ids(self, name: str) -> str:
        return f"<{name}><connectionId>{self.id}</connectionId><sessionId>1</sessionId><value>1</value></{name}>"

    def message(self, destination: str, body: bytes) -> bytes:
        self.sent += 1
        return command(
            "ActiveMQBytesMessage",
            f"<messageId>{self.ids('producerId')}<producerSequenceId>{self.sent}</producerSequenceId></messageId>"
            '<producerId reference="../messageId/producerId"/><persistent>true</persistent>'
            f'<destination class="@ActiveMQQueue"><string>{destination}</string><null/></destination>'
            f"<content><data>{base64.b64encode(body).decode()}</data><length>{len(body)}</length></content>",
        )

    def send(self, destination: str, body: bytes) -> None:
        self.post(self.message(destination, body))
        self.receive("Response")

    def subscribe(self, destination: str) -> Self:
        fields = f'<destination class="@ActiveMQQueue"><string>{destination}</string><null/></destination>'
        info = command("ConsumerInfo", f"{self.ids('consumerId')}{fields}<prefetchSize>10</prefetchSize>")
        self.post(info.replace(b">true<", b">false<"))
        return self
