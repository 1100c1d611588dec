"""Logins with stomp.py and ActiveMQ's Java client, and ways to see a connection's identity from outside."""

import itertools
import subprocess
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any, NamedTuple

from support.brokers.nodes import WAIT_SECONDS, Node, replicamq
from support.clients.stomp import Client
from support.clients.tunnel import through_tls
from support.java.launch import java_command
from support.java.programs import CLASS_PATH

NUMBERS = itertools.count()


class Tls(NamedTuple):
    """`folder` has the CA's certificate and the client's. Without `verify`, any server certificate is accepted."""

    folder: Path
    certificate: str | None = None
    verify: bool = True


def rules(*groups: str) -> str:
    """Opens the queues `open.>` to all, and the queue `only.GROUP` to each group. It must end a configuration."""
    grants = [("queue", "open.>", "*"), ("topic", "ActiveMQ.Advisory.>", "*")]
    grants += [("queue", f"only.{group}", group) for group in groups]
    return "".join(
        f'\n[[permission]]\n{kind} = "{name}"\nread = "{group}"\nwrite = "{group}"\nadmin = "{group}"\n'
        for kind, name, group in grants
    )


def add_user(file: Path, name: str, password: str, *options: str) -> None:
    done = replicamq("user", "add", name, "--users-file", file, *options, stdin=password)
    assert done.returncode == 0, done.stderr


@contextmanager
def connect(
    node: Node, user: str | None = None, password: str | None = None, tls: Tls | None = None
) -> Iterator[Client]:
    """TLS is tunnelled: stomp.py shuts it down while another thread reads, which can crash the interpreter."""
    address = through_tls(node.address("stomp"), *tls) if tls else node.address("stomp")
    with closing(Client(address, username=user, passcode=password)) as client:
        yield client


def log_in(node: Node, user: str | None = None, password: str | None = None, tls: Tls | None = None) -> str:
    """The name under which the broker knows the client, or its error. Needs `populate_jmsx_user_id`."""
    queue = f"/queue/open.{next(NUMBERS)}"
    try:
        with connect(node, user, password, tls) as client:
            client.subscribe(queue)
            client.send(queue, "x")
            return str(client.take(1)[0].headers["JMSXUserID"])
    except AssertionError as error:
        return str(error)


def may_send(client: Client, group: str) -> bool:
    """A denial closes the connection."""
    try:
        client.send(f"/queue/only.{group}", "x")
    except AssertionError:
        assert "not authorized" in client.expect_error()
        return False
    return True


def is_member(node: Node, group: str, *login: Any) -> bool:
    with connect(node, *login) as client:
        return may_send(client, group)


def java_logins(node: Node, *pairs: str) -> list[str]:
    """For each `user:password`, `ok` or the simple name of the exception."""
    program = Path(__file__).with_name("TryLogins.java")
    command = [*java_command(program, CLASS_PATH), "tcp://{}:{}".format(*node.address("openwire")), *pairs]
    return subprocess.run(command, capture_output=True, text=True, check=True, timeout=2 * WAIT_SECONDS).stdout.split()
