"""The three tiers of tests. plans.py has their suites."""

from dataclasses import dataclass

from budgets import CI_BUDGET, FIRST_BUDGET, Costs


@dataclass(frozen=True)
class Tier:
    command: str
    # The folder of logs and JUnit files, in the build directory.
    reports: str
    budget: Costs | None


FIRST = Tier("make test", "test-reports", FIRST_BUDGET)
CI = Tier("make test-ci", "test-ci-reports", CI_BUDGET)
LONG = Tier("make test-long", "test-long-reports", None)

OTHER_TIERS = """
`make test` is the first of three tiers. The others are:
  .ci/run          also the lints and every other feature with its real client; every change must pass it
  make test-long   the matrices, long ledgers, upgrades, mutations and instruction counts"""
