"""A running local cluster, for the scripts that drive one: what it says of itself, and ways to hurt it."""

import json
import os
import random
import signal
import socket
import subprocess
import sys
import time
import tomllib
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import TypeVar

WAIT_SECONDS = 60
STATUS_SECONDS = 30
PORT_SECONDS = 90
# Starts are measured with it.
PORT_POLL_SECONDS = 0.005
POLL_SECONDS = 0.02
SCRIPT = Path(__file__).resolve().parents[1] / "local-cluster"
# Ports that free_ports has returned, whose servers may not listen yet.
HANDED_OUT_PORTS: set[int] = set()
T = TypeVar("T")


class NotReached(AssertionError):
    """A state that did not come, or not within its time."""


def until(
    what: str,
    condition: Callable[[], T | None],
    seconds: float = WAIT_SECONDS,
    pause: float = 0.05,
) -> T:
    """Polls until the condition returns a true value, and returns that value."""
    deadline = time.monotonic() + seconds
    while not (result := condition()):
        if time.monotonic() >= deadline:
            raise NotReached(f"not within {seconds} s: {what}")
        time.sleep(pause)
    return result


def until_answer(
    what: str,
    ask: Callable[[], T | None],
    condition: Callable[[T], object],
    seconds: float = WAIT_SECONDS,
    pause: float = 0.05,
) -> T:
    """Polls until there is an answer that meets the condition. A timeout reports the last answer."""
    last: T | None = None

    def accepted() -> T | None:
        nonlocal last
        last = ask()
        return last if last and condition(last) else None

    try:
        return until(what, accepted, seconds, pause)
    except NotReached as error:
        raise NotReached(f"{error}; the last answer: {last}") from None


def binary() -> Path:
    """The one that REPLICAMQ_BIN names, or the one that `make build` made, or else the demo's."""
    cache = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache")
    target = Path(os.environ.get("CARGO_TARGET_DIR") or cache / "replicamq/target")
    builds = [target / profile / "replicamq" for profile in ("release", "debug", "demo")]
    return Path(os.environ.get("REPLICAMQ_BIN") or next(filter(Path.exists, builds), builds[0]))


def clean_environment() -> dict:
    """A stray REPLICAMQ_ variable of the caller must configure nothing. The number of I/O threads may be chosen."""
    kept = "REPLICAMQ_IO_THREADS"
    return {key: value for key, value in os.environ.items() if key == kept or not key.startswith("REPLICAMQ_")}


def ask(configuration: Path) -> dict | None:
    """What the node with this configuration says, or nothing while it has no answer."""
    command = [str(binary()), "status", "--config", str(configuration), "--json"]
    answer = subprocess.run(command, env=clean_environment(), capture_output=True, text=True, timeout=30)
    return json.loads(answer.stdout) if answer.returncode == 0 else None


def console_urls(folder: Path) -> list[str]:
    """The address of the console on each node of a local cluster."""
    nodes = (tomllib.loads(path.read_text()) for path in sorted(folder.glob("node-*.toml")))
    return [node["admin"].replace("tcp://", "http://").replace("ssl://", "https://") + "/admin/" for node in nodes]


def lane_ports(lane: str, counter: str) -> Iterator[int]:
    """The range FIRST-LAST of a lane of `make test`. Its processes share the counter file, so no two get the same port."""
    first, last = map(int, lane.split("-"))
    size = last - first + 1
    with open(counter, "ab", buffering=0) as file:
        for _ in range(size):
            # An append is atomic, so each draw sees another offset.
            file.write(b".")
            yield first + file.tell() % size


def free_ports(count: int) -> list[int]:
    """Free ports below the range that outgoing connections draw from, so that a port stays free while its node is down."""
    first_ephemeral = int(Path("/proc/sys/net/ipv4/ip_local_port_range").read_text().split()[0])
    candidates = list(set(range(max(10_000, first_ephemeral - 20_000), first_ephemeral)) - HANDED_OUT_PORTS)
    random.shuffle(candidates)
    if lane := os.environ.get("TEST_PORTS"):
        candidates = lane_ports(lane, os.environ["TEST_PORT_COUNTER"])
    found = []
    for port in candidates:
        with socket.socket() as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            try:
                probe.bind(("127.0.0.1", port))
            except OSError:
                continue
        found.append(port)
        if len(found) == count:
            HANDED_OUT_PORTS.update(found)
            return found
    raise NotReached("no free loopback ports")


