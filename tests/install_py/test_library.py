"""A crate outside the checkout builds the manual's example against the last commit, without a C++ compiler."""

import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest

# These tests compile the broker.
pytestmark = pytest.mark.timeout(7200)

ROOT = Path(__file__).resolve().parents[2]
PACKAGE = '[package]\nname = "scratch"\nversion = "0.1.0"\nedition = "2024"\n\n'


def test_the_memory_broker_builds_from_git_and_runs(tmp_path):
    page = (ROOT / "docs/embedding.md").read_text()
    manifest, program = (re.search(f"```{kind}\n(.*?)```", page, re.DOTALL)[1] for kind in ("toml", "rust"))
    (tmp_path / "Cargo.toml").write_text(PACKAGE + manifest.replace("file:///path/to/replicamq", ROOT.as_uri()))
    (tmp_path / "src").mkdir()
    (tmp_path / "src/main.rs").write_text(program)
    shutil.copy(ROOT / "rust-toolchain.toml", tmp_path)
    environment = os.environ | {
        "CXX": "false",
        "CARGO_TARGET_DIR": str(tmp_path / "target"),
        "CARGO_PROFILE_DEV_DEBUG": "false",
    }
    done = subprocess.run(["cargo", "run"], cwd=tmp_path, env=environment, stdout=subprocess.PIPE, text=True)
    assert done.returncode == 0
    assert done.stdout.endswith('received Some("two pizzas")\n')
    assert 'name = "librocksdb-sys"' not in (tmp_path / "Cargo.lock").read_text()
