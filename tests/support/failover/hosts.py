"""Brokers on separate hosts, each a network namespace with a real sshd. A script stands in for systemd."""

import shutil
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

from cluster_handle import binary, clean_environment
from support.brokers.nodes import WAIT_SECONDS, until
from support.lacking import not_tested
from support.namespace import network_namespace

SSHD = "/usr/sbin/sshd"
# The calling thread's address.
GATEWAY = "192.0.2.254"

# The unit replicamq@NAME runs NAME/NAME.toml. Every call is recorded.
SYSTEMCTL = """#!/bin/bash
echo "$*" >>{folder}/calls
unit=${{*: -1}}
node={folder}/${{unit#replicamq@}}/${{unit#replicamq@}}
[ ! -x {folder}/before-$1 ] || {folder}/before-$1 || exit
case $1 in
    kill) kill -s "$3" "$(cat "$node.pid")" ;;
    start)
        flock -n "$node.lock" true || exit 0
        setsid flock -F "$node.lock" {binary} serve --config "$node.toml" >>"$node.log" 2>&1 </dev/null &
        echo $! >"$node.pid"
        ;;
    *) exit 1 ;;
esac
"""


def script(path: Path, text: str) -> None:
    path.write_text(text)
    path.chmod(0o755)


@dataclass
class Hosts:
    folder: Path
    addresses: list[str]

    @property
    def environment(self) -> dict[str, str]:
        """Has the binary, and an ssh that knows the hosts, and saved contexts of its own."""
        environment = clean_environment() | {"XDG_CONFIG_HOME": str(self.folder / "config")}
        return environment | {"PATH": f"{self.folder}/bin:{binary().parent}:{environment['PATH']}"}

    def shell(self, text: str) -> subprocess.CompletedProcess[str]:
        command = ["bash", "-ec", text]
        limit = 5 * WAIT_SECONDS
        return subprocess.run(
            command, cwd=self.folder, env=self.environment, capture_output=True, text=True, timeout=limit
        )

    def run(self, text: str) -> str:
        done = self.shell(text)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    def start_brokers(self) -> None:
        for number, address in enumerate(self.addresses, start=1):
            self.run(f"ssh {address} systemctl start replicamq@broker-{number}")

    def take_calls(self) -> list[str]:
        """The calls of systemctl since the last time."""
        calls = (self.folder / "calls").read_text().splitlines()
        (self.folder / "calls").write_text("")
        return calls

    def before(self, verb: str, text: str) -> None:
        """Runs a script ahead of each `systemctl VERB`, which fails if the script does."""
        script(self.folder / f"before-{verb}", f"#!/bin/bash\ncd {self.folder}\n{text}\n")


def write_programs(folder: Path) -> None:
    (folder / "bin").mkdir()
    for key in ("host-key", "user-key"):
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", folder / key], check=True)
    (folder / "known-hosts").write_text("* " + (folder / "host-key.pub").read_text())
    options = f"-F none -i {folder}/user-key -o UserKnownHostsFile={folder}/known-hosts"
    script(folder / "bin/ssh", f'#!/bin/sh\nexec {shutil.which("ssh")} {options} "$@"\n')
    script(folder / "bin/sudo", '#!/bin/sh\n[ "$1" != -n ] || shift\nexec "$@"\n')
    script(folder / "bin/systemctl", SYSTEMCTL.format(folder=folder, binary=binary()))
    (folder / "sshd.conf").write_text(
        f"HostKey {folder}/host-key\nAuthorizedKeysFile {folder}/user-key.pub\nStrictModes no\nPidFile none\n"
        f"SetEnv HOME={folder} REPLICAMQ_LOG_SEGMENT_BYTES=8MiB\n"
        f'ForceCommand PATH={folder}/bin:{binary().parent}:$PATH sh -c "$SSH_ORIGINAL_COMMAND"\n'
    )


@contextmanager
def host(folder: Path, number: int, address: str) -> Iterator[None]:
    """Its processes have their own PID namespace, so all of them end with the block."""
    name = f"host{number}"
    subprocess.run(["ip", "link", "add", name, "type", "veth", "peer", "name", f"{name}-inner"], check=True)
    subprocess.run(["ip", "link", "set", name, "master", "hosts", "up"], check=True)
    boot = (
        f"echo; read; ip link set lo up; ip address add {address}/24 dev {name}-inner; ip link set {name}-inner up; "
        f"mount -t tmpfs none /run; mkdir /run/sshd; {SSHD} -D -f {folder}/sshd.conf -E {folder}/sshd.log & wait"
    )
    command = ["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc", "bash", "-ec", boot]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        try:
            assert process.stdin and process.stdout and process.stdout.readline()
            subprocess.run(["ip", "link", "set", f"{name}-inner", "netns", str(process.pid)], check=True)
            process.stdin.write(b"\n")
            process.stdin.flush()
            yield
        finally:
            process.kill()


@contextmanager
def running_hosts(folder: Path, count: int) -> Iterator[Hosts]:
    """The calling thread is on the hosts' network during the block."""
    if not Path(SSHD).exists():
        not_tested("no sshd: run `make deps DEPS=tests`")
    hosts = Hosts(folder, [f"192.0.2.{number}" for number in range(1, count + 1)])
    write_programs(folder)
    bridge = ("link add hosts type bridge", f"address add {GATEWAY}/24 dev hosts", "link set hosts up")
    with network_namespace(*bridge), ExitStack() as stack:
        for number, address in enumerate(hosts.addresses):
            stack.enter_context(host(folder, number, address))
        logins = "; ".join(f"ssh -o ConnectTimeout=5 {address} true" for address in hosts.addresses)
        until("every sshd answers", lambda: hosts.shell(logins).returncode == 0)
        yield hosts
