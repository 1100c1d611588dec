"""STOMP over each transport."""

from functools import partial

from budget.case import Case, Transfer
from budget.stomp_client import drain, fill

CASES: list[Case] = [
    Transfer("STOMP, bytes", fill, drain),
    Transfer("STOMP, text", partial(fill, text=True), drain),
]
