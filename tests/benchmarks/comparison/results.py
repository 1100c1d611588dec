"""The raw results, their file, and the statistics that the page shows."""

import json
import math
import statistics
from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass, field
from pathlib import Path

Run = dict[str, float]
JIT_BUSY_CORES = 0.2
# More stolen CPU time than this disturbs a measurement.
STOLEN_CORES = 0.1
STALL_US = 100_000
PERCENTILES = {"p50": 500, "p99": 990, "p99.9": 999}


@dataclass(frozen=True)
class Ratio:
    median: float
    low: float
    high: float

    def __str__(self) -> str:
        return f"{self.median:.2f} ({self.low:.2f} to {self.high:.2f})"


@dataclass
class Measured:
    """The outcome of one series. `runs` has the runs of each side, in the order of the turns."""

    commit: str
    seconds: float
    runs: dict[str, list[Run]]
    # Percentiles over the sends of all turns, at a fixed rate only.
    latency_us: dict[str, Run] = field(default_factory=dict)
    backlog: int = 0
    # Each series has its own setup, because it can be measured without the others.
    hardware: str = ""
    sync_us: Run = field(default_factory=dict)
    versions: dict[str, str] = field(default_factory=dict)

    def median(self, side: str, figure: str = "per_second") -> float:
        return statistics.median(run[figure] for run in self.runs[side])

    def ratio(self, ours: str, theirs: str) -> Ratio:
        """Compares within each turn, so that a slow phase of the machine affects both sides of a quotient."""
        pairs = zip(self.runs[ours], self.runs[theirs], strict=True)
        ratios = [one["per_second"] / other["per_second"] for one, other in pairs]
        return Ratio(statistics.median(ratios), min(ratios), max(ratios))


@dataclass
class Results:
    # The highest CPU use of each broker without clients, as a share of one core.
    idle_cpu: Run = field(default_factory=dict)
    series: dict[str, Measured] = field(default_factory=dict)

    @staticmethod
    def load(path: Path) -> "Results":
        data = json.loads(path.read_text())
        return Results(**data | {"series": {key: Measured(**one) for key, one in data["series"].items()}})

    def save(self, path: Path) -> None:
        """One line for each series keeps the file short, and shows in a diff which were measured again."""
        data = asdict(self)
        series = ",\n".join(f"{json.dumps(key)}: {json.dumps(one)}" for key, one in sorted(data.pop("series").items()))
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(f'{json.dumps(data).removesuffix("}")}, "series": {{\n{series}\n}}}}\n')


def percentiles(samples: Sequence[float]) -> Run:
    """By nearest rank: the smallest sample that at least this share of the samples does not exceed."""
    ordered = sorted(samples)
    return {name: ordered[math.ceil(len(ordered) * permille / 1000) - 1] for name, permille in PERCENTILES.items()}


def stalls(latencies_us: Sequence[int], rate: int) -> list[tuple[float, int]]:
    """The start in seconds and the longest latency of each stall. A second without a late message ends a stall."""
    found: list[tuple[float, int]] = []
    last = -rate - 1
    for index, latency in enumerate(latencies_us):
        if latency > STALL_US:
            began, longest = found.pop() if index - last <= rate else (index / rate, 0)
            found.append((began, max(longest, latency)))
            last = index
    return found


def steady_figures(latencies_us: Sequence[int], rate: int, began: float, stolen: Mapping[int, float]) -> Run:
    """`began` is when the first send was due. A send is undisturbed if no CPU time was stolen within a second of it."""
    disturbed = {second + step for second, cores in stolen.items() if cores > STOLEN_CORES for step in (-1, 0, 1)}
    undisturbed = [0 if int(began + index / rate) in disturbed else it for index, it in enumerate(latencies_us)]
    kept = [it for it in undisturbed if it]
    return percentiles(latencies_us) | {
        "max": max(latencies_us),
        "sends": len(latencies_us),
        "stalls": len(stalls(latencies_us, rate)),
        "undisturbed_sends": len(kept),
        "undisturbed_p99.9": percentiles(kept)["p99.9"] if kept else 0,
        "undisturbed_stalls": len(stalls(undisturbed, rate)),
    }
