"""Declares which settings of an activemq.xml a test varies, and what a client observes for each value."""

from collections.abc import Collection, Mapping

import pytest


def scenario(*settings: str, outcomes: Mapping[str, object], long: Collection[str] = ()) -> pytest.MarkDecorator:
    """Runs a test with each `value` and its `expected` observation.

    `settings` are named as in the report, such as `policyEntry memoryLimit`. The values in `long` run only with --long.
    """
    assert len(set(map(repr, outcomes.values()))) > 1, f"the value of {settings} must change the outcome"
    assert set(long) <= outcomes.keys(), f"{long} are not all among the values of {settings}"
    cases = [pytest.param(*case, marks=[pytest.mark.long] if case[0] in long else []) for case in outcomes.items()]
    return pytest.mark.parametrize(("value", "expected"), cases, ids=[it[:60] for it in outcomes])
