"""`make demo-standby`."""

import re
import subprocess
import sys

import pytest

from cluster_handle import binary, clean_environment
from support import ROOT

COUNT = 1000


@pytest.mark.long
def test_the_demo_switches_over_loses_a_site_finds_every_message_and_cleans_up(tmp_path):
    command = [sys.executable, ROOT / "deploy/demo-standby", "--count", str(COUNT), tmp_path / "sites"]
    environment = clean_environment() | {"REPLICAMQ_BIN": str(binary())}
    done = subprocess.run(command, env=environment, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
    assert ["received", str(COUNT)] in [line.split() for line in done.stdout.splitlines()]
    assert int(re.search(r"(\d+) messages imported", done.stdout)[1]) >= COUNT // 4
    assert not (tmp_path / "sites").exists()
