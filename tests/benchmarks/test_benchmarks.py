"""The statistics, page rewriting and lean load generator of `make benchmarks`, without any broker."""

import os
import re
import socket
import subprocess
import sys
import threading
import time
from contextlib import ExitStack, suppress
from dataclasses import replace
from types import SimpleNamespace

import pytest

from benchmarks.comparison import page, plan, report
from benchmarks.comparison.contenders import Contender, Contenders
from benchmarks.comparison.generators import Lean, Timing
from benchmarks.comparison.measure import Bench, Effort
from benchmarks.comparison.results import Measured, Ratio, Results, percentiles, stalls, steady_figures
from benchmarks.jetstream import supported_version
from cluster_handle import NotReached
from support import ROOT


def measured(rates):
    runs = {side: [{"per_second": rate, "broker_us": 1, "client_us": 1} for rate in one] for side, one in rates.items()}
    return Measured("abc", 1, runs, hardware="a machine", sync_us={"p50": 1, "p99": 2})


def test_a_ratio_is_the_median_of_the_ratios_within_turns():
    result = measured({"ours": [100, 200, 900], "theirs": [50, 400, 100]})
    assert result.ratio("ours", "theirs") == Ratio(2, 0.5, 9)
    result = measured({"ours": [100, 200, 900], "theirs": [400, 50, 300]})
    assert result.ratio("ours", "theirs").median == 3 != result.median("ours") / result.median("theirs")


def test_percentiles_are_by_nearest_rank():
    assert percentiles(range(1000, 0, -1)) == {"p50": 500, "p99": 990, "p99.9": 999}
    assert percentiles([7]) == {"p50": 7, "p99": 7, "p99.9": 7}


def test_late_messages_within_a_second_of_each_other_are_one_stall():
    late = {0: 150_000, 20: 200_000, 21: 300_000, 31: 100_001, 42: 120_000, 90: 100_000}
    latencies = [late.get(index, 1000) for index in range(100)]
    assert stalls(latencies, rate=10) == [(0, 150_000), (2, 300_000), (4.2, 120_000)]


def test_a_stall_is_blamed_on_the_hypervisor_only_if_it_stole_time_then():
    latencies = [{25: 500_000, 75: 200_000}.get(index, 1000) for index in range(100)]
    figures = steady_figures(latencies, rate=10, began=1000, stolen={1002: 0.9, 1007: 0.05})
    assert (figures["stalls"], figures["p99.9"]) == (2, 500_000)
    assert [figures[f"undisturbed_{it}"] for it in ("sends", "stalls", "p99.9")] == [70, 1, 200_000]


@pytest.mark.parametrize("sides", [plan.JMS, plan.JMS + plan.LEAN, plan.CLEAR_AND_TLS])
def test_each_turn_starts_with_another_side(sides):
    orders = [plan.rotated(sides, turn, 3) for turn in range(3)]
    assert len({order[0] for order in orders}) == 3
    assert all(len(order) == len(sides) and set(order) == set(sides) for order in orders)


def test_saved_results_give_each_ratio_the_same_client_on_both_sides(tmp_path):
    rates = dict(zip([side.key for side in plan.JMS + plan.LEAN], [[200], [300], [100], [800], [50]], strict=True))
    Results(series={"more/64": measured(rates)}).save(tmp_path / "results.json")
    row = re.search(r"\| 64 producers.*", report.region(Results.load(tmp_path / "results.json")))[0]
    assert re.findall(r"\| ([\d.]+) \(", row) == ["2.00", "3.00", "16.00"]


def test_the_page_shows_the_stored_results():
    text = (ROOT / "docs/benchmarks.md").read_text()
    assert page.with_region(text, report.region(Results.load(ROOT / "docs/benchmarks/results.json"))) == text


