"""One interface to the load generators of the four protocols."""

import json
import subprocess
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass
from pathlib import Path
from subprocess import PIPE

from benchmarks.comparison.contenders import PASSWORD, make_certificate
from benchmarks.comparison.generators import Jms, Lean, Timing, compile_program
from benchmarks.comparison.plan import Load
from benchmarks.profiling.brokers import Ports
from cluster_handle import NotReached

UNMEASURED = nullcontext()


@dataclass(frozen=True)
class Workload:
    """AMQP and MQTT run a pair of clients for each producer, without TLS. NON_PERSISTENT is MQTT's QoS 0."""

    protocol: str
    load: Load
    tls: bool = False


class Clients:
    def __init__(self, folder: Path) -> None:
        self.folder = folder
        certificate, key, store = make_certificate(folder)
        self.tls_settings = f'tls_certificate = "{certificate}"\ntls_key = "{key}"\n'
        self.lean, self.jms = Lean(folder), Jms(store, PASSWORD)

    def close(self) -> None:
        self.jms.stop()

    def run(
        self, ports: Ports, workload: Workload, seconds: float = 0, measuring: AbstractContextManager[None] = UNMEASURED
    ) -> int:
        """Runs for `seconds`, or sends the load's `count` within `measuring`. Returns the number of messages."""
        port = ports[workload.protocol]["ssl" if workload.tls else "tcp"]
        if workload.protocol in ("amqp", "mqtt"):
            return self.run_pairs(port, workload, seconds, measuring)
        with measuring:
            if workload.protocol == "openwire":
                return self.jms.run(port, workload.tls, workload.load, Timing(0, seconds)).messages
            return self.lean.run("stomp", port, workload.tls, workload.load, Timing(0, seconds)).messages

    def run_pairs(self, port: int, workload: Workload, seconds: float, measuring: AbstractContextManager[None]) -> int:
        load = workload.load
        shape = (load.producers, load.window, load.size)
        length = f"count={load.count // load.producers}" if load.count else seconds
        if workload.protocol == "amqp":
            prefix = f"topic://{load.queue}" if load.mode == "TOPIC" else load.queue
            command = [compile_program("amqp", self.folder, "-lqpid-proton"), port, prefix, *shape, length]
        else:
            qos = int(load.mode != "NON_PERSISTENT")
            command = [compile_program("mqtt", self.folder), port, f"{load.queue}-qos{qos}", *shape, length, qos]
        with subprocess.Popen(list(map(str, command)), stdin=PIPE, stdout=PIPE, text=True) as process:
            assert process.stdin and process.stdout
            if load.count and process.stdout.readline():
                with measuring:
                    print(file=process.stdin, flush=True)
                    process.stdout.readline()
            output, _ = process.communicate()
        if process.returncode != 0:
            raise NotReached(f"the {workload.protocol} load generator failed")
        return int(json.loads(output)["messages"])
