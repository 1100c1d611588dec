"""A short run of every benchmark that the manual names. The figures mean nothing: only the output's form is checked."""

import os
import re
import shlex
import shutil
import signal
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

import pytest

from benchmarks.comparison.contenders import CACHE
from cluster_handle import LocalCluster, binary
from support import ROOT
from support.activemq.broker import HOME
from support.kubernetes.node import missing_requirement
from support.lacking import Service, not_tested, unavailable

HERE = Path(__file__).parent
# The peers, which are programs on this path or files.
PATH = f"{os.environ['PATH']}:/usr/sbin:{CACHE}/rabbitmq/bin"
ACTIVEMQ, RABBITMQ, NATS, PROTON = str(HOME), "rabbitmq-server", "nats-server", "/usr/include/proton/engine.h"


@dataclass(frozen=True)
class Run:
    """`command` is a script of this folder, or `make`. It prints the `output` lines: `#` is a number, `*` any text.

    `target` is the make target that runs the script. With `has_goals`, exit code 1 can mean a missed performance goal.
    """

    target: str
    command: str
    output: tuple[str, ...]
    needs: tuple[str, ...] = ()
    has_goals: bool = False


COMPARE = "run --quick --seconds 0.3 --warm-up 0.1 --backlog 120 --scratch {tmp} --only"
RUNS = {
    "comparison-peers": Run(
        "benchmarks", f"{COMPARE} peers/1", ("| 1 producer | # (#) | # (#) | # (#) | # (#) | # (#) | # (#) |",)
    ),
    "comparison-steady": Run("benchmarks", f"{COMPARE} steady", ("| Kafka, 3 nodes | # | # | # | # | *",)),
    "comparison-slow-sync": Run(
        "benchmarks", f"{COMPARE} slow-sync/8", ("| 8 producers | # (#) | # (#) | # (#) |", "Three nodes reach #% *")
    ),
    "comparison-nats": Run(
        "benchmarks",
        f"{COMPARE} nats --nats-server {shutil.which(NATS, path=PATH)}",
        ("| 1 MB messages | # (#) | # (#) | # (#) |", "| NATS with syncs, 3 nodes | #.# | *"),
        (NATS,),
    ),
    "comparison-others": Run(
        "benchmarks",
        f"{COMPARE} targets/500 floor/1mb latency sizes/100b tls costs/8 threads/500 backlog",
        (
            "| 500 in flight | # | # | # | # | # |",
            "| 1 MB, one consumer | 3 | # | # | *",
            "| RabbitMQ, 3 nodes | Lean | # | # | # |",
            "| 100 B | # (*",
            "| RabbitMQ, 3 nodes | Lean | # | # (*",
            "| 8 producers | # / # | *",
            "| 500 in flight | TLS | 2 | # | *",
            "| # | # | # | # | # |",
        ),
        (ACTIVEMQ, RABBITMQ),
    ),
    "figures": Run(
        "figures",
        "figures {tmp}/figures --rounds 1 --waiting 1000 --missed 10000 --depth 1000",
        ("| resident memory, idle | # MiB |", "| from a checkpoint | # messages in *", "| received | # | # | # |"),
    ),
    "network": Run(
        "figures-network",
        "network --quick --turns 1",
        ("| Non-persistent | # | # | *", "| Receiving group | # (*", "| Hub, TTL 2 | 4 | # | # | # | # |"),
        (ACTIVEMQ,),
    ),
    "stores": Run(
        "figures-stores",
        "stores --turns 1 --seconds 1 --rows 500 --database postgres",
        ("| Shared directory | # (*", "| PostgreSQL | Journaled | # | # | *", "| PostgreSQL | Send | # | # | *"),
        (ACTIVEMQ,),
    ),
    "kubernetes": Run(
        "figures-kubernetes", "kubernetes --only kill --runs 1", ("| kill | * | # | # | # |",), has_goals=True
    ),
    "recovery": Run(
        "figures-failover",
        "recovery --clients 6 --library-clients 4 --backlog 100 --pause 1",
        ("| P-384 | # | # | # |", "| killed | # s | *", "| slow | # s | *"),
    ),
    "handovers": Run(
        "figures-failover",
        "handovers --handovers 1 --backlogs 10",
        ("| replicamq | 10 | # | *", "| activemq | 10 | # | *"),
    ),
    "mass-events": Run(
        "figures-mass-events",
        "mass_events --counts 200",
        ("| schedule | 200 | # | # | # | # |", "| selectors | 200 | # | # | # | # |"),
    ),
    "neighbours": Run(
        "figures-neighbours",
        "neighbours/run --only unread-queues --brokers replicamq --seconds 2",
        ("| 2 unread queues fill the store | # (#) |", "| 20 unread queues fill the store | # (#) |"),
    ),
    "ordered-groups": Run(
        "figures-ordered-groups",
        "ordered_groups --count 5000 --rounds 1 --blocked 20000 --seconds 0.5",
        ("| Draining a backlog, * | # messages/s, *", "| Eight workers * | # times *", "| *new master* | #*"),
    ),
    "history": Run(
        "figures-history",
        "history --entries 1000 --rounds 1 --pairs 1 --warm-up 1000",
        ("Eight producers with history: # against *", "Sampled messages *: #% *", "`history find` *: median # ms*"),
    ),
    "protocols": Run(
        "figures-protocols",
        "protocols --quick",
        ("| 8 × 1 | # | # | *", "| 16 × 100 | # | # | *", "MQTT QoS 1 *", "| AMQP, one receiver | # |"),
        (ACTIVEMQ, RABBITMQ, "mosquitto", PROTON),
    ),
    "budget": Run("figures-budget", "budget/run --kind transfer --clients 2 --mib 0.125", ("| STOMP* | # | # |",)),
    "budget-refusals": Run(
        "figures-budget", "budget/run --kind refusal stomp", ("| STOMP* | * | # | # |",), has_goals=True
    ),
    "moving": Run(
        "figures-moving",
        "moving 200",
        ("| `migrate` | 200 | # | *", "| `export --from-backup` | 200 | # | *"),
        (ACTIVEMQ,),
    ),
    "instructions": Run(
        "instructions",
        "instructions --only mqtt/topic --file {tmp}/counts.json",
        ("| `mqtt/topic` | # | # | not recorded | *",),
        ("valgrind", "strace", PROTON),
    ),
    "site": Run(
        "",
        "site --rate 200 --megabytes 100 --seconds 0.3 --runs 1",
        ("| Primary's CPU time * | # (*", "| Reported lag * | # ms *", "| A JMS producer's pause * | # s *"),
        has_goals=True,
    ),
    "http-transport": Run("", "http_transport --runs 1 --scale 0.01", ("| 100,000 bytes, * | # (*) | # (*) | # |",)),
    "admin-port": Run(
        "",
        "admin_port --queues 20 --depth 200 --turns 1 --seconds 0.4",
        ("| `/metrics` | # (#) | # (#) |", "20 queues: monitored/unmonitored # *"),
    ),
    "definitions": Run(
        "", "definitions --users 4 --rules 4 --connections 3 --runs 1", ("| `user remove` | # | # |",), has_goals=True
    ),
    "retained": Run("", "retained --messages 1000 --bytes 4", ("| 4 | 1,000 | # | # | # |",)),
    "growth": Run("", "growth --count 200", ("only the consumer *: first master # µs, second master # µs",)),
    "compare": Run(
        "",
        "compare {binary} {binary} --turns 1 --seconds 1 --loads 8x1 --only throughput memory",
        ("| Three nodes, 8 × 1, msg/s | # | # | # |", "| One node, idle resident memory, KiB | # | # | # |"),
    ),
    # It prints nothing unless it fails.
    "train": Run("", "train --seconds 0.1", (), (PROTON,)),
    # The old files keep make from building the optimized binary.
    "bench": Run(
        "bench",
        "make --old-file=deps --old-file=build bench CLUSTER={tmp}/cluster 'BENCH=--warmup 0s --duration 1s'",
        ("received * # in # s: #/s", "lost 0, duplicated 0, *"),
    ),
    "bench-core": Run("bench-core", "make bench-core BENCH=tick", ("a tick, with so many queues * allocations",)),
    "bench-codec": Run("bench-codec", "make bench-codec", ("*of 10000 bytes from a client * #",)),
    "bench-embedded": Run("bench-embedded", "make bench-embedded", ("100 unconfirmed: # messages/s",)),
}