def test_each_part_has_its_own_setup_and_so_has_a_load_that_was_measured_again():
    old = measured({side.key: [100] for side in plan.PEERS + plan.NATS})
    old.versions = {"nats": "2.14.0"}
    new = replace(old, commit="def", hardware="another", sync_us={"p50": 3, "p99": 4})
    text = report.region(Results({"nats": 0}, {"peers/1": old, "peers/8": old, "nats/1": old, "nats/8": new}))
    assert "| `peers`, `nats/1` | abc | a machine | 1 (p99 2) |\n| `nats/8` | def | another | 3 (p99 4) |" in text
    assert "| NATS, 3 nodes | 2.14.0 |" in text


def test_eight_producers_are_compared_with_eight_messages_for_each_sync():
    rates = zip(plan.SLOW_SYNC, (3200, 3600, 4400), strict=True)
    text = report.region(Results(series={"slow-sync/8": measured({side.key: [rate] for side, rate in rates})}))
    assert "| 8 producers | 0.73 (0.73 to 0.73) | 0.82 (0.82 to 0.82) |" in text
    assert "Three nodes reach 80% of that rate, one node 90%, and ActiveMQ 6 110%" in text


def test_a_slow_broker_pauses_instead_of_syncing(tmp_path):
    # A real sync of a pipe fails.
    script = "import os, time; t = time.monotonic(); os.fsync(1); os.fdatasync(1); print(time.monotonic() - t); input()"
    contenders, pipe = Contenders(tmp_path), subprocess.PIPE

    def single(_folder, stack):
        process = stack.enter_context(subprocess.Popen([sys.executable, "-uc", script], stdin=pipe, stdout=pipe))
        stack.callback(process.kill)
        assert float(process.stdout.readline()) >= 2 * plan.SLOW_SYNC_US / 1e6
        return Contender({}, [process.pid])

    contenders.single = single
    with ExitStack() as stack:
        contenders.start("slow-single", tmp_path, stack)


def test_a_slow_broker_that_ignores_the_preloaded_library_is_refused(tmp_path):
    contenders = Contenders(tmp_path)
    contenders.single = lambda *_: Contender({}, [os.getpid()])
    with pytest.raises(NotReached, match="would not be slow"):
        contenders.get("slow-single")


def fake_nats(folder, output):
    program = folder / "nats-server"
    program.write_text(f"#!/bin/sh\necho '{output}'\n")
    program.chmod(0o755)
    return program


@pytest.mark.parametrize("version", ["2.14.0", "2.15.0-RC.1", "3.0.0"])
def test_a_current_release_of_nats_is_accepted(tmp_path, version):
    assert supported_version(fake_nats(tmp_path, f"nats-server: v{version}")) == version


@pytest.mark.parametrize(
    ("output", "arguments", "error"),
    [
        ("nats-server: v2.9.10", "--nats-server nats-server", "is NATS 2.9.10, but the comparison needs 2.14 or later"),
        ("nginx 2.14.0", "--nats-server nats-server", "is not a nats-server binary"),
        ("", "--nats-server absent", "absent: No such file"),
        ("", "--only nats", "NATS cannot be measured: give the path"),
        ("", "", "NATS is left out: give the path"),
    ],
)
def test_nats_is_measured_only_with_a_current_binary(tmp_path, output, arguments, error):
    fake_nats(tmp_path, output)
    command = [sys.executable, ROOT / "tests/benchmarks/run", "--print", *arguments.split()]
    # Without a binary of ReplicaMQ, nothing is measured.
    environment = os.environ | {"REPLICAMQ_BIN": str(tmp_path / "absent")}
    done = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True)
    assert done.returncode != 0 and error in done.stderr


def test_only_the_region_of_the_page_is_rewritten():
    first = page.with_region(f"before\n{page.BEGIN}\nold\n{page.END}\nafter\n", r"new \1")
    assert first == f"before\n{page.BEGIN}\n\nnew \\1\n\n{page.END}\nafter\n"
    assert page.with_region(first, r"new \1") == first
    assert page.with_region((ROOT / "docs/benchmarks.md").read_text(), "")


