"""Follows the tutorial on ordered groups, and compares the output with the page."""

import re
import subprocess
import sys

from cluster_handle import binary, clean_environment
from support import ROOT
from support.brokers.nodes import Standalone, until
from support.clients.workers import queue_status

PAGE = (ROOT / "docs/tutorial-ordered-groups.md").read_text()


def blocks(language):
    return re.findall(rf"^```{language}\n(.*?)^```$", PAGE, re.MULTILINE | re.DOTALL)


def shape(report):
    """The words of a report, without its times and message ids."""
    return " ".join(re.sub(r"\b(\d+(\.\d+)?(ms|s|m))+\b|ID:\S+|,", "", report).split())


def test_the_commands_print_what_the_page_shows(tmp_path, stack):
    _, send_first, show, send_more, retry = blocks("sh")
    first_output, report, _, last_output = blocks("text")
    broker = stack.enter_context(Standalone(tmp_path / "broker", blocks("toml")[0]))
    (tmp_path / "worker.py").write_text(blocks("python")[0].replace("61613", str(broker.address("stomp")[1])))

    def run(commands):
        script = f'replicamq() {{ "{binary().resolve()}" "$@" --config "{broker.configuration}"; }}\n{commands}'
        return subprocess.check_output(["sh", "-ec", script], cwd=tmp_path, env=clean_environment(), text=True)

    def start_worker(name):
        log = tmp_path / f"{name}.log"
        with log.open("w") as output:
            process = stack.enter_context(subprocess.Popen([sys.executable, "worker.py"], cwd=tmp_path, stdout=output))
        stack.callback(process.kill)
        return process, log

    def await_queue(depth, consumers):
        wanted = {"depth": depth, "consumers": consumers, "in_flight": 0}
        until(f"the queue has {wanted}", lambda: wanted.items() <= queue_status(broker, "orders").items())

    def by_order(output):
        return sorted(output.splitlines(), key=lambda line: line.split()[0])

    run(send_first)
    first, first_log = start_worker("first")
    await_queue(2, 1)
    assert by_order(first_log.read_text()) == by_order(first_output)
    assert shape(report) in shape(run(show))
    _, second_log = start_worker("second")
    await_queue(2, 2)
    run(send_more)
    await_queue(2, 2)
    assert second_log.read_text()
    first.kill()
    await_queue(2, 1)
    run(retry)
    await_queue(0, 1)
    assert second_log.read_text().endswith(last_output)
