"""Kills the master of three nodes while competing JMS consumers work, with both clients at default settings.

java/consumers/Ledger.java judges each message by what the application did with it. `--kills N` sets the length.
"""

import re
import subprocess
from collections import Counter
from contextlib import ExitStack

import pytest

from remote_session import SOURCES
from support.brokers.nodes import Cluster, until
from support.brokers.servers import accepts
from support.java.maven import CLIENTS
from support.seeds import SEED

KILLS_BETWEEN_SETTLING = 25
HISTORIES_PER_KIND = 2
HISTORY_LINES = 70
POLICIES = """
[[policy]]
queue = "{0}.>"
dead_letter_queue = "{0}.dead"
[[policy]]
topic = "{0}.>"
dead_letter_queue = "{0}.dead"
[[policy]]
queue = "{0}.queue.prioritized"
dead_letter_queue = "{0}.dead"
prioritized = true
"""


def history(trace, subject):
    """A message's events, the ranges that span it, and the events of the sessions that held it."""
    flow, _, number = subject.partition("#")
    lines = [line for line in trace.read_text().splitlines() if flow in line]
    if not number:
        return lines[-HISTORY_LINES:]
    found, holders = [], set()
    for line in lines:
        _, actor, event = line.split(" ", 2)
        numbers = [int(each) for each in re.findall(r"#(\d+)", event)]
        if int(number) in numbers:
            holders |= {actor, actor.split("/")[0]}
            found.append(line)
        elif actor in holders and event.startswith(("connection interrupted", "session closes")):
            holders.remove(actor)
            found.append(line)
        elif actor in holders and numbers and min(numbers) < int(number) < max(numbers):
            found.append(line)
    return [line.replace(flow, "~")[:220] for line in found[:HISTORY_LINES]]


def ask(applications, request):
    for application in applications:
        print(request, file=application.stdin, flush=True)
    answers = [application.stdout.readline() for application in applications]
    assert set(answers) <= {"true\n", "false\n"}
    return set(answers) == {"true\n"}


def kill_master(cluster):
    master = cluster.in_sync()["master"]
    others = [node.address("openwire") for name, node in cluster.nodes.items() if name != master]
    cluster.kill(master)
    until("another node accepts clients", lambda: any(map(accepts, others)))
    cluster.restart(master)


def run_rounds(cluster, applications, kills):
    """Returns the number of kills, which is smaller if an application stalls."""
    for done in range(kills):
        if done and done % KILLS_BETWEEN_SETTLING == 0 and not ask(applications, "settle"):
            return done
        if not ask(applications, "progress"):
            return done
        kill_master(cluster)
    if ask(applications, "progress"):
        ask(applications, "settle")
    return kills


def report(output, trace):
    """Prints an application's ledgers and faults. Returns its totals, and the number of faults of each kind."""
    totals, faults = Counter(), Counter()
    for line in output.splitlines():
        print(line)
        if fault := re.match(r"FAULT (\S+) ([^:]+)", line):
            subject, kind = fault.groups()
            faults[kind] += 1
            if faults[kind] <= HISTORIES_PER_KIND:
                print(*(f"    {event}" for event in history(trace, subject)), sep="\n")
        else:
            totals.update({key: int(value) for key, value in re.findall(r"(\w+)=(\d+)", line)})
    print(f"Total: {dict(totals)}\nTrace: {trace}")
    return totals, faults


@pytest.mark.long
def test_competing_consumers_finish_every_message_across_failovers(tmp_path, pytestconfig, long):
    kills = pytestconfig.getoption("kills") or (200 if long else 5)
    commands = {client.namespace: client.java(SOURCES) for client in CLIENTS}
    with Cluster(tmp_path / "cluster", "".join(map(POLICIES.format, commands))) as cluster, ExitStack() as stack:
        addresses = ",".join("tcp://{}:{}".format(*node.address("openwire")) for node in cluster.nodes.values())
        applications = {}
        for prefix, java in commands.items():
            trace = tmp_path / f"{prefix}.trace"
            quiet = "-Dorg.slf4j.simpleLogger.defaultLogLevel=off"
            command = [*java, quiet, "CompetingConsumers", f"failover:({addresses})", prefix, str(SEED)]
            with trace.open("w") as log:
                process = subprocess.Popen(
                    command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True
                )
            applications[trace] = stack.enter_context(process)
            stack.callback(process.kill)
        done = run_rounds(cluster, applications.values(), kills)
        print(f"\n{done} kills with SEED={SEED}")
        for process in applications.values():
            process.stdin.close()
        reports = [report(process.stdout.read(), trace) for trace, process in applications.items()]
        assert [process.wait() for process in applications.values()] == [0] * len(CLIENTS)
    faults = sum((each for _, each in reports), Counter())
    assert not faults
    assert done == kills
    for totals, _ in reports:
        assert totals["finished"] and totals["expired"] and totals["rejected"]
