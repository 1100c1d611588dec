"""When deploy/dist uses a profile. Stubs replace cargo and llvm-profdata; the "binary" holds the compiler's flags."""

import os
import shutil
import subprocess
from pathlib import Path

import pytest

from support import ROOT

STUBS = {
    "deploy/with-rocksdb": """case "$*" in *"--target host") out=target/host/dist ;; *) out=target/dist ;; esac
        mkdir -p $out && echo "${CARGO_ENCODED_RUSTFLAGS:-}" >$out/replicamq""",
    "bin/rustc": 'if [ "$1" = -vV ]; then echo "LLVM version: 99.1"; else echo host; fi',
    "bin/llvm-profdata-99": 'if [ "$1" = merge ]; then cp "$4" "$3"; else echo "LLVM version 99.1"; fi',
}
SOURCES = ("Cargo.toml", "Cargo.lock", "broker/lib.rs", "proto/peer.proto", "replication/Cargo.toml")


def dist(root: Path, *arguments: str, **variables: str) -> subprocess.CompletedProcess[str]:
    environment = {"PATH": f"{root}/bin:{os.environ['PATH']}", "CARGO_TARGET_DIR": f"{root}/target", **variables}
    return subprocess.run([root / "deploy/dist", *arguments], env=environment, capture_output=True, text=True)


def uses_profile(root: Path, **variables: str) -> bool:
    dist(root, "build", **variables).check_returncode()
    return "-Cprofile-use" in (root / "target/dist/replicamq").read_text()


@pytest.fixture
def trained(tmp_path: Path) -> Path:
    for name, text in (dict.fromkeys(SOURCES, "") | STUBS).items():
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(f"#!/bin/sh\n{text}\n")
        (tmp_path / name).chmod(0o755)
    shutil.copy(ROOT / "deploy/dist", tmp_path / "deploy")
    assert not uses_profile(tmp_path)
    dist(tmp_path, "train", "sh", "-c", 'echo counts >"$LLVM_PROFILE_FILE"').check_returncode()
    return tmp_path


@pytest.mark.parametrize(
    ("name", "text", "state"),
    [
        ("Cargo.toml", "# a comment\n", "current"),
        ("broker/lib.rs", "changed\n", "stale"),
        ("Cargo.lock", "changed\n", "incompatible"),
        ("replication/Cargo.toml", "changed\n", "incompatible"),
    ],
)
def test_a_change_decides_whether_the_profile_is_used(trained: Path, name: str, text: str, state: str) -> None:
    (trained / name).write_text(text)
    assert dist(trained, "status").stdout.strip() == state
    assert uses_profile(trained) == (state != "incompatible")
    assert (dist(trained, "build", PGO="require").returncode == 0) == (state == "current")
    assert not uses_profile(trained, PGO="off")


@pytest.mark.parametrize("training", ["false", "true", 'touch "$LLVM_PROFILE_FILE"'])
def test_a_failed_training_keeps_the_previous_profile(trained: Path, training: str) -> None:
    assert dist(trained, "train", "sh", "-c", training).returncode != 0
    assert uses_profile(trained, PGO="require")
