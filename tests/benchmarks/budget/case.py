"""The two kinds of case, and the load that a transfer applies."""

from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor, as_completed
from dataclasses import dataclass

from support.brokers.servers import Broker

MIB = 1 << 20
# For each socket operation. A client may have to wait until all others have finished.
TIMEOUT_SECONDS = 600


@dataclass(frozen=True)
class Load:
    clients: int
    body_bytes: int

    def concurrently(self, client: Callable[[int], object]) -> None:
        """Calls `client` with each client's number on a thread of its own, and raises the first failure."""
        pool = ThreadPoolExecutor(self.clients)
        try:
            for finished in as_completed([pool.submit(client, number) for number in range(self.clients)]):
                finished.result()
        finally:
            # After a failure, the remaining clients end when the broker stops.
            pool.shutdown(wait=False)


Phase = Callable[[Broker, Load], None]


@dataclass(frozen=True)
class Transfer:
    """Runs `send` and then `receive` on one broker. Each raises an exception unless all its transfers complete.

    `configuration` is TOML that adds connectors; each `{port}` in it becomes a free port. With `tls`, the broker has a
    certificate, whose CA is the file in its key `tls_client_ca`.
    """

    name: str
    send: Phase
    receive: Phase | None = None
    configuration: str = ""
    tls: bool = False


@dataclass(frozen=True)
class Refusal:
    """`attempt` sends input beyond a limit. It returns the refusal in a few words, and raises on any other outcome."""

    name: str
    attempt: Callable[[Broker], str]
    configuration: str = ""
    tls: bool = False


Case = Transfer | Refusal
