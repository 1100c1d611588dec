"""Polling with a pace and a deadline that suit Kubernetes."""

import time
from collections.abc import Callable
from typing import TypeVar

WAIT_SECONDS = 300
POLL_SECONDS = 1
T = TypeVar("T")


def until(what: str, condition: Callable[[], T | None], seconds: float = WAIT_SECONDS) -> T:
    """Returns the condition's first true value."""
    deadline = time.monotonic() + seconds
    while not (result := condition()):
        assert time.monotonic() < deadline, f"not within {seconds} s: {what}"
        time.sleep(POLL_SECONDS)
    return result
