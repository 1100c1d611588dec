"""Two checkouts of a small workspace share a build directory, through the project's Makefile and the real cargo."""

import os
import shutil
import subprocess

import pytest

from support import ROOT

MANIFEST = '[package]\nname = "{name}"\nversion = "0.1.0"\nedition = "2024"\n'
SERVER = """
[[bin]]
name = "replicamq"
path = "main.rs"

[dependencies]
dependency = { path = "../dependency" }

[profile.demo]
inherits = "dev"
"""
TARGETS = [("build", "release"), ("build-dev", "debug"), ("build-demo", "demo")]


def make(checkout, target):
    environment = os.environ | {"CARGO_TARGET_DIR": str(checkout.parent / "target"), "MAKEFLAGS": ""}
    done = subprocess.run(["make", target], cwd=checkout, env=environment, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    return done.stderr


@pytest.fixture
def checkouts(tmp_path):
    """Both exist before the first build, so their sources are older than any output."""
    (tmp_path / "dependency/src").mkdir(parents=True)
    (tmp_path / "dependency/Cargo.toml").write_text(MANIFEST.format(name="dependency"))
    (tmp_path / "dependency/src/lib.rs").touch()
    folders = tmp_path / "first", tmp_path / "second"
    for folder in folders:
        for name in ("deploy/make", "deploy/build"):
            shutil.copytree(ROOT / name, folder / name)
        for name in ("Makefile", "rust-toolchain.toml"):
            shutil.copy(ROOT / name, folder / name)
        (folder / "deploy/with-rocksdb").symlink_to(shutil.which("env"))
        (folder / "Cargo.toml").write_text(MANIFEST.format(name="replicamq-server") + SERVER)
        (folder / "main.rs").write_text(f'fn main() {{ print!("{folder.name}"); }}')
        subprocess.run(["cargo", "generate-lockfile", "--offline"], cwd=folder, check=True)
    return folders


@pytest.mark.parametrize(("target", "profile"), TARGETS)
def test_each_checkout_gets_a_binary_of_its_own_code(checkouts, tmp_path, target, profile):
    first, second = checkouts
    for checkout in (first, second, first):
        make(checkout, target)
        assert subprocess.check_output([tmp_path / "target" / profile / "replicamq"], text=True) == checkout.name


def test_only_a_change_of_checkout_recompiles_and_dependencies_are_kept(checkouts):
    first, second = checkouts
    assert "Compiling dependency" in make(first, "build-dev")
    make(second, "help")
    assert "Compiling" not in make(first, "build-dev")
    output = make(second, "build-dev")
    assert "Compiling replicamq-server" in output
    assert "Compiling dependency" not in output
