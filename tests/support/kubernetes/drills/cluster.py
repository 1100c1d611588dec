"""A release with the default values, and the faults that can be done to it."""

import http.client
import json
import os
import signal
import ssl
import subprocess
import uuid
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress

from support.kubernetes import volumes
from support.kubernetes.drills.pods import Pod, PodWatch
from support.kubernetes.drills.traffic import Target
from support.kubernetes.namespaces import Namespace, Object, temporary_namespace
from support.kubernetes.node import Node
from support.kubernetes.release import Release
from support.kubernetes.waiting import until

# Names a namespace whose release is installed once and then kept, for running one drill repeatedly.
KEPT_NAMESPACE = "REPLICAMQ_DRILL_NAMESPACE"
ADMIN_PORT = 8161
PROXY_PROBE_PORT = 8404
ZOOKEEPER_SERVERS = 3


def restart_values() -> Object:
    """Values that make the pods of a component outdated."""
    return {"podAnnotations": {"drill": f"run-{uuid.uuid4().hex}"}}


class Cluster:
    def __init__(self, release: Release, watch: PodWatch) -> None:
        self.release, self.namespace, self.watch = release, release.namespace, watch
        self.name = release.fullname
        self.tls = ssl.create_default_context(cadata=self.namespace.secret(f"{self.name}-tls")["ca.crt"])
        # Health checks go to the pods' addresses, which the certificate does not list.
        self.tls.check_hostname = False

    def target(self) -> Target:
        domain = f"{self.namespace.name}.svc.cluster.local"
        pod_hosts = [f"{name}.{domain}" for name in self.brokers()]
        return Target(self.release.host, pod_hosts, *self.release.login())

    def brokers(self) -> dict[str, Pod]:
        return self.watch.current("broker")

    def zookeepers(self) -> dict[str, Pod]:
        return self.watch.current("zookeeper")

    def servers(self) -> dict[str, Pod]:
        return self.watch.current("broker", "zookeeper")

    def passes(self, pod: Pod, check: str) -> bool:
        if not pod.address or not pod.is_running:
            return False
        connection = http.client.HTTPSConnection(pod.address, ADMIN_PORT, timeout=3, context=self.tls)
        try:
            connection.request("GET", f"/health/{check}")
            return connection.getresponse().status == http.HTTPStatus.OK
        except (OSError, http.client.HTTPException):
            return False
        finally:
            connection.close()

    def masters(self) -> list[str]:
        return [name for name, pod in self.brokers().items() if self.passes(pod, "master")]

    def master(self) -> str:
        return until("a broker is master", self.masters)[-1]

    def replicas(self) -> list[str]:
        return sorted(self.brokers().keys() - {self.master()})

    def status(self) -> Object:
        return dict(json.loads(self.namespace.exec(self.master(), "replicamq", "status", "--json")))

    def settle(self, size: int = 3) -> None:
        """Waits until all pods are ready, and `size` brokers are members and in sync."""

        def is_settled() -> bool:
            pods = self.watch.current("broker", "zookeeper", "proxy", "rollout")
            if (len(self.brokers()), len(self.zookeepers())) != (size, ZOOKEEPER_SERVERS):
                return False
            if not all(pod.is_ready for pod in pods.values()):
                return False
            if not all(self.passes(pod, "ready") for pod in self.brokers().values()):
                return False
            status = self.status()
            codes = [problem["code"] for problem in status["problems"]]
            return status["replicas"] == size and not any(code.startswith(("node_", "zookeeper_")) for code in codes)

        until(f"{size} brokers are in sync and all pods are ready", is_settled)

    def kill(self, name: str) -> None:
        """Sends SIGKILL, and waits until the kubelet has restarted the container."""
        restarts = self.servers()[name].restarts
        os.kill(self.namespace.pid(name), signal.SIGKILL)
        until(f"{name} restarts", lambda: self.servers()[name].restarts > restarts)

    @contextmanager
    def frozen(self, *names: str) -> Iterator[None]:
        processes = [os.pidfd_open(self.namespace.pid(name)) for name in names]
        try:
            for process in processes:
                signal.pidfd_send_signal(process, signal.SIGSTOP)
            yield
        finally:
            for process in processes:
                with suppress(ProcessLookupError):
                    signal.pidfd_send_signal(process, signal.SIGCONT)
                os.close(process)

    @contextmanager
    def silent(self, *names: str) -> Iterator[None]:
        """Drops the pods' packets. A proxy stays in its Service, as on a dead node, because its probes pass."""
        with ExitStack() as stack:
            for name in names:
                # The descriptor outlives a container that its liveness probe restarts.
                descriptor = os.open(f"/proc/{self.namespace.pid(name)}/ns/net", os.O_RDONLY)
                stack.callback(os.close, descriptor)
                network = f"/proc/{os.getpid()}/fd/{descriptor}"
                assert not os.path.samefile(network, f"/proc/{os.getppid()}/ns/net")
                iptables = ["nsenter", f"--net={network}", "iptables", "-w"]
                for chain in ("INPUT", "OUTPUT"):
                    rule = f"{chain} -p tcp -m multiport ! --ports {PROXY_PROBE_PORT} -j DROP".split()
                    subprocess.run([*iptables, "-A", *rule], check=True)
                    stack.callback(subprocess.run, [*iptables, "-D", *rule], check=True)
            yield

    @contextmanager
    def not_replaced(self, name: str) -> Iterator[None]:
        """If the pod is deleted, it stops but remains Terminating, like a pod on a node that has failed."""

        def set_finalizers(*finalizers: str) -> None:
            patch = json.dumps({"metadata": {"finalizers": finalizers}})
            self.namespace.kubectl("patch", "pod", name, "--type=merge", "--patch", patch)

        set_finalizers("replicamq.test/drill")
        try:
            yield
        finally:
            set_finalizers()

    def delete(self, *names: str, grace_seconds: int = -1) -> None:
        """Returns when the pods' containers have stopped. A negative grace period selects the pods' own."""
        uids = {self.watch.history[-1][name].uid for name in names}
        self.namespace.kubectl("delete", "pods", *names, "--wait=false", f"--grace-period={grace_seconds}")
        until(
            f"{names} stop",
            lambda: not any(pod.uid in uids and pod.is_running for pod in self.watch.history[-1].values()),
        )

    def crash(self, *names: str) -> None:
        """Deletes pods whose processes all stop at the same moment, without a handover."""
        with self.frozen(*names):
            self.delete(*names, grace_seconds=1)

    @contextmanager
    def losing_volumes(self, *names: str) -> Iterator[None]:
        """The block must delete these pods. Afterwards, their successors have new, empty volumes."""

        def claims() -> dict[str, str]:
            found = (claim["metadata"] for claim in self.namespace.items("persistentvolumeclaims"))
            return {claim["uid"]: claim["name"] for claim in found if claim["name"].endswith(names)}

        volumes.replenish(self.namespace.node)
        lost = claims()
        assert len(lost) >= len(names), lost
        self.namespace.kubectl("delete", "persistentvolumeclaims", *lost.values(), "--wait=false")
        yield
        until(f"{names} have new volumes", lambda: len(claims().keys() - lost.keys()) == len(lost))

    def transfer(self, successor: str) -> None:
        """Repeats the request, because a master resumes if its successor takes more than a second."""

        def has_moved() -> bool:
            self.namespace.exec(successor, "replicamq", "cluster", "transfer", successor, check=False)
            return self.masters() == [successor]

        until(f"{successor} is master", has_moved)


@contextmanager
def default_cluster(node: Node) -> Iterator[Cluster]:
    """The calling thread is inside the cluster's network for the duration of the block."""
    with ExitStack() as stack:
        if name := os.environ.get(KEPT_NAMESPACE):
            namespace = Namespace(node, name)
            namespace.create()
        else:
            namespace = stack.enter_context(temporary_namespace(node, "drills"))
        release = Release(namespace)
        if namespace.get("statefulset", release.fullname):
            release.values = json.loads(namespace.helm("get", "values", release.name, "--output=json"))
        else:
            release.install()
        stack.enter_context(node.inside())
        yield Cluster(release, stack.enter_context(PodWatch(namespace)))
