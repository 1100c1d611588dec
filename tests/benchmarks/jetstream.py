"""Three nodes of NATS JetStream on loopback, with replicated work queues in file storage."""

import json
import re
import socket
import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from cluster_handle import NotReached, free_ports, until_answer, wait_for_port

NODES = 3
# Older releases are up to twice as slow, which would overstate ReplicaMQ's lead.
OLDEST_RELEASE = (2, 14)
READY_SECONDS = 60
POLL_SECONDS = 0.1
REQUEST_SECONDS = 1
# Longer than any run, so that nothing is redelivered.
ACK_WAIT_NS = 600 * 10**9


def supported_version(program: Path) -> str:
    """The version of a nats-server binary. Raises `NotReached` for any other file, and for an outdated release."""
    try:
        output = subprocess.run([program, "--version"], capture_output=True, text=True).stdout
    except OSError as failure:
        raise NotReached(f"cannot run {program}: {failure.strerror}") from None
    if not (found := re.match(r"nats-server: v((\d+)\.(\d+)\S*)", output)):
        raise NotReached(f"{program} is not a nats-server binary")
    if (int(found[2]), int(found[3])) < OLDEST_RELEASE:
        oldest = ".".join(map(str, OLDEST_RELEASE))
        raise NotReached(f"{program} is NATS {found[1]}, but the comparison needs {oldest} or later")
    return found[1]


class JetStream:
    """Clients connect to the first node, which leads every queue."""

    def __init__(self, folder: Path, program: Path, syncs_always: bool) -> None:
        self.program, self.folder = program, folder
        self.sync = ", sync_interval: always" if syncs_always else ""
        self.ports, self.route_ports = free_ports(NODES), free_ports(NODES)
        self.processes: list[subprocess.Popen[bytes]] = []

    def start(self) -> None:
        routes = ", ".join(f'"nats://127.0.0.1:{port}"' for port in self.route_ports)
        for node, (port, route_port) in enumerate(zip(self.ports, self.route_ports, strict=True)):
            home = self.folder / str(node)
            home.mkdir(parents=True)
            (home / "nats.conf").write_text(
                f'server_name: "node-{node}"\nlisten: "127.0.0.1:{port}"\nlog_file: "{home}/log"\n'
                f'jetstream {{ store_dir: "{home}"{self.sync} }}\n'
                f'cluster {{ name: "bench", listen: "127.0.0.1:{route_port}", routes: [{routes}] }}\n'
            )
            self.processes.append(subprocess.Popen([self.program, "--config", home / "nats.conf"]))
        for port, process in zip(self.ports, self.processes, strict=True):
            wait_for_port(port, process)

    def stop(self) -> None:
        for process in self.processes:
            process.kill()
            process.wait()

    def request(self, subject: str, body: object = None) -> dict[str, Any]:
        """The answer of the JetStream API, or an error while it has no leader."""
        payload = json.dumps(body) if body else ""
        inbox = f"api.{time.monotonic_ns()}"
        lines = ('CONNECT {"verbose":false}', f"SUB {inbox} 1", f"PUB $JS.API.{subject} {inbox} {len(payload)}")
        try:
            with socket.create_connection(("127.0.0.1", self.ports[0]), REQUEST_SECONDS) as connection:
                answers = connection.makefile("rb")
                answers.readline()
                connection.sendall("\r\n".join((*lines, payload, "")).encode())
                for line in answers:
                    if line.startswith(b"MSG "):
                        return dict(json.loads(answers.readline()))
        except TimeoutError:
            pass
        return {"error": "no answer"}

    def until(self, subject: str, body: object, is_done: Callable[[dict[str, Any]], bool]) -> None:
        until_answer(
            f"NATS completes {subject}",
            lambda: self.request(subject, body),
            lambda answer: "error" not in answer and is_done(answer),
            READY_SECONDS,
            POLL_SECONDS,
        )

    def lead_from_first_node(self, kind: str, name: str) -> None:
        """Otherwise each message would take an extra hop, which the clients of the other brokers do not have."""

        def is_led_by_first_node(answer: dict[str, Any]) -> bool:
            leader, followers = answer["cluster"].get("leader"), answer["cluster"].get("replicas", [])
            if sum(follower["current"] for follower in followers) != NODES - 1:
                return False
            if leader not in (None, "node-0"):
                self.request(f"{kind}.LEADER.STEPDOWN.{name}")
            return bool(leader == "node-0")

        self.until(f"{kind}.INFO.{name}", None, is_led_by_first_node)

    def create_queue(self, name: str) -> None:
        stream = {"name": name, "subjects": [name], "retention": "workqueue", "storage": "file", "num_replicas": NODES}
        self.until(f"STREAM.CREATE.{name}", stream, bool)
        consumer = {"durable_name": name, "ack_policy": "explicit", "ack_wait": ACK_WAIT_NS, "max_ack_pending": -1}
        self.until(f"CONSUMER.DURABLE.CREATE.{name}.{name}", {"stream_name": name, "config": consumer}, bool)
        self.lead_from_first_node("STREAM", name)
        self.lead_from_first_node("CONSUMER", f"{name}.{name}")
