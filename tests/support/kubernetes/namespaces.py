"""Kubernetes namespaces that enforce the `restricted` pod security level, and the objects in them."""

import base64
import json
import secrets
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from support.kubernetes import volumes
from support.kubernetes.node import Node
from support.kubernetes.programs import CommandError
from support.kubernetes.waiting import until

Object = dict[str, Any]
LOG_LINES = 40


def is_ready(pod: Object | None) -> bool:
    """A pod that is being deleted does not count as ready."""
    if not pod or "deletionTimestamp" in pod["metadata"]:
        return False
    return any(each["type"] == "Ready" and each["status"] == "True" for each in pod["status"].get("conditions", []))


@dataclass
class Namespace:
    node: Node
    name: str

    def create(self) -> None:
        labels = {f"pod-security.kubernetes.io/{mode}": "restricted" for mode in ("enforce", "warn")}
        self.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": self.name, "labels": labels}})
        volumes.replenish(self.node)
        until("the namespace has its service account", lambda: self.get("serviceaccount", "default"))

    def delete(self) -> None:
        """Returns without waiting. The pods get no time for an orderly stop, which would slow down the next test."""
        self.kubectl("delete", "namespace", self.name, "--wait=false")
        self.kubectl("delete", "pods", "--all", "--now", "--wait=false")

    def kubectl(self, *arguments: object, stdin: str = "", check: bool = True) -> str:
        return self.node.kubectl("--namespace", self.name, *arguments, stdin=stdin, check=check)

    def helm(self, *arguments: object, stdin: str = "", check: bool = True) -> str:
        return self.node.helm("--namespace", self.name, *arguments, stdin=stdin, check=check)

    def get(self, kind: str, name: str) -> Object | None:
        text = self.kubectl("get", kind, name, "--ignore-not-found", "--output=json")
        return dict(json.loads(text)) if text else None

    def require(self, kind: str, name: str) -> Object:
        return dict(json.loads(self.kubectl("get", kind, name, "--output=json")))

    def items(self, kind: str, selector: str = "") -> list[Object]:
        return list(json.loads(self.kubectl("get", kind, "--selector", selector, "--output=json"))["items"])

    def apply(self, *objects: Object) -> None:
        self.kubectl("apply", "--filename=-", stdin="\n".join(map(json.dumps, objects)))

    def exec(self, pod: str, *command: object, check: bool = True) -> str:
        return self.kubectl("exec", pod, "--", *command, check=check)

    def logs(self, pod: str, *options: str) -> str:
        return self.kubectl("logs", pod, "--all-containers", "--ignore-errors", *options, check=False)

    def secret(self, name: str) -> dict[str, str]:
        return {key: base64.b64decode(value).decode() for key, value in self.require("secret", name)["data"].items()}

    def set_secret(self, name: str, data: dict[str, str]) -> None:
        self.apply({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "stringData": data})

    def pid(self, pod: str, container: str | None = None) -> int:
        """The target for signals to a container, by default the pod's first. From inside, it would ignore SIGKILL."""
        found = self.require("pod", pod)
        name = container or found["spec"]["containers"][0]["name"]
        [status] = [status for status in found["status"]["containerStatuses"] if status["name"] == name]
        return self.node.host_pid(status["containerID"].removeprefix("containerd://"))

    def evict(self, pod: str) -> bool:
        """Requests an eviction, as `kubectl drain` does. Returns false if a disruption budget refuses it."""
        path = f"/api/v1/namespaces/{self.name}/pods/{pod}/eviction"
        eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}}
        try:
            self.kubectl("create", "--raw", path, "--filename=-", stdin=json.dumps(eviction))
        except CommandError as error:
            if "TooManyRequests" not in error.stderr:
                raise
            return False
        return True

    def volume(self, claim: str) -> Path:
        return self.node.root / "volumes" / str(self.require("persistentvolumeclaim", claim)["spec"]["volumeName"])

    def node_port(self, service: str, port_name: str) -> int:
        ports = {port["name"]: port for port in self.require("service", service)["spec"]["ports"]}
        return int(ports[port_name]["nodePort"])

    def describe(self) -> str:
        """The pods, the warnings and the end of each log, for the report of a failure."""
        parts = [self.kubectl("get", "pods", "--output=wide"), self.kubectl("events", "--types=Warning")]
        for pod in self.kubectl("get", "pods", "--output=name").split():
            parts.append(f"==> {pod}\n{self.logs(pod, f'--tail={LOG_LINES}')}")
        return "\n".join(parts)


@contextmanager
def temporary_namespace(node: Node, prefix: str) -> Iterator[Namespace]:
    namespace = Namespace(node, f"{prefix}-{secrets.token_hex(3)}")
    namespace.create()
    try:
        yield namespace
    finally:
        namespace.delete()
