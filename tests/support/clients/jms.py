"""ActiveMQ's Java client with default settings, driven through tests/jms/src/replicamq/network/Shell.java."""

import itertools
import select
import shutil
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from support.brokers.nodes import WAIT_SECONDS
from support.java.programs import CLASS_PATH, compile_sources
from support.lacking import not_tested
from support.networks.network import Member

NUMBERS = itertools.count(1)


class Jms:
    """One connection. Calling it runs a command of the shell and returns the result."""

    def __init__(self, shell: subprocess.Popen[str], broker: Member | str) -> None:
        self.shell, self.name = shell, str(next(NUMBERS))
        url = broker if isinstance(broker, str) else "tcp://{}:{}".format(*broker.addresses[0])
        login = {} if isinstance(broker, str) else broker.client_login
        self("connect", url, login.get("username", ""), login.get("passcode", ""))

    def __call__(self, *words: str) -> str:
        assert self.shell.stdout
        print(self.name, *words, sep="\t", file=self.shell.stdin, flush=True)
        assert select.select([self.shell.stdout], [], [], WAIT_SECONDS)[0], f"the Java client is stuck in {words}"
        outcome, _, result = self.shell.stdout.readline().rstrip("\n").partition("\t")
        assert outcome == "ok", f"{words}: {result}"
        return str(result)

    def close(self) -> None:
        self("close")


@contextmanager
def java_shell(
    main: str = "replicamq.network.Shell", heap: str = "128m", arguments: Sequence[str] = (), libraries: str = ""
) -> Iterator[subprocess.Popen[str]]:
    if not shutil.which("javac"):
        not_tested("a JDK is missing: run make deps")
    compile_sources()
    class_path = f"{libraries}:{CLASS_PATH}" if libraries else CLASS_PATH
    command = ["java", f"-Xmx{heap}", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", class_path]
    command += [main, *arguments]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as shell:
        try:
            yield shell
        finally:
            shell.kill()
