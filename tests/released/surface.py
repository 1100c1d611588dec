"""Lists what the binary offers to programs: commands, flags, variables, keys, JSON fields, routes and metrics."""

import re
import socket
import subprocess
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from typing import Any

from support.brokers.nodes import Node, Standalone, replicamq, until

TABLES = ("policy", "network", "user", "permission", "quota", "issuer")
JSON_COMMANDS = ("status", "queue list", "durable list")
JSON_TYPES = {str: "string", bool: "boolean", int: "number", float: "number", type(None): "null"}
# A durable subscription, a full queue and a blocked producer, so that the lists in the answers have entries.
POLICY = '[[policy]]\nqueue = "full"\nqueue_messages_max = 1\n'
FRAMES = (
    b"CONNECT\naccept-version:1.2\nhost:/\nclient-id:c\n\n\0"
    b"SUBSCRIBE\nid:1\ndestination:/topic/t\nactivemq.subscriptionName:s\n\n\0"
) + 3 * b"SEND\ndestination:/queue/full\npersistent:true\n\nx\0"


@cache
def help_text(command: str) -> str:
    """Empty unless a command such as `replicamq queue move` exists."""
    return replicamq(*command.split()[1:], "--help").stdout


@cache
def options(command: str) -> list[str]:
    """The flags, `FLAG=CHOICE` pairs and environment variables in a command's help."""
    found = set(re.findall(r"\[env: (\w+)", help_text(command)))
    parts = re.split(r"^(?:  (-\w), | {6})(--[\w-]+)", help_text(command), flags=re.MULTILINE)
    for short, flag, text in zip(parts[1::3], parts[2::3], parts[3::3], strict=True):
        choices = re.findall(r"^ +- ([\w-]+)(?::|$)", text, re.MULTILINE)
        choices += [one for listed in re.findall(r"\[possible values: (.*?)\]", text) for one in listed.split(", ")]
        found |= {flag, short or flag, *(f"{flag}={choice}" for choice in choices)}
    return sorted(found)


def commands(command: str = "replicamq") -> Iterator[str]:
    yield command
    if listed := re.search(r"^Commands:\n(.*?)\n\n", help_text(command), re.MULTILINE | re.DOTALL):
        for name in re.findall(r"^  (?!help )([a-z][\w-]*)", listed[1], re.MULTILINE):
            yield from commands(f"{command} {name}")


def accepts_option(command: str, option: str) -> bool:
    """A flag or choice that is hidden from the help still counts."""
    if option in options(command):
        return True
    if not option.startswith("-"):
        return False
    done = replicamq(*command.split()[1:], option, "--help")
    return done.returncode == 0 or "a value is required" in done.stderr


def check_config(folder: Path, *lines: str) -> subprocess.CompletedProcess[str]:
    (folder / "example.toml").write_text("\n".join(lines) + "\n")
    return replicamq("serve", "--config", folder / "example.toml", "--check-config")


def table_keys(folder: Path, table: str) -> list[str]:
    """The error for an unknown key lists the known ones."""
    listed = re.search(r"hint: use (.*)", check_config(folder, f"[[{table}]]", "unknown = 1").stderr)
    return listed[1].split(", ") if listed else []


def json_fields(value: Any, path: str = "") -> Iterator[tuple[str, str]]:
    if isinstance(value, dict):
        for name, inner in value.items():
            yield from json_fields(inner, f"{path}.{name}")
    elif isinstance(value, list):
        for inner in value:
            yield from json_fields(inner, f"{path}[]")
    else:
        yield path, JSON_TYPES[type(value)]


def http_items(node: Node) -> Iterator[str]:
    for metric in re.findall(r"^# TYPE (\S+ \S+)", node.get("/metrics").text, re.MULTILINE):
        yield f"metric {metric}"
    document = node.get("/api/v1/openapi.json").json()
    for path, methods in document["paths"].items():
        for method, operation in methods.items():
            yield f"{method.upper()} {path}"
            yield from (f"{method.upper()} {path} {one['name']}" for one in operation.get("parameters", []))
    for name, schema in document["components"]["schemas"].items():
        yield from (f"field {name}.{field}" for field in schema.get("properties", {}))


def surface(folder: Path) -> dict[str, Any]:
    """The contents of a release's surface.json. Each top-level key is also a flag of `serve`."""
    with Standalone(folder, POLICY) as node, socket.create_connection(node.address("stomp")) as client:
        client.sendall(FRAMES)
        until("the producer is blocked", lambda: node.command_json("status")["waiting"])
        until("the subscription is listed", lambda: node.command_json("durable", "list"))
        answers = {f"{name} --json": dict(json_fields(node.command_json(*name.split()))) for name in JSON_COMMANDS}
        http = sorted(set(http_items(node)))
    return {
        "version": replicamq("--version").stdout.strip(),
        "commands": {command: options(command) for command in commands()},
        "json": answers,
        "tables": {table: table_keys(folder, table) for table in TABLES},
        "http": http,
    }
