"""A cluster whose nodes a test starts, kills, adds and removes one by one."""

import contextlib
import json
import shutil
import subprocess
from pathlib import Path
from typing import Any, Self

from cluster_handle import ask, binary, clean_environment, free_ports
from stomp_failover import Producer
from support.brokers.nodes import WAIT_SECONDS, Cluster, Standalone, until

NODES = 6


class Member(Standalone):
    """A broker that is standalone until `configure` gives it the cluster's keys."""

    def __init__(self, folder: Path, name: str, token: Path) -> None:
        super().__init__(folder, f'node = "{name}"\nsecurity_token_file = "{token}"\nlog_segment_bytes = "1MiB"')
        self.name = name
        self.own_keys = self.configuration.read_text()
        self.bind = free_ports(1)[0]

    def configure(self, zookeeper: str, replicas: int | None = 3, path: str = "/resized", keys: str = "") -> Self:
        keys += f'zk_address = "{zookeeper}"\nzk_path = "{path}"\nzk_session_timeout = "2s"\n'
        keys += f"replicas = {replicas}\n" if replicas else ""
        self.configuration.write_text(f'{self.own_keys}{keys}bind = "tcp://127.0.0.1:{self.bind}"\n')
        return self

    def join(self) -> Self:
        return self.start(ready=b"listening for replication")

    def send(self, count: int) -> None:
        """Sends persistent messages to the queue `kept`. Repeating the call stores nothing more."""
        with contextlib.closing(Producer("tcp://{}:{}".format(*self.address("stomp")), "/queue/kept")) as producer:
            for number in range(count):
                producer.send(f"kept-{number}", b"%d" % number)
            producer.flush()

    def kill(self) -> None:
        if self.process:
            self.process.kill()
            self.ended()

    def ended(self) -> int:
        """Waits for the process to end, and returns its exit status."""
        assert self.process
        process, self.process = self.process, None
        return process.wait(WAIT_SECONDS)

    def refusal(self) -> str:
        """The error of a start that must fail."""
        result = self.command("serve")
        assert result.returncode == 1, result.stderr
        return result.stderr


class Resizable:
    name = "the cluster"

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.keeper = Cluster(folder / "keeper", owns_zookeeper=True)
        self.zookeeper = self.keeper.settings()["ZOOKEEPER"]
        names = (f"n{number}" for number in range(1, NODES + 1))
        self.nodes = {name: Member(folder / name, name, folder / "keeper/token") for name in names}

    def __enter__(self) -> Self:
        self.keeper.run("start-zookeeper", quiet=True)
        return self

    def __exit__(self, *_: object) -> None:
        for node in self.nodes.values():
            node.kill()
        self.keeper.run("stop", quiet=True)

    def stomp_addresses(self) -> list[tuple[str, int]]:
        return [node.address("stomp") for node in self.nodes.values()]

    def running(self) -> list[Member]:
        return [node for node in self.nodes.values() if node.process]

    def join(self, *names: str) -> None:
        for name in names:
            self.nodes[name].configure(self.zookeeper).join()

    def spawn(self, *arguments: str) -> subprocess.Popen[str]:
        """Starts `replicamq cluster` with these arguments."""
        command = [str(binary()), "cluster", *arguments, "--zk-address", self.zookeeper, "--zk-path", "/resized"]
        return subprocess.Popen(
            command, env=clean_environment(), stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
        )

    def command(self, *arguments: str, status: int = 0) -> str:
        return finish(self.spawn(*arguments), status)

    def view(self) -> dict[str, Any]:
        """The nodes that `cluster nodes` lists, by name."""
        return {node["node"]: node for node in json.loads(self.command("nodes", "--json"))["nodes"]}

    def add(self, name: str) -> str:
        adding = self.spawn("add", name, "--timeout", f"{WAIT_SECONDS}s")
        until(f"{name} is registered", lambda: adding.poll() is not None or name in self.view())
        self.join(name)
        return finish(adding)

    def remove(self, name: str) -> None:
        self.command("remove", name, "--timeout", f"{WAIT_SECONDS}s")
        if self.nodes[name].process:
            assert self.nodes[name].ended() == 1
            assert "is not a member or was removed" in self.nodes[name].log()
            ending = self.nodes[name].log().rpartition("connected to ZooKeeper")[2]
            assert "this node was removed from the cluster" in ending
            assert "ZooKeeper is unreachable" not in ending

    def master(self, size: int) -> Member:
        """The master, once it counts `size` voters and every running node is in sync."""

        def settled() -> Member | None:
            status = ask(self.running()[0].configuration)
            if not status or not status["master"] or status["replicas"] != size or status["incomplete"]:
                return None
            present = [one for one in self.view().values() if one["filled"] and one["role"] in ("master", "replica")]
            in_sync = {one["node"] for one in present} >= {node.name for node in self.running()}
            master = self.nodes[status["master"]]
            return master if in_sync and master.process else None

        return until(f"a master of {size} nodes", settled)

    def erase_zookeeper(self) -> None:
        self.keeper.run("stop", quiet=True)
        shutil.rmtree(self.folder / "keeper/zookeeper/data")
        self.keeper.run("start-zookeeper", quiet=True)


def finish(process: subprocess.Popen[str], status: int = 0) -> str:
    try:
        output, _ = process.communicate(timeout=2 * WAIT_SECONDS)
    finally:
        process.kill()
    assert process.returncode == status, output
    return output
