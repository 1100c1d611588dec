"""Leaves most cases of a parametrized test to --long.

Without it, a test with the marker `matrix` runs only enough cases to use each value of each parameter.
"""

from collections import defaultdict
from collections.abc import Iterable

import pytest


def _values(case: pytest.Function) -> set[tuple[str, str]]:
    return {(name, repr(value)) for name, value in case.callspec.params.items()}


def further_combinations(items: list[pytest.Item]) -> list[pytest.Function]:
    """The cases of marked tests that only recombine the values of other cases. Long cases are ignored."""
    tests = defaultdict(list)
    for item in items:
        if item.get_closest_marker("matrix") and not item.get_closest_marker("long"):
            assert isinstance(item, pytest.Function)
            tests[item.path, item.originalname].append(item)
    for cases in tests.values():
        unused = set().union(*map(_values, cases))
        while unused:
            chosen = max(cases, key=lambda case: len(_values(case) & unused))
            unused.difference_update(_values(chosen))
            cases.remove(chosen)
    return [case for cases in tests.values() for case in cases]


def long_except(values: Iterable[object], *kept: object) -> list[object]:
    """The values of one parameter, of which only `kept` run without --long."""
    values = list(values)
    assert all(value in values for value in kept), f"{kept} are not all among {values}"
    return [value if value in kept else pytest.param(value, marks=pytest.mark.long) for value in values]
