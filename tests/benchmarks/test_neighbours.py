"""A short run of the benchmark of bad neighbours."""

import re
import subprocess
import sys

import pytest

from support import ROOT


@pytest.mark.long
def test_no_send_is_blocked_beside_unread_queues():
    arguments = ["--only", "unread-queues", "--brokers", "replicamq", "--seconds", "2"]
    table = subprocess.check_output([sys.executable, ROOT / "tests/benchmarks/neighbours/run", *arguments], text=True)
    sizes = re.findall(r"(?m)^\| (\d+) unread queues fill the store \| [\d,]+ \([\d,]+\) \|$", table)
    assert sizes == ["2", "20"], table
