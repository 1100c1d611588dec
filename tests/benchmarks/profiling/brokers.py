"""Runs a standalone broker with a loopback port for each protocol."""

import subprocess
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from cluster_handle import NotReached, clean_environment, free_ports, wait_for_port

PROTOCOLS = ("openwire", "stomp", "amqp", "mqtt")
STOP_SECONDS = 60
LOG_TAIL_CHARACTERS = 2000

# By protocol, then by URI scheme.
Ports = dict[str, dict[str, int]]


def choose_ports(protocols: Sequence[str] = PROTOCOLS, schemes: Sequence[str] = ("tcp",)) -> Ports:
    return {protocol: dict(zip(schemes, free_ports(len(schemes)), strict=True)) for protocol in protocols}


def connectors(ports: Ports) -> str:
    """The lines of a configuration file that open these ports."""
    uris = {key: ",".join(f"{scheme}://127.0.0.1:{port}" for scheme, port in one.items()) for key, one in ports.items()}
    return "".join(f'{key} = "{value}"\n' for key, value in uris.items())


@contextmanager
def standalone(
    binary: Path, ports: Ports, settings: str = "", wrapper: Sequence[str] = (), admin_port: int | None = None
) -> Iterator[int]:
    """Yields the process id once every port listens. `settings` is TOML, and `wrapper` must exec the broker."""
    with tempfile.TemporaryDirectory() as folder:
        configuration, log = Path(folder, "broker.toml"), Path(folder, "broker.log")
        configuration.write_text(connectors(ports) + settings)
        command = [*wrapper, str(binary.resolve()), "serve", "--directory", f"{folder}/data"]
        command += ["--admin", f"127.0.0.1:{admin_port or free_ports(1)[0]}", "--config", str(configuration)]
        with log.open("w") as output:
            process = subprocess.Popen(command, env=clean_environment(), stderr=output)
        try:
            for schemes in ports.values():
                for port in schemes.values():
                    wait_for_port(port, process)
            yield process.pid
        except NotReached as failure:
            raise NotReached(f"{failure}\nThe broker's log ends:\n{log.read_text()[-LOG_TAIL_CHARACTERS:]}") from None
        finally:
            process.terminate()
            try:
                process.wait(STOP_SECONDS)
            finally:
                process.kill()
