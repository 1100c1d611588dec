"""What is measured: the loads, and the brokers and clients that take turns under each."""

from dataclasses import dataclass, replace

KIB, MB = 1024, 1_000_000
FIXED_RATE = 1000
IO_THREADS = (0, 2)
# In a broker whose name has this prefix, a pause replaces each sync.
SLOW, SLOW_SYNC_US = "slow-", 2000


@dataclass(frozen=True)
class Load:
    """The arguments of the load generators, which load/queue.c and Load.java describe. Only JMS has every mode."""

    producers: int = 1
    consumers: int = 1
    window: int = 1
    size: int = KIB
    rate: int = 0
    count: int = 0
    mode: str = "SYNC"
    queue: str = "bench"


@dataclass(frozen=True)
class Side:
    """A broker and the client that drives it: "jms", "lean", or the broker's "own" current Java client."""

    broker: str
    client: str
    tls: bool = False

    @property
    def key(self) -> str:
        return f"{self.broker}/{self.client}{'/tls' * self.tls}"

    def with_tls(self) -> "Side":
        return replace(self, tls=True)


@dataclass(frozen=True)
class Series:
    """One load, under which the sides take turns. `length` scales the measured time of a run."""

    part: str
    name: str
    label: str
    load: Load
    sides: tuple[Side, ...]
    length: float = 1

    @property
    def key(self) -> str:
        return f"{self.part}/{self.name}"


JMS = CLUSTER_JMS, SINGLE_JMS, ACTIVEMQ = Side("cluster", "jms"), Side("single", "jms"), Side("activemq", "jms")
LEAN = CLUSTER, RABBITMQ = Side("cluster", "lean"), Side("rabbitmq", "lean")
NATS = (CLUSTER, Side("nats", "lean"), Side("nats-sync", "lean"))
SINGLE, FLOOR_3, FLOOR_1 = Side("single", "lean"), Side("floor-3", "lean"), Side("floor-1", "lean")
FLOORS = (FLOOR_3, CLUSTER, FLOOR_1, SINGLE)
CLEAR_AND_TLS = tuple(one for side in (CLUSTER_JMS, ACTIVEMQ, *LEAN) for one in (side, side.with_tls()))
THREADED = tuple(Side(f"io-threads-{count}", "lean", tls) for tls in (False, True) for count in IO_THREADS)
PEERS = tuple(Side(name, "own") for name in ("cluster", "io-threads-2", "single-2", "artemis", "kafka", "activemq6"))
STEADY = tuple(Side(name, "own") for name in ("cluster", "artemis", "kafka", "activemq6"))
SLOW_SYNC = tuple(Side(SLOW + name, "own") for name in ("cluster", "single", "activemq6"))

EIGHT, SIXTY_FOUR, PIPELINED = Load(8, 8), Load(64, 64), Load(window=500)
# More than ReplicaMQ's cache of 64 MiB, ActiveMQ's heap of 512 MiB and RabbitMQ's write-ahead log of 512 MiB.
BACKLOG = Load(producers=0, size=10 * KIB, count=60_000, queue="backlog")
# Fills the log's default retention, so that every new segment replaces an old one.
STEADY_BACKLOG = Load(consumers=0, count=1_000_000, mode="TRANSACTED", queue="backlog")
PEER_LOADS = (
    ("1", "1 producer", Load()),
    ("8", "8 producers", EIGHT),
    ("batches", "Batches of 100", Load(mode="TRANSACTED")),
    ("64kib", "64 KiB messages", Load(size=64 * KIB)),
    ("1mb", "1 MB messages", Load(size=MB)),
)
# The lean client has no transactions.
NATS_LOADS = tuple(("500", "500 in flight", PIPELINED) if row[0] == "batches" else row for row in PEER_LOADS)

PLAN = (
    # First, because it stops all other brokers.
    Series("steady", "500", "Send to receive", replace(EIGHT, rate=500), STEADY, 300),
    # Next, so that these six JVMs have ended before the other brokers start.
    *(Series("peers", *row, PEERS, 2) for row in PEER_LOADS),
    *(Series("slow-sync", *row, SLOW_SYNC, 2) for row in PEER_LOADS),
    *(Series("nats", *row, NATS, 1.25) for row in NATS_LOADS),
    # ActiveMQ 5 runs only the loads that ActiveMQ 6 does not.
    Series("targets", "1", "1 producer, each send confirmed", Load(), LEAN, 1.25),
    Series("targets", "8", "8 producers, each send confirmed", EIGHT, LEAN, 1.25),
    Series("targets", "500", "500 in flight", PIPELINED, JMS + LEAN, 1.25),
    Series("targets", "1mb", "1 MB messages", Load(size=MB), LEAN, 1.25),
    Series("targets", "topic", "Topic, 1 subscriber", Load(mode="TOPIC"), JMS, 1.25),
    Series("floor", "no-consumer", "1 KiB, no consumer", Load(consumers=0, queue="floor"), FLOORS),
    # Without a consumer, this load would measure how ReplicaMQ moves a growing backlog into its store.
    Series("floor", "1mb", "1 MB, one consumer", Load(size=MB), FLOORS, 1.25),
    Series("latency", "fixed", "Fixed rate", replace(PIPELINED, rate=FIXED_RATE), JMS + LEAN, 2.5),
    Series("more", "64", "64 producers, each send confirmed", SIXTY_FOUR, JMS + LEAN),
    Series("more", "async", "`useAsyncSend`", Load(mode="ASYNC"), JMS),
    Series("more", "non-persistent", "Non-persistent", Load(mode="NON_PERSISTENT"), JMS),
    Series("more", "fan-out", "Topic, 10 subscribers", Load(consumers=10, mode="TOPIC"), JMS),
    Series("sizes", "100b", "100 B", Load(size=100), JMS + LEAN, 0.75),
    Series("sizes", "10kib", "10 KiB", Load(size=10 * KIB), JMS + LEAN, 0.75),
    Series("sizes", "100kib", "100 KiB", Load(size=100 * KIB), JMS + LEAN, 0.75),
    Series("tls", "500", "500 in flight", PIPELINED, CLEAR_AND_TLS),
    Series("costs", "1", "1 producer", Load(), (CLUSTER,), 0.5),
    Series("costs", "8", "8 producers", EIGHT, (CLUSTER,), 0.5),
    Series("costs", "500", "500 in flight", PIPELINED, (CLUSTER,), 0.5),
    Series("costs", "1mb", "1 MB messages", Load(size=MB), (CLUSTER,), 0.5),
    Series("threads", "64", "64 producers", SIXTY_FOUR, THREADED),
    Series("threads", "500", "500 in flight", PIPELINED, THREADED),
    # Last, because the brokers are still deleting its files afterwards.
    Series("backlog", "drain", "Draining a backlog", BACKLOG, JMS + LEAN),
)
PARTS = tuple(dict.fromkeys(series.part for series in PLAN))


def rotated(sides: tuple[Side, ...], turn: int, turns: int) -> tuple[Side, ...]:
    """The order of one turn. Each turn starts further into the list, so that no side always runs first."""
    start = turn * max(1, len(sides) // turns) % len(sides)
    return sides[start:] + sides[:start]
