"""Turns results into the Markdown of the generated region. A section without results is left out."""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass

from benchmarks.comparison import plan
from benchmarks.comparison.plan import (
    ACTIVEMQ,
    CLUSTER,
    CLUSTER_JMS,
    JMS,
    LEAN,
    RABBITMQ,
    SINGLE,
    SINGLE_JMS,
    Series,
    Side,
)
from benchmarks.comparison.results import JIT_BUSY_CORES, PERCENTILES, STALL_US, STOLEN_CORES, Measured, Results

NAMES = {
    "cluster": "ReplicaMQ, 3 nodes",
    "single": "ReplicaMQ, 1 node",
    "activemq": "ActiveMQ 5, 1 node",
    "activemq6": "ActiveMQ 6, 1 node",
    "artemis": "Artemis, 2 nodes",
    "kafka": "Kafka, 3 nodes",
    "nats": "NATS, 3 nodes",
    "nats-sync": "NATS with syncs, 3 nodes",
    "rabbitmq": "RabbitMQ, 3 nodes",
}
CLIENTS = {"jms": "JMS", "lean": "Lean"}
DURABILITY = {
    "cluster": ("`quorum_disk`", "Synced to disk on two of three nodes"),
    "single": ("Standalone", "Synced to disk on the only node"),
    "activemq": (
        "KahaDB, 512 MiB of heap",
        "Synced to disk on the only node, unless a consumer has already acknowledged it",
    ),
    "activemq6": ("KahaDB, 1 GiB of heap", "Synced to disk, unless a consumer has already acknowledged it"),
    "artemis": ("Replicated pair, 1 GiB of heap each", "Synced to disk on the primary, and received by the backup"),
    "kafka": ("3 replicas, `acks=all`, 1 GiB of heap each", "Written on three nodes, but **not synced**"),
    "nats": (
        "JetStream work queue, file storage, 3 replicas",
        "Written on two of three nodes, but **not synced**: a power failure can lose it",
    ),
    "nats-sync": ("The same with `sync_interval: always`", "Synced to disk on two of three nodes"),
    "rabbitmq": ("Quorum queue", "Synced to disk on two of three nodes"),
}


@dataclass(frozen=True)
class Comparison:
    title: str
    ours: Side
    theirs: Side


COMPARISONS = (
    Comparison("3 nodes / ActiveMQ 5", CLUSTER_JMS, ACTIVEMQ),
    Comparison("1 node / ActiveMQ 5", SINGLE_JMS, ACTIVEMQ),
    Comparison("3 nodes / RabbitMQ", CLUSTER, RABBITMQ),
)
RATIO_TITLES = [comparison.title for comparison in COMPARISONS]
SIDE_TITLES = ["3 nodes, JMS", "1 node, JMS", "ActiveMQ 5, JMS", "3 nodes, lean", "RabbitMQ, lean"]
RATES_AND_RATIOS = (
    "The first table shows messages a second, and in parentheses the CPU time of all the broker's nodes for each\n"
    "message, in µs. The second has the rates' ratios."
)

Row = tuple[Series, Measured]


def rows_of(results: Results, part: str) -> list[Row]:
    return [(one, results.series[one.key]) for one in plan.PLAN if one.part == part and one.key in results.series]


def size_rows(results: Results) -> list[Row]:
    """The runs of 1 KiB and 1 MB are those of the targets."""
    rows = rows_of(results, "sizes")
    rows += [row for row in rows_of(results, "targets") if rows and row[0].name in ("1", "1mb")]
    return sorted(rows, key=lambda row: row[0].load.size)


def size_label(size: int) -> str:
    if size % plan.MB == 0:
        return f"{size // plan.MB} MB"
    return f"{size // plan.KIB} KiB" if size % plan.KIB == 0 else f"{size} B"


def number(value: float) -> str:
    """At least two significant digits, down to a hundredth."""
    return f"{value:,.{0 if value >= 10 or value == 0 else 1 if value >= 1 else 2}f}"


