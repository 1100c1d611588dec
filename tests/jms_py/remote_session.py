"""Drives sessions of the Java client step by step. All of them share one JVM, which runs RemoteSession.java."""

import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

from cluster_handle import free_ports
from support.brokers.nodes import until
from support.brokers.servers import Broker
from support.faulty_proxy import FaultyProxy

SOURCES = sorted((Path(__file__).parent / "java/consumers").glob("*.java"))
END = -1
# Gives each scenario its own dead-letter queue.
POLICIES = "".join(f'[[policy]]\n{kind} = ">"\ndead_letter_queue = "DLQ.*"\n' for kind in ("queue", "topic"))


@dataclass(frozen=True)
class Delivery:
    number: int
    message_id: str
    destination: str
    is_redelivered: bool


def numbers(deliveries: list[Delivery]) -> list[int]:
    return [delivery.number for delivery in deliveries]


class Session:
    """A connection whose client id is `name`. `mode` is a constant of Mode.java."""

    def __init__(self, jvm: subprocess.Popen[str], name: str, url: str, mode: str) -> None:
        self.jvm, self.name = jvm, name
        self.batch: list[Delivery] = []
        self.finished: list[Delivery] = []
        self.call("open", url, mode)

    def call(self, *request: object) -> str:
        assert self.jvm.stdout
        print(self.name, *request, sep="\t", file=self.jvm.stdin, flush=True)
        status, _, result = self.jvm.stdout.readline().rstrip("\n").partition("\t")
        assert status == "ok", f"{request}: {result}"
        return result

    def poll(self) -> bool:
        """Adds a message to the batch if one arrives soon."""
        if response := self.call("receive"):
            number, message_id, destination, redelivered = response.split("\t")
            self.batch.append(Delivery(int(number), message_id, destination, redelivered == "true"))
        return bool(response)

    def receive(self, count: int = 1) -> list[int]:
        for _ in range(count):
            until(f"a message for {self.name}, which has finished {numbers(self.finished)}", self.poll)
        return numbers(self.batch[-count:])

    def finish(self) -> None:
        """Acknowledges or commits the batch, or lets the listener return. A failed commit finishes nothing."""
        if self.call("finish") == "true":
            self.finished += self.batch
        self.batch = []

    def abandon(self) -> None:
        """Recovers or rolls back, or lets the listener throw. The redelivery delay lasts until `redeliver`."""
        self.call("hold-next-redelivery")
        self.call("abandon")
        self.batch = []

    def redeliver(self) -> None:
        self.call("redeliver")

    def await_prefetched(self, count: int) -> None:
        until(f"{self.name} has prefetched {count}", lambda: int(self.call("prefetched")) == count)

    def close(self) -> None:
        self.call("close")


class Scenario(ExitStack):
    """A queue or durable subscription, and one worker under test, which connects through a proxy."""

    def __init__(self, jvm: subprocess.Popen[str], broker: Broker, address: str, size: int) -> None:
        super().__init__()
        self.jvm, self.broker, self.address, self.size = jvm, broker, address, size
        self.name = address.split("://")[1]
        self.message_ids: list[str] = []
        self.connections = 0
        self.proxy = FaultyProxy(broker.openwire[1], address=("127.0.0.1", free_ports(1)[0]))
        self.callback(lambda: self.proxy.close())
        self.producer = self.connect()

    def connect(self, name: str = "", url: str = "", mode: str = "INDIVIDUAL") -> Session:
        self.connections += 1
        url = url or "failover:(tcp://{}:{})?jms.watchTopicAdvisories=false".format(*self.broker.openwire)
        session = Session(self.jvm, name or f"{self.name}-{self.connections}", url, mode)
        self.callback(session.close)
        return session

    def start_worker(self, mode: str, *options: str) -> Session:
        # The client would otherwise learn the broker's address, and bypass the proxy.
        query = "&".join(["updateURIsSupported=false", *options])
        self.worker = self.connect(self.name, f"failover:(tcp://127.0.0.1:{self.proxy.port})?{query}", mode)
        self.worker.call("subscribe", self.address, "")
        return self.worker

    def start_rival(self, *held: int, address: str = "") -> Session:
        """Returns a competing consumer that holds these messages until it closes."""
        rival = self.connect()
        rival.call("subscribe", address or self.address, " OR ".join(f"JMSCorrelationID = '{each}'" for each in held))
        assert rival.receive(len(held)) == list(held)
        return rival

    def send(self, count: int = 1, priority: int = 4) -> None:
        """Messages are numbered from 0."""
        for _ in range(count):
            number = len(self.message_ids)
            self.message_ids.append(self.producer.call("send", self.address, number, self.size, priority, 0))

    @contextmanager
    def disconnected(self, restarts_broker: bool = False) -> Iterator[None]:
        """Breaks the worker's connection. At the end of the block it has reconnected to `broker`."""
        before = self.worker.call("interruptions")
        self.proxy.close()
        try:
            until("the client notices the broken connection", lambda: self.worker.call("interruptions") != before)
            self.worker.await_prefetched(0)
            yield
            if restarts_broker:
                self.broker.kill()
                self.broker.start()
        finally:
            self.proxy = FaultyProxy(self.broker.openwire[1], address=("127.0.0.1", self.proxy.port))
        self.worker.call("round-trip")

    def reconnect(self, restarts_broker: bool = False) -> None:
        with self.disconnected(restarts_broker):
            pass

    def unfinished(self) -> set[int]:
        return set(range(len(self.message_ids))) - set(numbers(self.worker.finished))

    def finish_everything(self, batch_size: int = 3) -> None:
        while self.unfinished():
            self.worker.receive()
            while len(self.worker.batch) < min(batch_size, len(self.unfinished())) and self.worker.poll():
                pass
            self.worker.finish()

    def remaining(self, address: str = "") -> list[int]:
        """Closes the worker, and consumes what the broker still has."""
        self.worker.close()
        reader = self.connect(self.name)
        reader.call("subscribe", address or self.address, "")
        reader.call("send", address or self.address, END, 0, 0, 0)
        while reader.receive() != [END]:
            pass
        reader.finish()
        reader.close()
        return numbers(reader.finished[:-1])

    def dead_letters(self) -> list[int]:
        return self.remaining(f"queue://DLQ.{self.name}")
