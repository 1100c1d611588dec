"""Standalone brokers and clusters, with an HTTP client and the command line for each node."""

import base64
import http.client
import json
import os
import re
import signal
import subprocess
import tomllib
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Self

from cluster_handle import WAIT_SECONDS as WAIT_SECONDS
from cluster_handle import LocalCluster, binary, clean_environment, free_ports
from cluster_handle import until as until
from support.brokers.zookeeper import shared_zookeeper

SMALL_SEGMENT = "8MiB"


def uses_small_segments(configuration: str) -> bool:
    """Keeps a test's broker from writing a spare log segment of 64 MiB, unless it has settings for the store.

    Benchmarks keep the default size.
    """
    has_settings = re.search(r"log_segment|log_retention|\bstore =|persisten", configuration)
    return "PYTEST_CURRENT_TEST" in os.environ and not has_settings


def serve_environment(configuration: Path) -> dict[str, str]:
    is_small = uses_small_segments(configuration.read_text())
    return clean_environment() | ({"REPLICAMQ_LOG_SEGMENT_BYTES": SMALL_SEGMENT} if is_small else {})


def replicamq(*arguments: object, stdin: str = "") -> subprocess.CompletedProcess[str]:
    command = [str(binary()), *map(str, arguments)]
    return subprocess.run(
        command, env=clean_environment(), input=stdin, capture_output=True, text=True, timeout=WAIT_SECONDS
    )


@dataclass
class Response:
    status: int
    headers: http.client.HTTPMessage
    body: bytes

    @property
    def text(self) -> str:
        return self.body.decode()

    def json(self) -> Any:
        return json.loads(self.body)


class Node:
    """One broker process, known by its configuration file."""

    def __init__(self, configuration: Path) -> None:
        self.configuration = configuration

    def key(self, name: str) -> Any:
        return tomllib.loads(self.configuration.read_text()).get(name)

    def address(self, key: str) -> tuple[str, int]:
        """The loopback address of the first connector of `admin`, `stomp` or `openwire`."""
        return "127.0.0.1", int(self.key(key).split(",")[0].rsplit(":", 1)[1])

    @property
    def url(self) -> str:
        return "http://{}:{}".format(*self.address("admin"))

    @property
    def login(self) -> tuple[str, str]:
        """The built-in user and its password."""
        file = self.key("security_token_file")
        return "admin", Path(file).read_text().strip() if file else self.key("security_token") or "admin"

    def log(self) -> str:
        return self.configuration.with_suffix(".log").read_text()

    def request(
        self,
        method: str,
        path: str,
        body: bytes | str | Mapping[str, Any] | list[Any] | None = None,
        headers: Mapping[str, str] | None = None,
        login: tuple[str, str] | bool = True,
    ) -> Response:
        """Sends a mapping or list as JSON, and follows no redirect. `login=True` is the built-in user."""
        sent = {}
        if login:
            pair = ":".join(self.login if login is True else login)
            sent["Authorization"] = "Basic " + base64.b64encode(pair.encode()).decode()
        if isinstance(body, Mapping | list):
            body, sent["Content-Type"] = json.dumps(body), "application/json"
        connection = http.client.HTTPConnection(*self.address("admin"), timeout=WAIT_SECONDS)
        try:
            connection.request(
                method, path, body.encode() if isinstance(body, str) else body, {**sent, **(headers or {})}
            )
            response = connection.getresponse()
            return Response(response.status, response.headers, response.read())
        finally:
            connection.close()

    def get(self, path: str, **options: Any) -> Response:
        return self.request("GET", path, **options)

    def command(self, *arguments: object, stdin: str = "") -> subprocess.CompletedProcess[str]:
        """Runs an admin command with this node's configuration file."""
        return replicamq(*arguments, "--config", self.configuration, stdin=stdin)

    def command_json(self, *arguments: object) -> Any:
        """The output of an admin command that must succeed."""
        done = self.command(*arguments, "--json")
        assert done.returncode == 0, done.stderr
        return json.loads(done.stdout)


class Standalone(Node):
    """`configuration` is TOML. Its keys replace the defaults here."""

    def __init__(self, folder: Path, configuration: str = "") -> None:
        super().__init__(folder / "node.toml")
        self.folder = folder
        self.process: subprocess.Popen[bytes] | None = None
        folder.mkdir(parents=True, exist_ok=True)
        ports = (f"tcp://127.0.0.1:{port}" for port in free_ports(3))
        keys = dict(zip(("stomp", "openwire", "admin"), ports, strict=True))
        keys |= {"node": "alone", "hostname": "127.0.0.1", "directory": str(folder / "data")}
        given = tomllib.loads(configuration)
        lines = [f'{key} = "{value}"\n' for key, value in keys.items() if key not in given]
        self.configuration.write_text("".join(lines) + configuration + "\n")

    def start(self, ready: bytes = b"listening for STOMP") -> Self:
        path = self.configuration.with_suffix(".log")
        with path.open("ab") as log:
            offset = log.tell()
            command = [str(binary()), "serve", "--config", str(self.configuration)]
            environment = serve_environment(self.configuration)
            process = self.process = subprocess.Popen(command, env=environment, stdout=log, stderr=log)
        until("the broker serves", lambda: process.poll() is not None or ready in path.read_bytes()[offset:])
        assert process.poll() is None, self.log()
        return self

    def reload(self) -> None:
        """Sends SIGHUP, and waits until the changes apply."""
        assert self.process
        before = self.log().count("reloaded the configuration")
        self.process.send_signal(signal.SIGHUP)
        until("the broker reloads", lambda: self.log().count("reloaded the configuration") > before)

    def stop(self) -> None:
        """Fails if the broker has crashed."""
        if process := self.process:
            self.process = None
            process.terminate()
            try:
                assert process.wait(WAIT_SECONDS) == 0, self.log()[-4000:]
            finally:
                process.kill()

    def __enter__(self) -> Self:
        return self.start()

    def __exit__(self, *_: object) -> None:
        self.stop()


class Cluster(LocalCluster):
    """Three nodes, with a path of their own in the shared ZooKeeper. `configuration` is appended to each node's file.

    A test that stops or erases ZooKeeper needs `owns_zookeeper`.
    """

    def __init__(self, folder: Path, configuration: str = "", owns_zookeeper: bool = False) -> None:
        super().__init__(folder)
        folder.mkdir(parents=True, exist_ok=True)
        segments = f'log_segment_bytes = "{SMALL_SEGMENT}"\n' if uses_small_segments(configuration) else ""
        appended = folder / "appended.toml"
        appended.write_text(f"{segments}{configuration}\n")
        if owns_zookeeper:
            self.run("configure", str(appended))
        else:
            self.run("configure-beside", str(appended), str(shared_zookeeper().folder))
        self.nodes = {f"broker-{number}": Node(folder / f"node-{number}.toml") for number in (1, 2, 3)}

    def in_sync(self) -> dict[str, Any]:
        """Like `complete`, but allows replication lag, which never ends under continuous load."""

        def is_in_sync(status: dict[str, Any]) -> bool:
            roles = [it["role"] for it in status["members"] if it["connected"] and it["is_in_sync"]]
            return sorted(roles) == ["master", "replica", "replica"]

        return self.until("every replica is in sync", is_in_sync)

    def master_node(self) -> Node:
        return self.nodes[self.master()["master"]]

    def replica_node(self) -> Node:
        master = self.complete()["master"]
        return next(node for name, node in self.nodes.items() if name != master)

    def __enter__(self) -> Self:
        self.run("start", quiet=True)
        return self

    def __exit__(self, *_: object) -> None:
        self.run("stop", quiet=True)