@pytest.mark.parametrize("text", ["", page.BEGIN, page.END + page.BEGIN, page.BEGIN + page.END + page.END])
def test_a_page_without_exactly_one_region_is_refused(text):
    with pytest.raises(ValueError, match="two lines"):
        page.with_region(text, "new")


@pytest.fixture(scope="module")
def lean(tmp_path_factory):
    return Lean(tmp_path_factory.mktemp("lean"))


def frames(connection):
    """The headers and the body of each STOMP frame."""
    stream = connection.makefile("rb")
    while head := b"".join(iter(lambda: stream.readline().lstrip(b"\n"), b"")).decode():
        length = re.search(r"content-length:(\d+)", head)
        yield head, stream.read(int(length[1]) + 1 if length else 1)


@pytest.fixture
def fake_broker():
    """Starts a STOMP server that confirms everything, and first calls `on_send` with the consumers and the body."""
    consumers = []

    def serve(listener, on_send):
        with listener.accept()[0] as connection:
            for head, body in frames(connection):
                if head.startswith("SUBSCRIBE"):
                    consumers.append(connection)
                elif head.startswith("SEND"):
                    on_send(consumers, body)
                if head.startswith("CONNECT"):
                    connection.sendall(b"CONNECTED\n\n\0")
                elif receipt := re.search(r"receipt:(.*)", head):
                    connection.sendall(f"RECEIPT\nreceipt-id:{receipt[1]}\n\n\0".encode())

    def serve_until_closed(*arguments):
        with suppress(ConnectionError):
            serve(*arguments)

    def start(connections, on_send):
        for _ in range(connections):
            threading.Thread(target=serve_until_closed, args=(listener, on_send), daemon=True).start()
        return listener.getsockname()[1]

    with socket.create_server(("127.0.0.1", 0)) as listener:
        yield start


def test_a_stall_counts_against_every_send_that_was_due_during_it(lean, fake_broker):
    pauses = iter([0.3])
    port = fake_broker(1, lambda *_: time.sleep(next(pauses, 0)))
    result = lean.run("stomp", port, False, plan.Load(consumers=0, rate=100), Timing(0, 0.5))
    assert len(result.latencies_us) == 50
    # Measured from the actual send, only the first would be slow.
    assert sum(latency >= 100_000 for latency in result.latencies_us) >= 20


def test_a_duplicate_delivery_fails_the_run(lean, fake_broker):
    def deliver_twice(consumers, body):
        consumers[0].sendall(2 * (b"MESSAGE\nack:1\ncontent-length:1024\n\n" + body))

    with pytest.raises(NotReached, match="arrived twice"):
        lean.run("stomp", fake_broker(2, deliver_twice), False, plan.Load(), Timing(0, 5))


@pytest.mark.parametrize(("jit_cores", "is_named"), [(0.02, False), (0.9, True)])
def test_the_page_names_a_broker_that_was_still_compiling(jit_cores, is_named):
    series = measured({side.key: [100] for side in plan.PEERS})
    series.runs["kafka/own"][0]["jit_cores"] = jit_cores
    text = report.region(Results(series={"peers/1": series}))
    assert ("too low: `kafka/own` in `peers/1`." in text) == is_named


@pytest.mark.parametrize(
    ("part", "jit_cores", "kept"),
    [("peers", [0.6, 0.1, 0.0], 0.1), ("peers", [0.6, 0.5, 0.4, 0.0], 0.4), ("backlog", [0.6, 0.0], 0.6)],
)
def test_a_run_with_busy_compilers_is_repeated_up_to_a_limit(tmp_path, part, jit_cores, kept):
    bench = Bench(SimpleNamespace(folder=tmp_path, store=tmp_path), Effort(1, 1, 1, "abc", 1, attempts=3))
    runs = iter(jit_cores)
    bench.run = lambda *_: ({"jit_cores": next(runs)}, [])
    series = next(one for one in plan.PLAN if one.part == part)
    assert bench.run_warm(series, series.sides[0]) == ({"jit_cores": kept}, [])
