"""Gives a script the module path that tests/pytest.ini gives a test.

Python searches only a script's own folder, so each folder with scripts has a symbolic link `_bootstrap.py` to this
file. A script imports `_bootstrap` before any other module of the project.
"""

import sys
from pathlib import Path

TESTS = Path(__file__).resolve().parents[1]
sys.path[:0] = [str(TESTS), str(TESTS.parent / "deploy"), str(TESTS.parent / "deploy/python")]
