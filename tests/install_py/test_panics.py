"""The shipped binary unwinds, so a panic in a library ends only the login that called it."""

import subprocess
from pathlib import Path

import pytest

from support.brokers.nodes import Standalone
from support.services.ldap_faults import EMPTY_ENTRY, USER_ENTRY, proxied_directory

# These tests compile the broker.
pytestmark = pytest.mark.timeout(7200)

ROOT = Path(__file__).resolve().parents[2]


def test_the_installed_broker_survives_a_panic_in_a_login(tmp_path, monkeypatch):
    subprocess.run(["make", "install", f"DESTDIR={tmp_path}"], cwd=ROOT, check=True)
    monkeypatch.setenv("REPLICAMQ_BIN", str(tmp_path / "usr/local/bin/replicamq"))
    with proxied_directory(tmp_path) as (proxy, keys), Standalone(tmp_path / "broker", keys) as node:
        proxy.inject(EMPTY_ENTRY, USER_ENTRY)
        assert node.get("/metrics", login=("alice", "secret")).status == 503
        assert "contained a panic" in node.log()
        assert 'replicamq_panics_total{scope="login"} 1' in node.get("/metrics", login=("alice", "secret")).text
