"""Watches the pods of a namespace, so that a drill sees every state that they pass through."""

import json
import subprocess
import threading
from dataclasses import dataclass
from typing import Self

from support.kubernetes.namespaces import Namespace, Object, is_ready
from support.kubernetes.programs import KUBECTL


@dataclass(frozen=True)
class Pod:
    uid: str
    component: str
    address: str
    is_ready: bool
    is_running: bool
    is_deleted: bool
    restarts: int

    @classmethod
    def parse(cls, pod: Object) -> Self:
        containers = pod["status"].get("containerStatuses", [])
        return cls(
            uid=pod["metadata"]["uid"],
            component=pod["metadata"]["labels"].get("app.kubernetes.io/component", ""),
            address=pod["status"].get("podIP", ""),
            is_ready=is_ready(pod),
            is_running=any("running" in container["state"] for container in containers),
            is_deleted="deletionTimestamp" in pod["metadata"],
            restarts=sum(container["restartCount"] for container in containers),
        )


class PodWatch:
    """`history` has all pods by name after each change. Its entries never change, so any thread may read them."""

    def __init__(self, namespace: Namespace) -> None:
        self.namespace = namespace
        self.history: list[dict[str, Pod]] = [{}]

    def __enter__(self) -> Self:
        path = f"/api/v1/namespaces/{self.namespace.name}/pods?watch=true&resourceVersion=0&timeoutSeconds=86400"
        command = [*self.namespace.node.command(KUBECTL), "get", "--raw", path]
        self.process = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
        self.reader = threading.Thread(target=self.read, daemon=True)
        self.reader.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.process.kill()
        self.process.wait()

    def read(self) -> None:
        for line in self.process.stdout or ():
            if not line.endswith("\n"):
                return
            event = json.loads(line)
            assert event["type"] != "ERROR", event
            name = event["object"]["metadata"]["name"]
            pods = self.history[-1] | {name: Pod.parse(event["object"])}
            if event["type"] == "DELETED":
                del pods[name]
            self.history.append(pods)

    def current(self, *components: str) -> dict[str, Pod]:
        assert self.reader.is_alive(), "the watch of the pods has ended"
        return {name: pod for name, pod in sorted(self.history[-1].items()) if pod.component in components}
