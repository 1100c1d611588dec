"""Starts, reaches and stops the node. The scripts and settings that it runs are in boot/."""

import fcntl
import os
import select
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager, suppress
from pathlib import Path

from support.kubernetes import images
from support.kubernetes.images.dockerfile import Image
from support.kubernetes.network import joined
from support.kubernetes.programs import HELM, HERE, KUBECTL, KUBERNETES, run
from support.kubernetes.waiting import WAIT_SECONDS, until

# boot/isolate assigns these addresses.
NODE_ADDRESS = "10.99.0.1"
OUTSIDE_ADDRESS = "10.99.0.2"
# Names the directory of a node that outlives the tests.
VARIABLE = "REPLICAMQ_KUBERNETES"
UNSHARE = ["unshare", "--net", "--mount", "--pid", "--uts", "--ipc", "--fork", "--kill-child"]


class NodeError(Exception):
    pass


def missing_requirement() -> str | None:
    """The reason why this machine cannot run a node, if there is one."""
    for program in (HELM, KUBECTL, "/usr/lib/cni/bridge", "containerd", "ctr", "runc", "debootstrap"):
        if not shutil.which(program):
            return f"no {program}: run `make deps DEPS=kubernetes`"
    if subprocess.run([*UNSHARE, "true"], capture_output=True).returncode != 0:
        return "Linux namespaces cannot be created: the node needs root"
    return None


class Node:
    """A node that keeps all its files in `directory`. Several processes may use it at once."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory.resolve()
        self.root = self.directory / "root"
        self.kubeconfig = self.root / "etc/kubernetes/super-admin.conf"

    @property
    def pid(self) -> int:
        """The node's first process. Its root directory distinguishes it from a later process with the same id."""
        with suppress(FileNotFoundError, ProcessLookupError):
            pid = int((self.directory / "pid").read_text())
            if self.root.samefile(f"/proc/{pid}/root"):
                return pid
        raise NodeError(f"no node is running in {self.directory}")

    def start(self, detached: bool = False) -> None:
        """Unless it is `detached`, the node ends with the calling thread, even if that is killed."""
        if self.directory.exists():
            raise NodeError(f"{self.directory} exists: stop its node, or choose another directory")
        self.directory.mkdir(mode=0o700, parents=True)
        lifetime = [] if detached else ["setpriv", "--pdeathsig", "KILL"]
        with (self.directory / "boot.log").open("w") as log:
            process = subprocess.Popen(
                [*lifetime, *UNSHARE, HERE / "boot/isolate", self.directory, KUBERNETES],
                env={"PATH": "/usr/sbin:/usr/bin"},
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )
        try:
            until("Kubernetes starts", lambda: process.poll() is not None or (self.root / "started").exists())
            (self.directory / "pid").write_text(run("pgrep", "--parent", process.pid))
            for condition in ("create", "condition=Ready"):
                self.kubectl("wait", "node/node", f"--for={condition}", f"--timeout={WAIT_SECONDS}s")
        except BaseException as error:
            process.kill()
            error.add_note(run("tail", self.directory / "boot.log", *self.root.glob("log/*")))
            raise

    def stop(self) -> None:
        """Ends every process and mount of the node, and deletes its directory."""
        if not (self.directory / "boot.log").exists() or not (self.root / "boot/isolate").exists():
            raise NodeError(f"{self.directory} is not a node's directory")
        with suppress(NodeError), open(os.pidfd_open(self.pid), "rb", buffering=0) as process:
            signal.pidfd_send_signal(process.fileno(), signal.SIGKILL)
            # The first process of a namespace exits last.
            select.select([process], [], [], WAIT_SECONDS)
        shutil.rmtree(self.directory)

    @contextmanager
    def locked(self, name: str) -> Iterator[None]:
        with (self.directory / f"{name}.lock").open("w") as file:
            fcntl.flock(file, fcntl.LOCK_EX)
            yield

    def command(self, program: Path) -> list[str]:
        """The command for kubectl or helm. It ignores the caller's environment, which may select a real cluster."""
        environment = ["env", "-i", f"HOME={self.directory}", f"KUBECONFIG={self.kubeconfig}", "PATH=/usr/bin"]
        return ["nsenter", f"--target={self.pid}", "--net", *environment, str(program)]

    def kubectl(self, *arguments: object, stdin: str = "", check: bool = True) -> str:
        return run(*self.command(KUBECTL), *arguments, stdin=stdin, check=check)

    def helm(self, *arguments: object, stdin: str = "", check: bool = True) -> str:
        return run(*self.command(HELM), *arguments, stdin=stdin, check=check)

    def ctr(self, *arguments: object) -> str:
        return run("nsenter", f"--target={self.pid}", "--all", "env", "-i", "ctr", "--namespace=k8s.io", *arguments)

    def inside(self) -> AbstractContextManager[None]:
        """Clients in this block use the cluster's DNS, and reach pods and Services."""
        return joined(Path(f"/proc/{self.pid}/ns/net"), self.root / "boot/resolv.conf")

    def outside(self) -> AbstractContextManager[None]:
        """Clients in this block have OUTSIDE_ADDRESS and no DNS, and reach only NODE_ADDRESS."""
        return joined(Path(f"/proc/{self.pid}/root/run/netns/outside"), self.root / "etc/resolv.conf")

    def load(self, *built: Image) -> None:
        """Imports images into the node's own containerd."""
        with tempfile.TemporaryDirectory(dir=self.root / "tmp") as name:
            archive = Path(name) / "image.tar"
            for image in built:
                image.save(archive)
                self.ctr("images", "import", "/" / archive.relative_to(self.root))

    def load_broker(self) -> None:
        """Containers that start after this call run the binary under test."""
        with self.locked("broker"):
            loaded, version = self.directory / "broker.version", images.broker_version()
            if not loaded.exists() or loaded.read_text() != version:
                self.load(images.broker_image())
                loaded.write_text(version)

    def host_pid(self, container_id: str) -> int:
        """The id that a container's first process has on this machine."""
        root = Path(f"/proc/{self.pid}/root")
        on_node = (root / "run/containerd/io.containerd.runtime.v2.task/k8s.io" / container_id / "init.pid").read_text()
        mounts = (root / "proc" / on_node / "ns/mnt").readlink()
        for process in Path("/proc").glob("[0-9]*"):
            with suppress(OSError):
                if (process / "ns/mnt").readlink() == mounts and nested_pids(process)[1] == on_node:
                    return int(process.name)
        raise ProcessLookupError(f"the container {container_id} has exited")


def nested_pids(process: Path) -> list[str]:
    """A process's ids on this machine, on the node and in its container."""
    return (process / "status").read_text().partition("NSpid:")[2].splitlines()[0].split()


@contextmanager
def running_node() -> Iterator[Node]:
    """The node that REPLICAMQ_KUBERNETES names, or else a temporary one."""
    if directory := os.environ.get(VARIABLE):
        node = Node(Path(directory))
        node.load_broker()
        yield node
        return
    with tempfile.TemporaryDirectory(prefix="kubernetes-") as directory:
        node = Node(Path(directory) / "node")
        node.start()
        try:
            node.load(*images.service_images())
            node.load_broker()
            yield node
        finally:
            node.stop()
