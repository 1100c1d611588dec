"""The suites of the three tiers, in the order in which they start.

The timing lane leaves the most CPU time idle, so its suites start first, while the idle lane compiles.
"""

from dataclasses import replace

from budgets import Part
from schedule import Lane, Suite
from support import first_tier

MAKE = "make --assume-old=build-dev --assume-old=build-tests"
# The pytest suites that have tests with the marker `timing`, longest first.
SPLIT = ("test-network", "test-stores-py", "test-protocols", "test-admin", "test-stomp", "test-failover")
BUILD_TESTS = Suite("build-tests", "make build-tests", Lane.IDLE, part=Part.TESTS)
LONG_TIMEOUT_SECONDS = 4 * 3600


def target(name: str, lane: Lane = Lane.SHARED, variables: str = "", part: Part = Part.OTHER) -> Suite:
    return Suite(name, f"{MAKE} {name} {variables}", lane, part=part)


def lint(name: str) -> Suite:
    return target(name, Lane.IDLE, part=Part.LINTS)


def rust(profile: str, lane: Lane, variables: str = "") -> Suite:
    command = f"{MAKE} test-compiled SUITE={profile} {variables}"
    return Suite(f"rust-{profile}", command, lane, (BUILD_TESTS.name,), part=Part.RUST)


def unique(suites: list[Suite]) -> list[Suite]:
    """The first suite of each name."""
    found: dict[str, Suite] = {}
    for suite in suites:
        found.setdefault(suite.name, suite)
    return list(found.values())


def first_plan(also: list[str]) -> list[Suite]:
    """`make test`. Its end-to-end tests are few, so all run in the timing lane."""
    listed = [
        Suite(f"first-{folder.removesuffix('_py')}", f"{MAKE} test-first-tier FOLDER={folder}", Lane.TIMING)
        for folder in first_tier.folders()
    ]
    return unique(
        [
            BUILD_TESTS,
            *listed,
            rust("simulation", Lane.IDLE),
            *map(lint, also),
            rust("cluster-quick", Lane.TIMING),
            rust("unit", Lane.SHARED),
        ]
    )


def ci_plan(also: list[str], variables: str = "FIRST_TIER=omit") -> list[Suite]:
    """`make test-ci`. The check of the embedding API follows clippy, whose check of the dependencies it reuses."""
    timing, not_timing = f"{variables} MARKED=timing", f"{variables} MARKED='not timing'"
    idle = [
        BUILD_TESTS,
        *map(lint, ("lint-quick", "deny", "clippy", "test-rust-api")),
        target("test-doc", Lane.IDLE, part=Part.RUST),
        *map(lint, also),
    ]
    whole = ("test-xml", "test-jms-py", "test-site", "test-migration", "test-scripts")
    return unique(
        [
            *idle,
            target("test-jms-cluster", Lane.TIMING, variables),
            *(Suite(f"{name}-timing", f"{MAKE} {name} {timing}", Lane.TIMING) for name in SPLIT),
            rust("cluster", Lane.TIMING),
            # One network fault, which no other suite injects. The long tier runs every kind.
            rust("nemesis", Lane.TIMING, "FAULT=cut-master-from-all"),
            *(target(name, variables=not_timing) for name in SPLIT),
            *(target(name, variables=variables) for name in whole),
            rust("features", Lane.SHARED),
            target("test-jca"),
            target("test-manual", variables=not_timing),
            target("test-soak-judge", variables=variables),
            target("test-lanes", variables=variables),
            # Uses the default ports, and waits for cargo's lock.
            Suite("test-manual-timing", f"{MAKE} test-manual {timing}", Lane.TIMING, after=tuple(s.name for s in idle)),
        ]
    )


def long_plan(seed: int) -> list[Suite]:
    """`make test-long`. Suites that inject many faults, or that compile, have the machine to themselves."""
    seeded = f"SEED={seed}"
    clients = ("stomp-long", "jms-long", "jms-sql", "jms-py-long", "memory", "protocols-long", "jca-long")
    features = ("admin-long", "network-long", "site-long", "migration-long")
    last = ("stores-long", "deploy-long", "systemd", "soak-long", "kubernetes")
    suites = [
        BUILD_TESTS,
        *(target(name, variables=seeded) for name in ("test-xml-long", "test-tokens-long")),
        *(rust(profile, Lane.SHARED, f"LONG=1 PROPTEST_RNG_SEED={seed}") for profile in ("unit", "features")),
        lint("clippy-minimal"),
        rust("simulation", Lane.IDLE, f"LONG=1 FROM={seed} DRILLS=40"),
        *(target(f"test-{name}", Lane.TIMING, seeded) for name in (*clients, *features)),
        target("test-failover-long", Lane.TIMING),
        rust("cluster-long", Lane.TIMING, "LONG=1"),
        rust("nemesis-long", Lane.TIMING, f"LONG=1 {seeded}"),
        *(target(f"test-{name}", Lane.TIMING, seeded) for name in last),
        target("test-upgrade", Lane.TIMING, part=Part.RUST),
        target("test-install", Lane.TIMING),
        # Counts the instructions of the optimized binary, not of the one that the other suites inherit.
        Suite("instructions", "env -u REPLICAMQ_BIN make instructions", Lane.TIMING),
        target("mutations", Lane.TIMING, part=Part.RUST),
    ]
    return [replace(suite, timeout=LONG_TIMEOUT_SECONDS) for suite in suites]


def every_suite(also: list[str]) -> list[Suite]:
    """What `make test SUITES=...` chooses from. Here a suite of CI includes its tests of the first tier."""
    return unique([*first_plan(also), *ci_plan([], variables=""), *long_plan(seed=1)])


def select(suites: list[Suite], names: set[str]) -> list[Suite]:
    """The named suites, and those that they need."""
    needed = names.union(*(suite.needs for suite in suites if suite.name in names))
    return [suite for suite in suites if suite.name in needed]
