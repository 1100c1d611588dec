"""One standalone broker with the memory store, for the client suites that otherwise run against a cluster."""

import re
import signal
import subprocess
from pathlib import Path

from cluster_handle import LocalCluster, NotReached, binary, clean_environment, free_ports, wait_for_port

STOP_SECONDS = 20


class MemoryBroker(LocalCluster):
    """Uses the file layout of a cluster with one node, so that `doors` and the status queries work unchanged."""

    def __init__(self, folder: Path, *flags: str) -> None:
        super().__init__(folder)
        self.flags = flags
        self.configuration = folder / "node-1.toml"
        # The broker's working directory, HOME, XDG_DATA_HOME and TMPDIR.
        self.home = folder / "home"
        self.process: subprocess.Popen[bytes] | None = None

    def run(self, command: str, *arguments: str, quiet: bool = False) -> None:
        """Implements the commands of deploy/local-cluster that apply to a single broker."""
        match command, arguments:
            case "configure", (policies,):
                self.configure(Path(policies).read_text())
            case "start", ():
                self.start()
            case "stop", ():
                self.stop()
            case _:
                raise NotImplementedError(f"{command} needs a cluster: mark the test with `restarts_broker`")

    def signal(self, node: str, number: signal.Signals) -> float:
        raise NotImplementedError(f"{number.name} needs a cluster: mark the test with `restarts_broker`")

    def configure(self, policies: str = "") -> None:
        self.home.mkdir(parents=True)
        stomp, openwire, admin = (f"tcp://127.0.0.1:{port}" for port in free_ports(3))
        self.configuration.write_text(
            'node = "broker-1"\nhostname = "127.0.0.1"\nstore = "memory"\n'
            f'stomp = "{stomp}"\nopenwire = "{openwire}"\nadmin = "{admin}"\n{policies}'
        )
        (self.folder / "cluster.env").write_text(f"BROKER_URI='failover:({stomp})'\nJMS_URI='failover:({openwire})'\n")

    def start(self) -> None:
        if not self.configuration.exists():
            self.configure()
        command = [str(binary().resolve()), "serve", "--config", str(self.configuration), *self.flags]
        environment = clean_environment() | dict.fromkeys(("HOME", "XDG_DATA_HOME", "TMPDIR"), str(self.home))
        log_path = self.folder / "node-1.log"
        with log_path.open("ab") as log:
            self.process = subprocess.Popen(command, env=environment, cwd=self.home, stdout=log, stderr=log)
        try:
            for port in re.findall(r"://127\.0\.0\.1:(\d+)", self.configuration.read_text()):
                wait_for_port(int(port), self.process)
        except NotReached as failure:
            self.process.kill()
            self.process.wait()
            raise NotReached(f"{failure}; its log:\n{log_path.read_text()}") from failure

    def stop(self) -> None:
        """Stops the broker, and fails if it did not exit cleanly or if it created a file."""
        assert self.process, "the broker was not started"
        self.process.terminate()
        try:
            code = self.process.wait(STOP_SECONDS)
        finally:
            self.process.kill()
        assert code == 0, f"the broker exited with {code}:\n{(self.folder / 'node-1.log').read_text()[-4000:]}"
        created = sorted(str(path) for path in self.home.rglob("*"))
        assert not created, f"the broker created files: {created}"
