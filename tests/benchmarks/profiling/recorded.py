"""The recorded instruction counts, and their comparison with a new measurement."""

import json
from collections.abc import Mapping
from dataclasses import asdict, dataclass
from pathlib import Path


@dataclass(frozen=True)
class Count:
    """The instructions per message of one load. Counts of different architectures are not comparable."""

    commit: str
    architecture: str
    layers: dict[str, int]

    @property
    def total(self) -> int:
        return sum(self.layers.values())

    def percent_above(self, recorded: "Count | None") -> float | None:
        if not recorded or recorded.architecture != self.architecture:
            return None
        return 100 * (self.total - recorded.total) / recorded.total


def load(path: Path) -> dict[str, Count]:
    return {name: Count(**one) for name, one in json.loads(path.read_text()).items()} if path.exists() else {}


def update(path: Path, counts: Mapping[str, Count]) -> None:
    """Keeps the loads that were not measured. Each load has one line, so that a diff shows which changed."""
    lines = (f"{json.dumps(name)}: {json.dumps(asdict(one))}" for name, one in {**load(path), **counts}.items())
    path.write_text("{\n" + ",\n".join(lines) + "\n}\n")


def regressions(counts: Mapping[str, Count], recorded: Mapping[str, Count], tolerance: float) -> list[str]:
    """Describes each load whose total has grown by more than `tolerance` percent."""
    found = []
    for name, count in counts.items():
        percent = count.percent_above(recorded.get(name))
        if percent is not None and percent > tolerance:
            before = recorded[name]
            growth, layer = max((value - before.layers.get(key, 0), key) for key, value in count.layers.items())
            found.append(f"{name}: {percent:+.1f}% since {before.commit}; largest increase: {layer}, {growth:+,}")
    return found
