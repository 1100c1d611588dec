"""The process of one Python workload: `python -m soak.runner NAME FOLDER SPEED`.

It prints the events of `support.ledger`. A line on its standard input stops the sends, and the end of that input stops
the process. Each workload has its own process because Proton is not thread-safe.
"""

import gc
import itertools
import os
import sys
import threading
import time
from contextlib import closing
from pathlib import Path
from typing import NoReturn

from soak import amqp_workloads, handshakes, http_workloads, mqtt_workloads, stomp_workloads
from soak.workload import Context, Workload

MODULES = (stomp_workloads, amqp_workloads, mqtt_workloads, http_workloads, handshakes)
WORKLOADS: dict[str, Workload] = {name: one for module in MODULES for name, one in module.WORKLOADS.items()}
RETRY_SECONDS = 0.3
COLLECT_EVERY = 20


def obey(context: Context) -> NoReturn:
    for _ in sys.stdin:
        context.draining.set()
    os._exit(0)


def run(workload: Workload, context: Context, speed: float) -> NoReturn:
    period, due = 1 / (workload.per_second * speed), time.monotonic()
    rounds = itertools.count()
    while True:
        try:
            with closing(workload.steps(context)) as steps:
                for has_progressed in steps:
                    if has_progressed:
                        context.report("progress")
                    # Lost time is not made up, so that the load never exceeds its rate.
                    due = max(due + period, time.monotonic())
                    time.sleep(max(0.0, due - time.monotonic()))
        except Exception as error:
            # The libraries report a lost connection in many ways. An error that persists is caught as a stall.
            context.report("retry", f"{context.node.name}: {error!r:.300}")
            context.node = next(context.rotation)
            time.sleep(RETRY_SECONDS)
        # Paho and Proton keep descriptors in reference cycles.
        if next(rounds) % COLLECT_EVERY == 0:
            gc.collect()


if __name__ == "__main__":
    name, folder, speed = sys.argv[1:]
    context = Context(name, Path(folder))
    gc.freeze()
    threading.Thread(target=obey, args=(context,), daemon=True).start()
    run(WORKLOADS[name], context, float(speed))