def test_every_benchmark_of_the_manual_has_a_short_run():
    manual = "\n".join(page.read_text() for page in (ROOT / "README.md", *(ROOT / "docs").rglob("*.md")))
    targets = set(re.findall(r"(?m)^\.PHONY: (.+)", (ROOT / "deploy/make/benchmarks.mk").read_text()))
    named_targets = targets & {word for words in re.findall(r"\bmake((?: [a-z-]+)+)", manual) for word in words.split()}
    paths = set(re.findall(r"tests/benchmarks/([\w/.]*\w)", manual))
    named_scripts = {path for path in paths if (HERE / path).is_file() and os.access(HERE / path, os.X_OK)}
    assert named_targets and named_targets - {run.target for run in RUNS.values()} == set()
    assert named_scripts and named_scripts - {run.command.split()[0] for run in RUNS.values()} == set()


def execute(command):
    """The exit code, the output and the errors. If the test is interrupted, the script can still stop its brokers."""
    pipe = subprocess.PIPE
    with subprocess.Popen(command, cwd=ROOT, stdout=pipe, stderr=pipe, text=True) as process:
        try:
            output, errors = process.communicate()
        finally:
            process.send_signal(signal.SIGINT)
    return process.returncode, output, errors


@pytest.mark.long
@pytest.mark.parametrize("name", RUNS)
def test_a_short_run_prints_its_results(name, tmp_path):
    run = RUNS[name]
    if missing := [it for it in run.needs if not (Path(it).exists() or shutil.which(it, path=PATH))]:
        not_tested(f"{', '.join(missing)} not found: run `make deps DEPS=figures`, and put {NATS} on the PATH")
    if name == "kubernetes" and (reason := missing_requirement()):
        not_tested(reason)
    program, *arguments = (word.format(tmp=tmp_path, binary=binary()) for word in shlex.split(run.command))
    try:
        code, output, errors = execute(
            [*([program] if program == "make" else [sys.executable, HERE / program]), *arguments]
        )
    finally:
        if (tmp_path / "cluster").exists():
            LocalCluster(tmp_path / "cluster").run("stop", quiet=True)
    print(output, errors[-5000:])
    if Service.MAVEN_CENTRAL.value in errors:
        unavailable(Service.MAVEN_CENTRAL)
    assert code == 0 or (run.has_goals and code == 1 and "Traceback" not in errors)
    for line in run.output:
        pattern = re.escape(line).replace(r"\#", r"-?\d[\d,.]*").replace(r"\*", ".*")
        assert re.search(f"(?m)^{pattern}$", output), f"no line like: {line}"
