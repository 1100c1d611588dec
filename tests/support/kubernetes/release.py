"""A release of the chart, operated as the manual describes."""

import json
from dataclasses import dataclass, field

from support.kubernetes.namespaces import Namespace, Object
from support.kubernetes.node import NODE_ADDRESS
from support.kubernetes.programs import CHART, HERE
from support.kubernetes.waiting import until

HELM_TIMEOUT = "10m"
# Three brokers with the least CPU for the other pods, for tests that do not time a failover.
SMALL = {"zookeeper": {"replicaCount": 1}, "proxy": {"replicaCount": 1, "checkInterval": "2s", "checkTimeout": "5s"}}


def merged(base: Object, changes: Object) -> Object:
    """Merges as Helm does: maps key by key, whereas lists are replaced."""
    result = base | changes
    for key in base.keys() & changes.keys():
        if isinstance(base[key], dict) and isinstance(changes[key], dict):
            result[key] = merged(base[key], changes[key])
    return result


@dataclass
class Release:
    """`install`, `upgrade` and `template` merge their values into those of the earlier calls."""

    namespace: Namespace
    name: str = "mq"
    values: Object = field(default_factory=dict)

    @property
    def fullname(self) -> str:
        return self.values.get("fullnameOverride") or f"{self.name}-replicamq"

    @property
    def host(self) -> str:
        """The single address for clients inside the cluster."""
        return f"{self.fullname}.{self.namespace.name}.svc.cluster.local"

    def helm(self, verb: str, values: Object | None, *options: str) -> str:
        self.values = merged(self.values, values or {})
        common = [f"--values={HERE / 'values.yaml'}", "--values=-", f"--timeout={HELM_TIMEOUT}"]
        return self.namespace.helm(verb, self.name, CHART, *common, *options, stdin=json.dumps(self.values))

    def install(self, values: Object | None = None, wait: bool = True) -> str:
        return self.helm("install", values, *(["--wait"] if wait else []))

    def upgrade(self, values: Object | None = None, wait: bool = True) -> str:
        return self.helm("upgrade", values, *(["--wait"] if wait else []))

    def template(self, values: Object | None = None) -> str:
        return self.helm("template", values, "--skip-tests")

    def test(self) -> None:
        self.namespace.helm("test", self.name)

    def uninstall(self) -> None:
        self.namespace.helm("uninstall", self.name, "--wait", f"--timeout={HELM_TIMEOUT}")
        until("the pods are gone", lambda: not self.pods("broker,zookeeper,proxy,rollout"))

    def pods(self, components: str = "broker") -> list[Object]:
        selector = f"app.kubernetes.io/instance={self.name},app.kubernetes.io/component in ({components})"
        return self.namespace.items("pods", selector)

    def brokers(self) -> list[str]:
        return [pod["metadata"]["name"] for pod in self.pods()]

    def containers(self, components: str = "broker") -> set[str]:
        """The ids of the containers, which change with every restart."""
        return {each["containerID"] for pod in self.pods(components) for each in pod["status"]["containerStatuses"]}

    def status(self) -> Object:
        """The output of `replicamq status --json` from the first broker that responds, or an empty object."""
        for pod in self.brokers():
            if text := self.namespace.exec(pod, "replicamq", "status", "--json", check=False):
                return dict(json.loads(text))
        return {}

    def master(self) -> str:
        """Waits for a master, and returns the name of its pod."""
        return str(until("there is a master", lambda: self.status().get("master")))

    def make_master(self, pod: str) -> None:
        """Repeats the transfer, which can time out on a busy machine."""

        def transfer() -> bool:
            self.namespace.exec(pod, "replicamq", "cluster", "transfer", pod, check=False)
            return self.master() == pod

        until(f"{pod} is master", transfer)

    def login(self, user: str = "app") -> tuple[str, str]:
        """A messaging user's name and generated password."""
        return user, self.namespace.secret(f"{self.fullname}-auth")[f"user-{user}"]

    def address(self, port_name: str) -> tuple[str, int]:
        """The single address for clients outside the cluster. `externalService` must be enabled and list the port."""
        return NODE_ADDRESS, self.namespace.node_port(f"{self.fullname}-external", port_name)
