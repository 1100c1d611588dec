"""The history command, as the tests use it."""

from typing import Any

from support.brokers.nodes import Node

POLICY = '[[policy]]\nqueue = ">"\ntopic = ">"\nhistory = "24h"\n'


def find(node: Node, wanted: str) -> Any:
    return node.command_json("history", "find", wanted)["copies"]


def entries(node: Node, destination: str, *flags: object) -> Any:
    """Newest first."""
    return node.command_json("history", "list", destination, *flags)


def replay(node: Node, destination: str, *flags: object) -> Any:
    return node.command_json("history", "replay", destination, *flags)["count"]
