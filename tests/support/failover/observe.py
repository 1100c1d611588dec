"""Reads a node's problems and metrics."""

import json
import re

from support.brokers.nodes import Node, until


def problems(node: Node) -> dict[str, str]:
    """The summaries by their code."""
    status = json.loads(node.command("status", "--json").stdout or "{}")
    return {one["code"]: one["summary"] for one in status.get("problems", [])}


def metric(node: Node, series: str) -> float:
    """A missing series counts as 0."""
    found = re.search(rf"(?m)^replicamq_{re.escape(series)} (\S+)", node.get("/metrics").text)
    return float(found[1]) if found else 0


def await_problem(node: Node, code: str) -> str:
    """Waits until the metrics and the status show a problem, and returns its summary."""
    until(f"the metric of {code}", lambda: metric(node, f'problem{{code="{code}"}}'))
    return until(f"the problem {code}", lambda: problems(node).get(code))