def wait_for_port(port: int, process: subprocess.Popen) -> None:
    """Returns once the process listens there."""
    deadline = time.monotonic() + PORT_SECONDS
    while time.monotonic() < deadline:
        if process.poll() is not None:
            raise NotReached(f"{process.args[0]} ended with {process.returncode} before it listened on {port}")
        with socket.socket() as probe:
            if probe.connect_ex(("127.0.0.1", port)) == 0:
                return
        time.sleep(PORT_POLL_SECONDS)
    raise NotReached(f"nothing listens on port {port} after {PORT_SECONDS} s")


class LocalCluster:
    def __init__(self, folder: Path, store: str = "replicated"):
        """`store` is a value of local-cluster's --store."""
        self.folder, self.store = folder, store

    def run(self, command: str, *arguments: str, quiet: bool = False) -> None:
        output = subprocess.DEVNULL if quiet else None
        store = ["--store", self.store] if self.store != "replicated" and command in ("configure", "start") else []
        subprocess.run([sys.executable, SCRIPT, *store, command, str(self.folder), *arguments], check=True, stdout=output)

    def running(self) -> bool:
        return any(self.folder.glob("*.pid")) or (self.folder / "database/server.pid").exists()

    def settings(self) -> dict:
        lines = (self.folder / "cluster.env").read_text().splitlines()
        return {key: value.strip("'") for key, value in (line.split("=", 1) for line in lines)}

    @property
    def uri(self) -> str:
        return self.settings()["BROKER_URI"]

    def clients(self, key: str = "BROKER_URI") -> dict[str, tuple[str, int]]:
        """Where each node's clients connect, by its name; with JMS_URI, those of JMS."""
        from stomp_failover import hosts

        return {f"broker-{number}": host for number, host in enumerate(hosts(self.settings()[key]), start=1)}

    def ask(self) -> dict | None:
        """What the first node that answers says, without waiting."""
        return next(filter(None, map(ask, sorted(self.folder.glob("node-*.toml")))), None)

    def until(self, what: str, condition) -> dict:
        """The status once it meets the condition."""
        return until_answer(what, self.ask, condition, STATUS_SECONDS, POLL_SECONDS)

    def master(self, besides: str = "") -> dict:
        """The status once there is a master, and with `besides`, another than that."""
        return self.until(
            f"a master{' besides ' + besides if besides else ''}",
            lambda status: status["master"] not in ("", besides) and not status["incomplete"],
        )

    def complete(self) -> dict:
        """The status once every node follows one master and has all that it has."""
        if self.store == "replicated":
            return self.until("every replica caught up", caught_up)
        return self.until("one master, and every other broker a standby", self.has_standbys)

    def has_standbys(self, status: dict) -> bool:
        """Asks each broker too, because the registry lists a broker for a moment after it has been killed."""
        configurations = sorted(self.folder.glob("node-*.toml"))
        answers = map(ask, configurations)
        return has_standbys(status, len(configurations)) and all(one and one["master"] == status["master"] for one in answers)

    def depth(self, queue: str) -> tuple[int, int]:
        """Messages of a queue: all of them, and those of them that are with a consumer."""
        for destination in self.master()["destinations"]:
            if destination["kind"] == "queue" and destination["name"].split("/")[-1] == queue:
                return destination["depth"], destination["in_flight"]
        return 0, 0

    def signal(self, node: str, number: signal.Signals) -> float:
        """Sends a signal to a node's process; the moment of it."""
        pid = int((self.folder / f"node-{node.rsplit('-', 1)[1]}.pid").read_text())
        os.kill(pid, number)
        return time.monotonic()

    def pids(self) -> list[int]:
        """Of the nodes that run."""
        return [int(path.read_text()) for path in self.folder.glob("node-*.pid")]

    def kill(self, node: str) -> float:
        return self.signal(node, signal.SIGKILL)

    def restart(self, node: str) -> None:
        self.run("start-node", node.rsplit("-", 1)[1], quiet=True)


def has_standbys(status: dict, brokers: int) -> bool:
    """Whether one of the brokers that share a store is master and the others are standbys."""
    roles = sorted(member["role"] for member in status["members"])
    return roles == ["master"] + ["standby"] * (brokers - 1) and not status["incomplete"]


def caught_up(status: dict) -> bool:
    members = status["members"]
    master = [member for member in members if member["role"] == "master"]
    replicas = [member for member in members if member["role"] == "replica"]
    return (
        len(master) == 1
        and len(replicas) == status["replicas"] - 1
        and all(member["durable"] >= master[0]["committed"] for member in replicas)
    )
