"""Lets an interrupted script exit through the blocks that stop its brokers."""

import signal
import sys

STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)


def unwind(*_: object) -> None:
    # A second signal must not interrupt the cleanup.
    for number in STOP_SIGNALS:
        signal.signal(number, lambda *_: None)
    sys.exit("interrupted")


def unwind_on_signals() -> None:
    for number in STOP_SIGNALS:
        signal.signal(number, unwind)
