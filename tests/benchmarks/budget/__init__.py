"""Measures peak memory during large transfers, and the CPU time of refusals.

Each module named `*_cases.py` has a list `CASES` of `case.Transfer` and `case.Refusal`. The runner finds them by name.
"""

import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
# tests/jms comes last, because tests/admin_py has a module named `brokers` too.
FOLDERS = ("deploy", "tests/admin_py", "tests/support", "tests/protocols_py", "tests/stomp_py", "tests/jms")
sys.path += [str(ROOT / folder) for folder in FOLDERS]
