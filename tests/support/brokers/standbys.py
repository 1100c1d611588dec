"""Brokers that compete for one shared directory or one database."""

import json
import shutil
import signal
import socket
import subprocess
from collections.abc import Mapping
from contextlib import ExitStack
from pathlib import Path
from typing import Any, Protocol, Self

from cluster_handle import binary, clean_environment
from support.brokers.nodes import WAIT_SECONDS, Standalone, until
from support.networks.network import ReplicaMQ

# For tests whose subject is not the lease: it does not lapse on a slow machine, or while a database restarts.
LONG_LEASE = "120s"


class Store(Protocol):
    # The `store` field of the status.
    mode: str

    def settings(self) -> dict[str, object]: ...

    def expire_lease(self) -> None:
        """Saves a standby the wait for the lease of a dead master."""


class Directory:
    mode = "shared"

    def __init__(self, path: Path) -> None:
        self.path, self.name = path, path.name
        path.mkdir(parents=True, exist_ok=True)

    def settings(self) -> dict[str, object]:
        return {"store": "shared", "shared_directory": str(self.path)}

    def expire_lease(self) -> None:
        """The kernel releases the lock of a dead process."""


def toml(keys: Mapping[str, object]) -> str:
    """Leaves out the keys whose value is None."""
    return "".join(
        f"{key} = {json.dumps(value, ensure_ascii=False)}\n" for key, value in keys.items() if value is not None
    )


class Broker(Standalone):
    """One process. Its node name is the name of its folder."""

    def __init__(self, folder: Path, keys: Mapping[str, object]) -> None:
        super().__init__(folder, toml({"node": folder.name, **keys}))
        self.name = folder.name
        self.environment: dict[str, str] = {}
        # A command that runs the broker.
        self.wrapper: list[str] = []
        self.is_frozen = False
        self.configuration.with_suffix(".log").touch()
        if keys.get("store") and not keys.get("sql_journal"):
            self.configure(directory=None)

    def configure(self, **keys: object) -> Self:
        """Replaces keys for the next start or reload. None removes a key."""
        kept = [line for line in self.configuration.read_text().splitlines(True) if line.split(" ")[0] not in keys]
        self.configuration.write_text(toml(keys) + "".join(kept))
        return self

    def spawn(self) -> subprocess.Popen[bytes]:
        with self.configuration.with_suffix(".log").open("ab") as log:
            command = [*self.wrapper, str(binary()), "serve", "--config", str(self.configuration)]
            self.process = subprocess.Popen(command, env=clean_environment() | self.environment, stdout=log, stderr=log)
        return self.process

    def start(self, ready: bytes = b"") -> Self:
        """Returns once the broker is master, or a standby that sees a master."""
        self.spawn()
        until(f"{self.name} is ready", lambda: self.passes("ready"))
        return self

    def refusal(self, code: int = 1) -> str:
        """Starts a broker that must exit with this code before it serves, and returns its output."""
        offset = len(self.log())
        process = self.spawn()
        until(f"{self.name} exits", lambda: process.poll() is not None or self.accepts_clients())
        output = self.log()[offset:]
        assert process.poll() is not None, output
        self.process = None
        assert process.returncode == code, output
        assert "listening for STOMP" not in output
        return output

    def passes(self, check: str) -> bool:
        """Whether /health/CHECK answers 200. Fails if the process has exited by itself."""
        if not self.process or self.is_frozen:
            return False
        assert self.process.poll() is None, f"{self.name} exited:\n{self.log()[-3000:]}"
        try:
            return self.get(f"/health/{check}", login=False).status == 200
        except ConnectionError:
            return False

    def accepts_clients(self) -> bool:
        """Whether any client port is open."""
        for key in ("stomp", "openwire"):
            with socket.socket() as probe:
                if probe.connect_ex(self.address(key)) == 0:
                    return True
        return False

    def is_standby(self) -> bool:
        return self.passes("ready") and not self.passes("master") and not self.accepts_clients()

    def run(self, *arguments: object) -> str:
        """The output of an admin command that must succeed."""
        done = self.command(*arguments)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    def status(self) -> Any:
        return json.loads(self.command("status", "--json").stdout)

    def roles(self) -> dict[str, str]:
        """The brokers that run, as this one sees them."""
        return {one["node"]: one["role"] for one in self.status()["members"] if one["role"] != "absent"}

    def kill(self) -> None:
        assert self.process
        self.process.kill()
        self.process.wait(WAIT_SECONDS)
        self.process, self.is_frozen = None, False

    def freeze(self) -> None:
        assert self.process
        self.process.send_signal(signal.SIGSTOP)
        self.is_frozen = True

    def thaw(self) -> None:
        if self.process and self.is_frozen:
            self.process.send_signal(signal.SIGCONT)
        self.is_frozen = False

    def stop(self) -> None:
        self.thaw()
        super().stop()


class Group(ReplicaMQ):
    """Brokers `one`, `two` and so on, which are not started yet. `keys` are added to each configuration."""

    def __init__(self, folder: Path, store: Store, size: int = 2, /, **keys: object) -> None:
        super().__init__(folder.name)
        self.store = store
        keys = {**store.settings(), "lease": LONG_LEASE, "security_token": "a-token-for-tests", **keys}
        self.brokers = [Broker(folder / name, keys) for name in ("one", "two", "three")[:size]]
        self.nodes = list(self.brokers)
        self.addresses = [broker.address("openwire") for broker in self.brokers]

    def master(self, besides: Broker | None = None) -> Broker:
        candidates = [broker for broker in self.brokers if broker is not besides]
        return until("a master serves", lambda: next((one for one in candidates if one.passes("master")), None))

    def start(self) -> Self:
        """Starts the brokers that do not run, in order, so that the first becomes master."""
        for broker in self.brokers:
            if not broker.process:
                broker.start()
        return self

    def stop(self) -> None:
        """Stops all brokers, the last one first, and fails if one has crashed."""
        try:
            for broker in reversed(self.brokers):
                broker.stop()
        finally:
            for broker in self.brokers:
                if broker.process:
                    broker.kill()

    def fail_over(self) -> Broker:
        """Kills the master, restarts it as a standby, and returns its successor."""
        dead = self.master()
        dead.kill()
        self.store.expire_lease()
        successor = self.master()
        dead.start()
        return successor

    def contents(self, queue: str) -> list[bytes]:
        """Consumes all messages of a queue."""
        depth = self.depth(queue)
        bodies: list[bytes] = self.consumer(queue).bodies(depth)
        return bodies


class Groups(ExitStack):
    """Creates groups, and at the end stops them and deletes their stores. Logs and configurations stay."""

    def __init__(self, folder: Path) -> None:
        super().__init__()
        self.folder = folder
        self.members: list[Group] = []
        self.callback(self.delete_stores)
        # For what the brokers need until they have stopped, such as proxies and mounts.
        self.beneath = self.enter_context(ExitStack())

    def delete_stores(self) -> None:
        for store in (*self.folder.glob("shared"), *self.folder.glob("group-*/*/data*")):
            shutil.rmtree(store)

    def create(self, store: Store, size: int = 2, /, **keys: object) -> Group:
        group = Group(self.folder / f"group-{len(self.members) + 1}", store, size, **keys)
        self.members.append(group)
        self.callback(group.stop)
        self.callback(group.close_clients)
        return group

    def start(self, store: Store, size: int = 2, /, **keys: object) -> Group:
        return self.create(store, size, **keys).start()
