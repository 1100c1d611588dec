"""Writes and applies definitions, and tries the logins that they allow."""

import functools
import json
from pathlib import Path

from support.brokers.nodes import Node, replicamq
from support.clients.logins import connect

PASSWORD = "secret"
ROLES = 'admin_groups = ["ops"]\n'


@functools.cache
def password_hash() -> str:
    return replicamq("hash-password", "any", stdin=PASSWORD).stdout.strip().split(":")[1]


def users(*names: str, group: str = "ops") -> str:
    table = '[[user]]\nname = "{}"\npassword_hash = "{}"\ngroups = ["{}"]\n'
    return "".join(table.format(name, password_hash(), group) for name in names)


def first_definitions(folder: Path, text: str) -> str:
    """Writes the file, and returns the line of configuration that names it."""
    (folder / "first.toml").write_text(text)
    return f"definitions_file = {json.dumps(str(folder / 'first.toml'))}\n"


def definitions(node: Node, *arguments: object, stdin: str = "") -> str:
    done = node.command("definitions", *arguments, stdin=stdin)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def define(node: Node, text: str) -> None:
    """Replaces all definitions."""
    definitions(node, "apply", "-", "--prune", stdin=text)


def admitted(node: Node, *names: str) -> list[str]:
    """The users that can connect with STOMP."""
    found = []
    for name in names:
        try:
            with connect(node, name, PASSWORD):
                found.append(name)
        except AssertionError as error:
            if "the password is wrong" not in str(error):
                raise
    return found


def operators(node: Node, *names: str) -> list[str]:
    """The users that have a role on this node's own admin port."""
    return [name for name in names if node.get("/metrics", login=(name, PASSWORD)).status == 200]
