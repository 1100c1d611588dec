"""One site of a pair: a single node, or a cluster with its own ZooKeeper."""

import json
import os
import re
import shutil
import signal
import subprocess
import uuid
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any, Self

from cluster_handle import ask, binary, clean_environment, free_ports
from stomp_failover import Producer
from stomp_receiver import Receiver
from support.brokers.nodes import WAIT_SECONDS, Standalone, until
from support.brokers.servers import Address, Broker, accepts
from support.networks.network import ReplicaMQ, cluster_on_unused_ports, static

PROTOCOLS = ("stomp", "openwire", "amqp", "mqtt")
# Long enough that a busy machine causes no election.
CLUSTER_TIMES = {"lease": "2s", "suspicion": "2500ms"}


def bodies(count: int, size: int = 0, first: int = 0) -> list[bytes]:
    """Numbered bodies, padded to `size` with spaces, so that `int` can read them."""
    return [(b"%06d" % number).ljust(size) for number in range(first, first + count)]


class SiteNode(Broker):
    def __init__(self, folder: Path, configuration: str) -> None:
        super().__init__(folder, configuration)
        self.name = folder.name
        self.site_address = "127.0.0.1", free_ports(1)[0]
        self.configure(node=self.name)

    @property
    def directory(self) -> Path:
        return Path(self.key("directory"))

    def configure(self, **keys: object) -> Self:
        """Sets top-level keys for the next start. None removes a key."""
        text = self.configuration.read_text()
        head, *tables = re.split(r"(?m)^(?=\[)", text, maxsplit=1)
        kept = [line for line in head.splitlines(keepends=True) if line.partition("=")[0].strip() not in keys]
        added = [f"{key} = {json.dumps(value, default=str)}\n" for key, value in keys.items() if value is not None]
        self.configuration.write_text("".join(added + kept + tables))
        return self

    def set_defaults(self, **keys: object) -> None:
        self.configure(**{key: value for key, value in keys.items() if self.key(key) is None})

    def start(self, ready: bytes = b"") -> Self:
        """Waits only for the admin port, because the client ports may stay closed."""
        Standalone.start(self, ready)
        until(f"{self.name} opens its admin port", lambda: self.is_running() and accepts(self.address("admin")))
        return self

    def is_running(self) -> bool:
        """Fails if the process has ended by itself."""
        assert not self.process or self.process.poll() is None, f"{self.name} has exited:\n{self.log()[-3000:]}"
        return self.process is not None

    def kill(self) -> None:
        if self.process:
            super().kill()

    @contextmanager
    def suspended(self) -> Iterator[None]:
        assert self.process
        self.process.send_signal(signal.SIGSTOP)
        os.waitpid(self.process.pid, os.WUNTRACED)
        try:
            yield
        finally:
            self.process.send_signal(signal.SIGCONT)

    def client_addresses(self) -> list[Address]:
        return [self.address(key) for key in PROTOCOLS if self.key(key) not in (None, "none")]


