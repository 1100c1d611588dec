"""Measures peak memory during large transfers, and the CPU time of refusals.

Each module named `*_cases.py` has a list `CASES` of `case.Transfer` and `case.Refusal`. The runner finds them by name.
"""
