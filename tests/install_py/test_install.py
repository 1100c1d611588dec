"""`make install` and `cargo install --git` each give a self-contained broker that works outside the checkout."""

import os
import re
import subprocess
import time

import pytest
import stomp

from cluster_handle import clean_environment, free_ports
from support import ROOT

# These tests compile the broker.
pytestmark = pytest.mark.timeout(7200)

SYSTEM_LIBRARIES = re.compile(r"lib(c|m|gcc_s|stdc\+\+)\.so|ld-linux")
READY_SECONDS = 30


def check_broker(binary, folder):
    dynamic = subprocess.run(["readelf", "--dynamic", binary], capture_output=True, text=True, check=True).stdout
    needed = re.findall(r"NEEDED.*\[(.*)\]", dynamic)
    assert needed
    assert [name for name in needed if not SYSTEM_LIBRARIES.match(name)] == []
    assert "PATH)" not in dynamic

    (port,) = free_ports(1)
    address = f"tcp://127.0.0.1:{port}"
    serve = [binary, "serve", "--directory", "data", "--stomp", address, "--openwire", "none", "--admin", "none"]
    log = folder / "log"
    with log.open("w") as file, subprocess.Popen(serve, cwd=folder, env={}, stderr=file) as broker:
        try:
            client = stomp.Connection12([("127.0.0.1", port)], reconnect_attempts_max=1)
            deadline = time.monotonic() + READY_SECONDS
            while not client.is_connected():
                assert broker.poll() is None and time.monotonic() < deadline, log.read_text()
                try:
                    client.connect(wait=True)
                except stomp.exception.ConnectFailedException:
                    continue
            client.send("/queue/installed", "it works", persistent="true")
            client.disconnect()
            receive = [binary, "receive", "--broker", address, "/queue/installed", "--count", "1"]
            done = subprocess.run(receive, cwd=folder, env={}, capture_output=True, text=True, timeout=60)
            assert done.stdout == "it works\n", done.stderr
        finally:
            broker.terminate()


def test_make_install(tmp_path):
    subprocess.run(["make", "install", f"DESTDIR={tmp_path}"], cwd=ROOT, check=True)
    prefix = tmp_path / "usr/local"
    check_broker(prefix / "bin/replicamq", tmp_path)
    unit = (prefix / "lib/systemd/system/replicamq@.service").read_text()
    assert (tmp_path / re.search(r"Documentation=file:/(\S+)", unit)[1]).is_file()
    assert "The LevelDB Authors" in (prefix / "share/doc/replicamq/THIRD-PARTY-LICENSES").read_text()
    site = prefix / "share/doc/replicamq/html"
    assert "Production checklist" in (site / "index.html").read_text()
    assert list(site.glob("searchindex*.js"))


def test_cargo_install_from_git(tmp_path):
    """Installs the last commit, not the working tree."""
    environment = clean_environment() | {
        "CARGO_TARGET_DIR": os.environ.get("CARGO_TARGET_DIR", str(tmp_path / "build"))
    }
    install = ["cargo", "install", "--locked", "--root", tmp_path, "--git", ROOT.as_uri(), "replicamq-server"]
    subprocess.run([ROOT / "deploy/with-rocksdb", "--static", *install], cwd=tmp_path, env=environment, check=True)
    check_broker(tmp_path / "bin/replicamq", tmp_path)
