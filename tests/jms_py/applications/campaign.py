"""Runs many seeds on both brokers, and confirms each finding with a second run."""

import hashlib
import json
import shutil
from collections.abc import Sequence
from dataclasses import asdict, dataclass
from pathlib import Path

from applications.compare import SCENARIOS, Outcome, worse_measures
from applications.draw import Application
from applications.run import SOURCES, Outcomes, run_batch
from support.activemq import version6
from support.brokers.servers import Broker

BATCH_SIZE = 50


@dataclass(frozen=True)
class Finding:
    application: Application
    scenario: str
    measures: frozenset[str]
    reference: Outcome
    ours: Outcome

    def __str__(self) -> str:
        reference, ours = asdict(self.reference), asdict(self.ours)
        return "\n".join(
            [
                f"Seed {self.application.seed}, {self.scenario}: worse in {', '.join(sorted(self.measures))}",
                f"  {self.application}",
                "  ReplicaMQ/ActiveMQ: " + " ".join(f"{key}={ours[key]}/{reference[key]}" for key in ours),
                f"  To repeat: python tests/jms_py/compare_applications.py {self.application.seed}",
            ]
        )


def confirmed(first: Sequence[Finding], second: Sequence[Finding]) -> list[Finding]:
    """A finding stands if both runs were worse in the same measure. A loss needs no confirmation."""
    earlier = {(each.application, each.scenario): each.measures for each in first}
    repeated = [each for each in second if each.measures & earlier.get((each.application, each.scenario), frozenset())]
    return repeated + [each for each in (*first, *second) if "lost" in each.measures and each not in repeated]


class Campaign:
    """The logs go to `folder`. ActiveMQ's outcomes are measured only if `references` does not have them yet."""

    def __init__(self, folder: Path, references: Path, batch_size: int = BATCH_SIZE) -> None:
        self.folder, self.references, self.batch_size = folder, references, batch_size
        self.sources = b"".join(path.read_bytes() for path in sorted(SOURCES.rglob("*.java")))
        references.mkdir(parents=True, exist_ok=True)

    def findings(self, applications: Sequence[Application]) -> list[Finding]:
        first = self.compare(applications, attempt=1)
        suspects = list(dict.fromkeys(finding.application for finding in first))
        return confirmed(first, self.compare(suspects, attempt=2))

    def compare(self, applications: Sequence[Application], attempt: int) -> list[Finding]:
        self.measure_references(applications, attempt)
        found = []
        for batch in self.batches(applications):
            outcomes = self.run(batch, Broker(self.empty_folder("replicamq", batch, attempt)))
            for application in batch:
                references = json.loads(self.reference_file(application, attempt).read_text())
                for scenario in SCENARIOS:
                    reference, ours = Outcome(**references[scenario]), outcomes[application.seed, scenario]
                    if measures := worse_measures(application, scenario, reference, ours):
                        found.append(Finding(application, scenario, frozenset(measures), reference, ours))
                        print(f"Run {attempt}: {found[-1]}", flush=True)
        return found

    def measure_references(self, applications: Sequence[Application], attempt: int) -> None:
        unknown = [each for each in applications if not self.reference_file(each, attempt).exists()]
        for batch in self.batches(unknown):
            folder = self.empty_folder("activemq", batch, attempt)
            outcomes = self.run(batch, version6.ActiveMQ6(folder, transformer="jms"))
            for application in batch:
                values = {scenario: asdict(outcomes[application.seed, scenario]) for scenario in SCENARIOS}
                self.reference_file(application, attempt).write_text(json.dumps(values))

    def reference_file(self, application: Application, attempt: int) -> Path:
        """Its name changes with the application, the Java program and ActiveMQ's version."""
        digest = hashlib.sha256(f"{application} {version6.VERSION}".encode() + self.sources).hexdigest()
        return self.references / f"{application.seed}-{attempt}-{digest[:12]}.json"

    def batches(self, applications: Sequence[Application]) -> list[Sequence[Application]]:
        return [applications[at : at + self.batch_size] for at in range(0, len(applications), self.batch_size)]

    def empty_folder(self, broker: str, batch: Sequence[Application], attempt: int) -> Path:
        folder = self.folder / f"{broker}-run-{attempt}-from-{batch[0].seed}"
        shutil.rmtree(folder, ignore_errors=True)
        return folder

    @staticmethod
    def run(batch: Sequence[Application], broker: Broker | version6.ActiveMQ6) -> Outcomes:
        print(f"Running {len(batch)} applications in {broker.folder}", flush=True)
        outcomes = run_batch(batch, broker)
        shutil.rmtree(broker.folder / "data")
        lines = [f"{seed} {scenario} {outcome}\n" for (seed, scenario), outcome in sorted(outcomes.items())]
        (broker.folder / "outcomes.txt").write_text("".join(lines))
        return outcomes
