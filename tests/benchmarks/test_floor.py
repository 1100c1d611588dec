"""The floor program, and its table in the report."""

from contextlib import ExitStack
from pathlib import Path

import pytest

from benchmarks.comparison import plan, report
from benchmarks.comparison.contenders import Contenders
from benchmarks.comparison.generators import Lean, Timing
from benchmarks.comparison.results import Measured, Results


@pytest.mark.parametrize(("nodes", "quorum"), [(1, 1), (3, 2)])
def test_large_messages_reach_the_consumer_and_a_quorum_of_logs(tmp_path: Path, nodes: int, quorum: int) -> None:
    with ExitStack() as stack:
        port = Contenders(tmp_path).floor(tmp_path, stack, nodes).ports["lean", False]
        assert Lean(tmp_path).run("stomp", port, False, plan.Load(size=plan.MB, count=6), Timing(0, 0)).messages == 6
        logs = [path.read_bytes() for path in sorted(tmp_path.glob("log-*"))]
    assert logs[0].count(b"SEND\ndestination:") == 6
    assert logs.count(logs[0]) >= quorum


def test_one_table_gives_the_share_of_the_floors_rate_for_each_load() -> None:
    rates = zip(plan.FLOORS, (200, 160, 500, 250), strict=True)
    measured = Measured("abc", 1, {side.key: [{"per_second": rate, "p50_us": 10}] for side, rate in rates})
    _, _, table = report.floor(Results(series={"floor/no-consumer": measured, "floor/1mb": measured}))
    assert "| 1 MB, one consumer | 3 | 5,000 | 6,250 | 1,250 | 1.25 (1.25 to 1.25) | 80% |" in table
    assert "| 1 KiB, no consumer | 1 | 2,000 | 4,000 | 2,000 | 2.00 (2.00 to 2.00) | 50% |" in table
