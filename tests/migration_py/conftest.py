"""Fixtures for moving from ActiveMQ, and for exporting, backing up, resizing and installing brokers."""

import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
# tests/jms comes last, because tests/admin_py has a module named `brokers` too.
FOLDERS = (
    "deploy",
    "tests/admin_py",
    "tests/support",
    "tests/stomp_py",
    "tests/network_py",
    "tests/stores_py",
    "tests/protocols_py",
    "tests/benchmarks",
    "tests/deploy_py",
    "tests/jms",
)
sys.path += [str(ROOT / folder) for folder in FOLDERS]

from long_tests import long, pytest_addoption, pytest_collection_modifyitems, pytest_configure  # noqa: E402, F401
