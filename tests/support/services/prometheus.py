"""Debian's Prometheus, run with the sample configuration against a test cluster."""

import json
import re
import shutil
import subprocess
import urllib.parse
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from cluster_handle import free_ports
from support.brokers.nodes import WAIT_SECONDS, Node, until
from support.lacking import not_tested

MONITORING = Path(__file__).resolve().parents[3] / "deploy/monitoring"


def installed(program: str) -> str:
    if not shutil.which(program):
        not_tested(f"{program} is not installed: run `make deps`")
    return program


def promtool(*arguments: object, stdin: str = "") -> None:
    command = [installed("promtool"), *map(str, arguments)]
    done = subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=WAIT_SECONDS)
    assert done.returncode == 0, done.stdout + done.stderr


class Prometheus:
    def __init__(self, port: int) -> None:
        self.url = f"http://127.0.0.1:{port}"
        self.opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))

    def api(self, path: str, **parameters: str) -> Any:
        with self.opener.open(
            f"{self.url}/api/v1/{path}?{urllib.parse.urlencode(parameters)}", timeout=WAIT_SECONDS
        ) as response:
            return json.load(response)["data"]

    def query(self, expression: str) -> list[tuple[dict[str, str], float]]:
        """The labels and values, without those that are not a number."""
        found = self.api("query", query=expression)["result"]
        return [(one["metric"], float(one["value"][1])) for one in found if one["value"][1] != "NaN"]


@contextmanager
def scraping(folder: Path, nodes: list[Node]) -> Iterator[Prometheus]:
    """Scrapes nodes without TLS, after the changes that the sample describes for them."""
    user, password = nodes[0].login
    (folder / "replicamq-password").write_text(password)
    text = re.sub(r"(?m)^ *(scheme|tls_config|ca_file):.*\n", "", (MONITORING / "prometheus.yml").read_text())
    with running(
        folder, text, targets=["{}:{}".format(*node.address("admin")) for node in nodes], username=user
    ) as server:
        yield server


@contextmanager
def running(folder: Path, text: str, **values: object) -> Iterator[Prometheus]:
    """Runs the configuration `text` with other `values` for some keys. `folder` takes the place of /etc/prometheus."""
    text = text.replace("/etc/prometheus", str(folder))
    values["scrape_interval"] = "1s"
    for key, value in values.items():
        text, count = re.subn(rf"\b{key}: .*", f"{key}: {json.dumps(value)}", text)
        assert count == 1, key
    (folder / "prometheus.yml").write_text(text)
    shutil.copy(MONITORING / "alerts.yml", folder)
    [port] = free_ports(1)
    log = folder / "prometheus.log"
    command = [
        installed("prometheus"),
        "--config.file=prometheus.yml",
        "--storage.tsdb.path=data",
        f"--web.listen-address=127.0.0.1:{port}",
    ]
    with log.open("wb") as output, subprocess.Popen(command, cwd=folder, stdout=output, stderr=output) as process:
        try:
            until("Prometheus is ready", lambda: process.poll() is not None or "Server is ready" in log.read_text())
            assert process.poll() is None, log.read_text()
            yield Prometheus(port)
        finally:
            process.kill()
