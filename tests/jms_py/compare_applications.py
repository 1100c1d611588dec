"""Runs generated JMS applications on ActiveMQ 6 and on ReplicaMQ, and fails if ReplicaMQ is clearly worse.

REPLICAMQ_BIN selects the broker binary.
"""

import argparse
import sys
import tempfile
from pathlib import Path

import _bootstrap  # noqa: F401
from applications.campaign import BATCH_SIZE, Campaign
from applications.draw import draw


def seed_range(text: str) -> range:
    first, _, last = text.partition("-")
    seeds = range(int(first), int(last or first) + 1)
    if not seeds:
        raise ValueError(text)
    return seeds


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("seeds", nargs="+", type=seed_range, help="a seed, or a range such as 1-300")
    parser.add_argument("--logs", type=Path, help="the folder for logs and outcomes (default: a new temporary one)")
    parser.add_argument("--references", type=Path, help="a folder that keeps ActiveMQ's outcomes for later runs")
    parser.add_argument("--references-only", action="store_true", help="run only ActiveMQ's side")
    parser.add_argument("--batch-size", type=int, default=BATCH_SIZE, help="how many applications run at once")
    options = parser.parse_args()
    logs = (options.logs or Path(tempfile.mkdtemp(prefix="applications-"))).resolve()
    campaign = Campaign(logs, options.references or logs / "references", options.batch_size)
    applications = [draw(seed) for seed in sorted(set().union(*options.seeds))]
    if options.references_only:
        campaign.measure_references(applications, attempt=1)
        return 0
    findings = campaign.findings(applications)
    print(f"{len(findings)} confirmed findings in {len(applications)} applications", *findings, sep="\n")
    return 1 if findings else 0


if __name__ == "__main__":
    sys.exit(main())
