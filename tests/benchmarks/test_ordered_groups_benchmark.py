"""A short run of the benchmark of ordered groups."""

import re
import subprocess
import sys

import pytest

from support import ROOT


@pytest.mark.long
def test_every_measurement_has_a_result():
    arguments = ["--count", "5000", "--rounds", "1", "--blocked", "20000", "--seconds", "0.5"]
    table = subprocess.check_output([sys.executable, ROOT / "tests/benchmarks/ordered_groups", *arguments], text=True)
    assert len(re.findall(r"(?m)^\| [^|]+ \| \d[^|]* \|$", table)) == 6, table