class Site(ReplicaMQ):
    """The site is named after its folder. Changes to the configuration apply at the next start."""

    nodes: list[SiteNode]  # type: ignore[assignment]

    def __init__(self, folder: Path, size: int, configuration: str) -> None:
        super().__init__(folder.name)
        self.folder = folder
        self.nodes = [SiteNode(folder / f"{self.name}-{number + 1}", configuration) for number in range(size)]
        self.addresses = [node.openwire for node in self.nodes]
        self._site_keys: dict[str, object] = {}
        self._keeper = cluster_on_unused_ports(folder / "keeper", "", owns_zookeeper=True) if size > 1 else None
        self.zookeeper: str = self._keeper.settings()["ZOOKEEPER"] if self._keeper else ""
        for node in self.nodes if self._keeper else ():
            bind = f"tcp://127.0.0.1:{free_ports(1)[0]}"
            node.set_defaults(zk_address=self.zookeeper, replicas=size, bind=bind, **CLUSTER_TIMES)

    def configure(self, **keys: object) -> Self:
        for node in self.nodes:
            node.configure(**keys)
        return self

    def configure_site(self, **keys: object) -> Self:
        """Sets the keys `site_NAME`."""
        self._site_keys |= keys
        return self.paired(True)

    def paired(self, enabled: bool) -> Self:
        """Writes or removes all `site_*` keys."""
        for node in self.nodes:
            keys = {"bind": "tcp://{}:{}".format(*node.site_address), **self._site_keys}
            node.configure(**{f"site_{key}": value if enabled else None for key, value in keys.items()})
        return self

    def start(self) -> Self:
        """Starts whatever does not run, and waits for a master and its replicas."""
        if self._keeper:
            self._keeper.run("start-zookeeper", quiet=True)
        for node in self.nodes:
            if not node.is_running():
                node.start()
        until(f"every node of {self.name} is ready", self._is_ready)
        return self

    def resume(self) -> Self:
        """Lets a restarted primary serve without having heard from its standby site."""
        self.run("site", "resume")
        return self

    def _is_ready(self) -> bool:
        if self._keeper:
            return all(node.is_running() and node.command("check").returncode == 0 for node in self.nodes)
        return self._find_master() is not None

    def stop(self) -> None:
        """Sends SIGTERM to each node. ZooKeeper keeps running."""
        for node in self.nodes:
            node.stop()

    def kill(self) -> None:
        """Sends SIGKILL to all nodes at once. ZooKeeper keeps running."""
        for node in self.nodes:
            if node.process:
                node.process.kill()
        for node in self.nodes:
            node.kill()

    def erase(self) -> None:
        """Ends all processes and deletes their data. Logs and configurations stay."""
        self.kill()
        for node in self.nodes:
            shutil.rmtree(node.directory, ignore_errors=True)
        if self._keeper:
            self._keeper.run("stop", quiet=True)
            shutil.rmtree(self._keeper.folder / "zookeeper/data", ignore_errors=True)

    def _find_master(self) -> SiteNode | None:
        running = {node.name: node for node in self.nodes if node.is_running()}
        assert running, f"no node of {self.name} runs"
        status = ask(next(iter(running.values())).configuration)
        return running.get(status["master"]) if status else None

    def master(self) -> SiteNode:
        """The master of the site's own group, also on a standby site."""
        return until(f"{self.name} has a master", self._find_master) if self._keeper else self.nodes[0]

    def replica(self) -> SiteNode:
        master = self.master()
        return next(node for node in self.nodes if node is not master and node.is_running())

    def fail_over(self) -> None:
        """Kills the master, and restarts it once a cluster has elected another."""
        self.master().kill()
        self.master()
        self.start()

    def command(self, *arguments: object) -> subprocess.CompletedProcess[str]:
        return self.master().command(*arguments)

    def run(self, *arguments: object) -> str:
        """The output of an admin command that must succeed."""
        done = self.command(*arguments)
        assert done.returncode == 0, f"{arguments} at {self.name}: {done.stdout}{done.stderr}"
        return done.stdout

    def spawn(self, *arguments: object) -> subprocess.Popen[str]:
        command = [str(binary()), *map(str, arguments), "--config", str(self.master().configuration)]
        return subprocess.Popen(
            command,
            env=clean_environment(),
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )

    def status(self) -> dict[str, Any]:
        return dict(json.loads(self.run("site", "status", "--json")))

    def wait(self, **fields: object) -> dict[str, Any]:
        """Waits until the site's status has these values, and returns it."""
        last = ""

        def matching() -> dict[str, Any] | None:
            nonlocal last
            assert self.master().is_running()
            done = self.command("site", "status", "--json")
            last = done.stdout + done.stderr
            status = json.loads(done.stdout or "{}")
            return status if status and all(status[key] == value for key, value in fields.items()) else None

        try:
            return until(f"{self.name} reports {fields}", matching)
        except AssertionError as failure:
            failure.add_note(f"the last status: {last}")
            raise

    def is_serving(self) -> bool:
        """Whether any client port is open."""
        return any(accepts(address) for node in self.nodes for address in node.client_addresses())

    def serving(self) -> SiteNode:
        """Waits until a node has opened all of its client ports."""

        def find() -> SiteNode | None:
            running = (node for node in self.nodes if node.is_running())
            return next((node for node in running if all(map(accepts, node.client_addresses()))), None)

        return until(f"{self.name} accepts clients", find)

    def stomp_address(self) -> Address:
        return self.serving().stomp

    def fill(self, queue: str, count: int, size: int = 0, first: int = 0) -> list[bytes]:
        """Sends numbered persistent messages, and returns their bodies once all are confirmed."""
        sent, run = bodies(count, size, first), uuid.uuid4().hex
        with closing(Producer(static(*self.stomp_addresses(), scheme="failover"), queue)) as producer:
            for number, body in enumerate(sent):
                producer.send(f"{run}-{number}", body)
            producer.flush()
        return sent

    def drain(self, queue: str) -> list[bytes]:
        """Consumes and acknowledges everything in a queue."""
        self.serving()
        depth = self.depth(queue)
        with closing(Receiver(static(*self.stomp_addresses(), scheme="failover"), queue)) as receiver:
            receiver.take(depth, WAIT_SECONDS)
        assert len(receiver.bodies) >= depth, f"{queue} counts {depth} messages, but delivered {len(receiver.bodies)}"
        return receiver.bodies
