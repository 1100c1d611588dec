"""Polling with a pace and a deadline that suit Kubernetes."""

from collections.abc import Callable
from typing import TypeVar

import cluster_handle

WAIT_SECONDS = 300
POLL_SECONDS = 1
T = TypeVar("T")


def until(what: str, condition: Callable[[], T | None], seconds: float = WAIT_SECONDS) -> T:
    return cluster_handle.until(what, condition, seconds, POLL_SECONDS)