def table(titles: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    lines = [f"| {' | '.join(cells)} |" for cells in (titles, *rows)]
    return "\n".join([lines[0], "|---" * len(titles) + "|", *lines[1:]])


def ratios(measured: Measured) -> list[str]:
    return [
        str(measured.ratio(one.ours.key, one.theirs.key)) if one.theirs.key in measured.runs else ""
        for one in COMPARISONS
    ]


def medians(measured: Measured, figure: str = "per_second") -> list[str]:
    return [number(measured.median(side.key, figure)) if side.key in measured.runs else "" for side in JMS + LEAN]


def still_compiling(results: Results) -> Iterator[str]:
    for key, measured in results.series.items():
        recorded = (side for side, runs in measured.runs.items() if "jit_cores" in runs[0])
        if busy := [f"`{side}`" for side in recorded if measured.median(side, "jit_cores") > JIT_BUSY_CORES]:
            yield f"{', '.join(busy)} in `{key}`"


def setups(results: Results) -> Iterator[list[str]]:
    """A row for each combination of a binary and a machine. It names single loads where those of a part differ."""
    names: dict[tuple[str, str, str], list[str]] = {}
    for part in plan.PARTS:
        setup_by_key = {
            series.key: (it.commit, it.hardware, "{p50:.0f} (p99 {p99:.0f})".format_map(it.sync_us))
            for series, it in rows_of(results, part)
        }
        distinct = set(setup_by_key.values())
        for name, setup in ({part: distinct.pop()} if len(distinct) == 1 else setup_by_key).items():
            names.setdefault(setup, []).append(f"`{name}`")
    for setup, parts in names.items():
        yield [", ".join(parts), *setup]


def version(results: Results, broker: str) -> str:
    """Each part is named if they were measured with different releases. ReplicaMQ's commits are in `setups`."""
    parts: dict[str, set[str]] = {}
    for key, measured in results.series.items():
        for name, release in measured.versions.items():
            if name.removeprefix(plan.SLOW) == broker:
                parts.setdefault(release, set()).add(f"`{key.split('/')[0]}`")
    if len(parts) > 1:
        return "; ".join(f"{release} ({', '.join(sorted(names))})" for release, names in sorted(parts.items()))
    return next(iter(parts), "See above")


def method(results: Results) -> Iterator[str]:
    every = [measured for key, measured in results.series.items() if not key.startswith("steady/")]
    turns = sorted({len(runs) for measured in every for runs in measured.runs.values()})
    seconds = sorted({measured.seconds for measured in every})
    yield "### Setup of the comparison"
    yield (
        "The command is `make benchmarks`, and its option `--only` takes the names of the parts.\n"
        "All brokers and the client share one machine with one disk."
    )
    yield table(["Parts", "Commit and binary", "Hardware", "Writing and syncing 1 KiB, µs"], setups(results))
    if not every:
        return
    brokers = [
        [NAMES[name], version(results, name), *facts, f"{100 * results.idle_cpu[name]:.1f}"]
        for name, facts in DURABILITY.items()
        if name in results.idle_cpu
    ]
    if brokers:
        yield table(["Broker", "Version", "Configuration", "A confirmed message is", "Idle CPU, % of a core"], brokers)
    yield (
        "- Messages are persistent, with random 1 KiB bodies, unless stated otherwise. Producers and as many\n"
        "  consumers share one queue, each on its own connection. Consumers acknowledge every message.\n"
        "- Against ActiveMQ 5, both sides of a ratio have ActiveMQ's JMS client. Against NATS and\n"
        "  RabbitMQ it is a lean C program that speaks STOMP and the NATS protocol. Both check the message counts.\n"
        "- Clients connect to the master, or to the leader of the queue.\n"
        f"- Turns under each load: {' or '.join(map(str, turns))}, in rotating order. A run is"
        f" measured for {' to '.join(dict.fromkeys(f'{one:g}' for one in (seconds[0], seconds[-1])))} s.\n"
        "  Discarded runs warm up every broker. For Java brokers and clients they repeat before each load, up to a\n"
        "  limit, until the JIT compilers are nearly idle. A run in which they were busy, or in which the hypervisor\n"
        "  stole CPU time, is repeated up to three times. Each run starts with an unmeasured warm-up.\n"
        "  The next run waits until the brokers are quiet and the disk has written everything.\n"
        "- A figure is the median of the turns. A ratio is the median of the ratios within each turn, with their\n"
        "  range, so it can differ from the quotient of two figures."
    )
    stolen = [run.get("stolen_cores", 0) > STOLEN_CORES for it in every for runs in it.runs.values() for run in runs]
    if any(stolen):
        yield f"The hypervisor stole more than {STOLEN_CORES:g} cores in {sum(stolen)} of {len(stolen)} runs."
    if cold := list(still_compiling(results)):
        yield (
            f"**Not fully warmed up:** JIT compilers used more than {JIT_BUSY_CORES:g} cores during these runs,\n"
            f"so their figures are too low: {'; '.join(cold)}."
        )


def rates_and_ratios(rows: list[Row], titles: list[str], pairs: list[tuple[str, str]]) -> Iterator[str]:
    """Two tables. `titles` name the sides of the rows in their order, and `pairs` the titles to divide."""
    keys = dict(zip(titles, (side.key for side in rows[0][0].sides), strict=True))

    def cell(measured: Measured, key: str) -> str:
        return f"{number(measured.median(key))} ({number(measured.median(key, 'broker_us'))})"

    yield table(["Load", *keys], ([one.label, *(cell(runs, key) for key in keys.values())] for one, runs in rows))
    cells = ([one.label, *(str(runs.ratio(keys[a], keys[b])) for a, b in pairs)] for one, runs in rows)
    yield table(["Load", *map(" / ".join, pairs)], cells)


def peers(results: Results) -> Iterator[str]:
    if not (rows := rows_of(results, "peers")):
        return
    titles = ["3 nodes", "3 nodes, threads", "1 node, threads", "Artemis", "Kafka", "ActiveMQ 6"]
    pairs = [("3 nodes", "Artemis"), ("3 nodes", "Kafka"), ("3 nodes", "ActiveMQ 6"), ("1 node, threads", "ActiveMQ 6")]
    yield "### Artemis, Kafka and ActiveMQ 6"
    yield (
        "Each broker has its own Java client with default settings; ReplicaMQ has ActiveMQ 6's. Producers wait for\n"
        "each send or batch. A JMS batch is a transaction. Kafka has a partition for each producer, no transactions\n"
        f'and no offset commits. "Threads" is `io_threads = 2`.\n{RATES_AND_RATIOS}'
    )
    yield from rates_and_ratios(rows, titles, pairs)


def slow_sync(results: Results) -> Iterator[str]:
    if not (rows := rows_of(results, "slow-sync")):
        return
    yield "### Slow syncs"
    yield (
        f"A pause of {plan.SLOW_SYNC_US / 1000:g} ms replaces every `fsync` and `fdatasync` of both brokers."
        " This models a cloud volume for each node,\nwithout its limit on bandwidth: writes still go to the one local"
        " disk. The client is ActiveMQ 6's, and a batch is a transaction.\n"
        f"{RATES_AND_RATIOS}"
    )
    titles = ["3 nodes", "1 node", "ActiveMQ 6"]
    yield from rates_and_ratios(rows, titles, [(ours, titles[2]) for ours in titles[:2]])
    for series, measured in rows:
        if series.load == plan.EIGHT:
            limit = series.load.producers * 1e6 / plan.SLOW_SYNC_US
            cluster, single, activemq = (measured.median(side.key) / limit for side in series.sides)
            yield (
                f"Eight producers that each wait for a sync can send at most eight messages for each sync, or"
                f" {limit:,.0f} a second.\nThree nodes reach {cluster:.0%} of that rate, one node {single:.0%}, and"
                f" ActiveMQ 6 {activemq:.0%}. ActiveMQ can exceed it, because it\nconfirms a message without a sync"
                " once a consumer has acknowledged it."
            )


def nats(results: Results) -> Iterator[str]:
    if not (rows := rows_of(results, "nats")):
        return
    yield "### NATS"
    yield (
        "Both brokers have three nodes and the lean client. By default, NATS confirms a message before it is synced.\n"
        '"With syncs" is `sync_interval: always`, which gives it the durability of ReplicaMQ.\n'
        f"{RATES_AND_RATIOS}"
    )
    titles = ["3 nodes", "NATS, default", "NATS with syncs"]
    yield from rates_and_ratios(rows, titles, [(titles[0], theirs) for theirs in titles[1:]])


def steady(results: Results) -> Iterator[str]:
    for series, measured in rows_of(results, "steady"):
        yield "### Latency from send to receive"
        yield (
            f"{series.load.producers} producers together send {series.load.rate} messages a second for"
            f" {measured.seconds:g} s, with the clients above. Each broker runs alone,\nand holds {measured.backlog:,}"
            " messages in another queue. Latency runs from the time at which a send was due until a consumer\nhas the"
            f" message, which corrects for coordinated omission. A stall is a period with latencies above"
            f" {STALL_US // 1000} ms.\nEach row is one run. The last three columns leave out the seconds in which the"
            " hypervisor stole CPU time from the machine."
        )
        names, rows = [*PERCENTILES, "max"], []
        for side in series.sides:
            figures, cpu_us = measured.latency_us[side.key], measured.median(side.key, "broker_us")
            times = [number(figures[name] / 1000) for name in names]
            rows.append([NAMES[side.broker], *times, f"{figures['stalls']:.0f}", number(cpu_us)])
            rows[-1] += [f"{figures['undisturbed_sends'] / figures['sends']:.0%}"]
            rows[-1] += [number(figures["undisturbed_p99.9"] / 1000), f"{figures['undisturbed_stalls']:.0f}"]
        titles = ["Broker", *(f"{name}, ms" for name in names), "Stalls", "Broker's CPU, µs/message"]
        yield table([*titles, "Undisturbed sends", "Their p99.9, ms", "Their stalls"], rows)


def targets(results: Results) -> Iterator[str]:
    main, more = rows_of(results, "targets"), rows_of(results, "more")
    if not main + more:
        return
    yield "### Throughput"
    yield (
        "Ratios of messages a second. Above 1, ReplicaMQ is faster.\n"
        "ActiveMQ 5 runs only the loads that are not measured with ActiveMQ 6."
    )
    yield table(["Load", *RATIO_TITLES], ([one.label, *ratios(measured)] for one, measured in main + more))
    if main:
        yield "![Throughput ratios](benchmarks/targets.svg)"
    yield (
        "The next table shows messages a second; topics count deliveries.\n"
        "A load has one producer unless it names more. With JMS, "
        "500 in flight are sends with an `AsyncCallback`.\nTopic subscribers are not durable, so nothing is stored."
    )
    yield table(["Load", *SIDE_TITLES], ([one.label, *medians(measured)] for one, measured in main + more))
    yield "CPU time per message in µs, as all nodes together + the client:"
    yield table(["Load", *SIDE_TITLES], ([one.label, *cpu_times(measured)] for one, measured in main + more))


def cpu_times(measured: Measured) -> list[str]:
    pairs = zip(medians(measured, "broker_us"), medians(measured, "client_us"), strict=True)
    return [f"{brokers} + {client}" if brokers else "" for brokers, client in pairs]


def floor(results: Results) -> Iterator[str]:
    rows = []
    for series, measured in rows_of(results, "floor"):
        for nodes, least, ours in (("3", plan.FLOOR_3, CLUSTER), ("1", plan.FLOOR_1, SINGLE)):
            means = [1e6 / measured.median(side.key) for side in (least, ours)]
            rows.append([series.label, nodes, *map(number, means), f"{means[1] - means[0]:,.0f}"])
            rows[-1] += [str(measured.ratio(least.key, ours.key)), f"{measured.ratio(ours.key, least.key).median:.0%}"]
            rows[-1] += [number(measured.median(side.key, "p50_us")) for side in (least, ours)]
    if rows:
        yield "### The floor of a confirmed send"
        yield (
            "`tests/benchmarks/load/floor.c` makes only the socket hops and syncs of a send. Its master passes the\n"
            "message to two replica processes and syncs its own preallocated log. After that sync and the first\n"
            "replica's answer, it confirms the send and delivers the message to the consumer, if there is one.\n"
            "It does not store acknowledgements. The client is the lean one, with one producer.\n"
            "Times are per send, in µs."
        )
        titles = ["Load", "Nodes", "Floor, mean", "ReplicaMQ, mean", "Distance", "ReplicaMQ / floor"]
        yield table([*titles, "Share of the floor's rate", "Floor, p50", "ReplicaMQ, p50"], rows)


def latency(results: Results) -> Iterator[str]:
    for series, measured in rows_of(results, "latency"):
        yield "### Latency of a confirmation"
        yield (
            f"One producer sends {series.load.rate:,} messages a second without waiting for confirmations, and one"
            " consumer receives them.\nLatency runs from the time at which a send was due until its confirmation,"
            " which corrects for coordinated omission.\nThe percentiles cover all"
            f" {measured.latency_us[CLUSTER.key]['sends']:,.0f} measured sends of a row, so p99.9 rests on few of them."
        )
        yield table(
            ["Broker", "Client", *(f"{name}, ms" for name in PERCENTILES)],
            (
                [NAMES[side.broker], CLIENTS[side.client]]
                + [f"{measured.latency_us[side.key][name] / 1000:,.2f}" for name in PERCENTILES]
                for side in series.sides
            ),
        )
        yield "![Latency percentiles](benchmarks/latency.svg)"


def sizes(results: Results) -> Iterator[str]:
    if rows := size_rows(results):
        yield "### Message sizes"
        yield "One producer waits for each confirmation. The table shows ratios, and the chart messages a second."
        yield table(["Body", *RATIO_TITLES], ([size_label(one.load.size), *ratios(runs)] for one, runs in rows))
        yield "![Messages a second by body size](benchmarks/sizes.svg)"


def tls(results: Results) -> Iterator[str]:
    for series, measured in rows_of(results, "tls"):
        yield "### TLS"
        yield (
            f"One producer has {series.label}. Clients use TLS 1.3 with AES-128-GCM."
            " Traffic between nodes is in clear text for every broker."
        )
        rows = []
        for side in (one for one in series.sides if not one.tls):
            secure, ours = side.with_tls().key, Side("cluster", side.client, tls=True).key
            rows.append([NAMES[side.broker], CLIENTS[side.client], number(measured.median(secure))])
            rows[-1] += [str(measured.ratio(secure, side.key)), str(measured.ratio(ours, secure)) * (ours != secure)]
        yield table(["Broker", "Client", "Messages/s", "TLS / clear text", "3 nodes / this broker, with TLS"], rows)


def backlog(results: Results) -> Iterator[str]:
    for series, measured in rows_of(results, "backlog"):
        yield "### Draining a backlog"
        yield (
            f"Each broker holds {measured.backlog:,} messages of {size_label(series.load.size)}"
            f" ({measured.backlog * series.load.size / 2**20:,.0f} MiB), and one consumer receives an equal share of"
            " them in each turn.\nReplicaMQ caches 64 MiB of messages; ActiveMQ's heap and RabbitMQ's write-ahead log"
            " hold 512 MiB.\nThe benchmark does not clear the page cache."
            " The tables show messages a second, and their ratios."
        )
        yield table(SIDE_TITLES, [medians(measured)])
        yield table(RATIO_TITLES, [ratios(measured)])


def costs(results: Results) -> Iterator[str]:
    if not (rows := rows_of(results, "costs")):
        return
    figures = {
        "system_calls": "System calls",
        "syncs": "Syncs",
        "wake_ups": "Wake-ups",
        "preemptions": "Preemptions",
        "disk_written": "Bytes written",
        "disk_read": "Bytes read from disk",
    }
    runs = [run for _, measured in rows for run in measured.runs[CLUSTER.key]]
    figures = {key: title for key, title in figures.items() if all(f"master.{key}" in run for run in runs)}
    yield "### Costs per message"
    yield (
        "ReplicaMQ's three nodes under the lean client, from the send to the consumer's acknowledgement. Each cell is\n"
        "the master / the average replica. `perf stat` counts system calls, and the rest comes from `/proc`.\n"
        "A wake-up is a voluntary context switch. The kernel counts written bytes in whole folios of its page cache,\n"
        "so after small syncs the count can be far above what the disk receives."
    )

    def cell(measured: Measured, figure: str) -> str:
        master, replicas = (measured.median(CLUSTER.key, f"{group}.{figure}") for group in ("master", "replicas"))
        return f"{number(master)} / {number(replicas / 2)}"

    cells = ([one.label, *(cell(measured, figure) for figure in figures)] for one, measured in rows)
    yield table(["Load", *figures.values()], cells)


def threads(results: Results) -> Iterator[str]:
    rows = []
    for series, measured in rows_of(results, "threads"):
        for side in series.sides:
            node_us, master_us = (measured.median(side.key, key) / 1000 for key in ("node_thread_ns", "master.cpu_ns"))
            count = side.broker.rsplit("-", 1)[1]
            rows.append([series.label, "TLS" if side.tls else "Clear text", count, number(measured.median(side.key))])
            rows[-1] += [number(master_us), number(node_us), f"{node_us / master_us:.0%}", number(1e6 / node_us)]
    if rows:
        yield "### I/O threads"
        yield (
            "Three nodes under the lean client. With `io_threads = 0`, sockets, TLS and codecs run on the node's\n"
            "thread. The last column is a **projection, not a measurement**: 1 / the CPU time of the node's thread\n"
            "per message. It is the limit that this thread sets if everything else has cores of its own."
        )
        titles = ["Load", "Transport", "`io_threads`", "Messages/s", "Master's CPU, µs/message"]
        yield table([*titles, "Node's thread, µs/message", "Share", "Projected limit, messages/s"], rows)


def region(results: Results) -> str:
    sections = (peers, steady, slow_sync, nats, targets, floor, latency, sizes, tls, backlog, costs, threads, method)
    return "\n\n".join(block for section in sections for block in section(results))
