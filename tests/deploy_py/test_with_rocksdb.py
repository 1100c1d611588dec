"""deploy/with-rocksdb selects the right RocksDB. Stand-ins replace the package manager and the compilation."""

import shutil
import subprocess

import pytest

from support import ROOT

TOOLS = "bash env sed dirname mkdir flock mktemp rm mv ln head uname cc ar nproc sleep find wc touch"
# Both stand-ins record their call. The arguments end in `--target-dir DIR`, or contain `--prefix DIR`.
CARGO = """
echo cargo >>"$HOME/calls"
out=${!#}/release/build/librocksdb-sys-0/out
mkdir -p "$out" && touch "$out/librocksdb.a"
"""
CONDA = """
echo conda >>"$HOME/calls"
while [ "$1" != --prefix ]; do shift; done
mkdir -p "$2/lib/gcc/linux/16" && ar cr "$2/lib/librocksdb.a" && ar cr "$2/lib/gcc/linux/16/libstdc++.a"
"""


class Machine:
    def __init__(self, home):
        self.home = home
        (home / "bin").mkdir()
        (home / "calls").touch()
        for tool in TOOLS.split():
            (home / "bin" / tool).symlink_to(shutil.which(tool))
        self.install("cargo", CARGO)

    def install(self, name, script):
        path = self.home / "bin" / name
        path.write_text(f"#!/usr/bin/env bash\n{script}")
        path.chmod(0o755)

    def run(self, *flags, **variables):
        environment = {"HOME": str(self.home), "PATH": str(self.home / "bin")} | variables
        command = [ROOT / "deploy/with-rocksdb", *flags, "env"]
        return subprocess.run(command, env=environment, capture_output=True, text=True, timeout=60)

    def variables(self, *flags, **variables):
        done = self.run(*flags, **variables)
        assert done.returncode == 0, done.stderr
        return dict(line.split("=", 1) for line in done.stdout.splitlines())

    def calls(self):
        return (self.home / "calls").read_text().split()


@pytest.fixture
def machine(tmp_path):
    return Machine(tmp_path)


@pytest.mark.parametrize("manager", ["micromamba", "mamba", "conda"])
def test_a_package_manager_is_used_once_and_nothing_is_compiled(machine, manager):
    machine.install(manager, CONDA)
    for _ in range(2):
        variables = machine.variables()
        assert variables["ROCKSDB_LIB_DIR"].endswith("-prebuilt")
        assert variables["ROCKSDB_STATIC"] == "1"
    assert machine.calls() == ["conda"]


def test_without_a_package_manager_the_source_is_compiled_once_with_an_estimate(machine):
    assert "CPU-minutes" in machine.run().stderr
    assert machine.variables()["ROCKSDB_LIB_DIR"].endswith("-source")
    assert machine.calls() == ["cargo"]


def test_a_failed_download_falls_back_to_the_source(machine):
    machine.install("micromamba", "exit 1")
    assert machine.variables()["ROCKSDB_LIB_DIR"].endswith("-source")


def test_the_source_can_be_requested(machine):
    machine.install("micromamba", CONDA)
    assert machine.variables(ROCKSDB_BUILD="source")["ROCKSDB_LIB_DIR"].endswith("-source")


def test_a_failed_compilation_stops_the_command_and_caches_nothing(machine):
    machine.install("cargo", "exit 1")
    done = machine.run()
    assert (done.returncode, done.stdout) == (2, "")
    assert [path.name for path in (machine.home / ".cache/replicamq").iterdir()] == ["rocksdb.lock"]


def test_a_given_archive_is_linked_statically(machine, tmp_path):
    (tmp_path / "librocksdb.a").touch()
    variables = machine.variables("--static", ROCKSDB_LIB_DIR=str(tmp_path))
    assert (variables["ROCKSDB_LIB_DIR"], variables["ROCKSDB_STATIC"]) == (str(tmp_path), "1")
    assert machine.calls() == []


def test_a_given_shared_library_gets_an_rpath_and_does_not_ship(machine, tmp_path):
    (tmp_path / "librocksdb.so").touch()
    variables = machine.variables(ROCKSDB_LIB_DIR=str(tmp_path))
    assert f"-rpath,{tmp_path}" in variables["RUSTFLAGS"]
    assert "ROCKSDB_STATIC" not in variables
    shipped = machine.variables("--static", ROCKSDB_LIB_DIR=str(tmp_path))
    assert shipped["ROCKSDB_LIB_DIR"].endswith("-source")
    assert "RUSTFLAGS" not in shipped


def test_a_given_directory_without_the_library_is_an_error(machine, tmp_path):
    done = machine.run(ROCKSDB_LIB_DIR=str(tmp_path))
    assert done.returncode == 2
    assert "has no RocksDB library" in done.stderr
