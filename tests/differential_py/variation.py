"""Declares which settings of an activemq.xml a test varies, and what a client observes for each value."""

from collections.abc import Mapping

import pytest


def scenario(*settings: str, outcomes: Mapping[str, object]) -> pytest.MarkDecorator:
    """Runs a test with each `value` and its `expected` observation.

    `settings` are named as in the report, such as `policyEntry memoryLimit`.
    """
    assert len(set(map(repr, outcomes.values()))) > 1, f"the value of {settings} must change the outcome"
    return pytest.mark.parametrize(("value", "expected"), outcomes.items(), ids=[it[:60] for it in outcomes])
