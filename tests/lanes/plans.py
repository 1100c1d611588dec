"""The suites of `make test` and `make test-long`, in the order in which they start."""

from dataclasses import replace

from schedule import Lane, Suite

MAKE = "make --assume-old=build-dev --assume-old=build-tests"
# The pytest suites that have tests with the marker `timing`, longest first.
SPLIT = ("test-network", "test-stores-py", "test-protocols", "test-admin", "test-stomp", "test-failover")
BUILD_TESTS = Suite("build-tests", "make build-tests", Lane.IDLE)
LONG_TIMEOUT_SECONDS = 4 * 3600


def target(name: str, lane: Lane = Lane.SHARED, needs: tuple[str, ...] = (), variables: str = "") -> Suite:
    return Suite(name, f"{MAKE} {name} {variables}", lane, needs)


def rust(profile: str, lane: Lane, variables: str = "") -> Suite:
    return Suite(f"rust-{profile}", f"{MAKE} test-compiled SUITE={profile} {variables}", lane, (BUILD_TESTS.name,))


def short_plan(also: list[str]) -> list[Suite]:
    """The timing lane leaves the most CPU time idle, so it starts while the Rust tests compile."""
    compiling = [BUILD_TESTS, *(target(name, Lane.IDLE) for name in ("test-doc", *also, "test-rust-api"))]
    return [
        *compiling,
        rust("simulation", Lane.IDLE),
        target("test-jms-cluster", Lane.TIMING),
        target("test-jms-sql", Lane.TIMING),
        *(Suite(f"{name}-timing", f"{MAKE} {name} MARKED=timing", Lane.TIMING) for name in SPLIT),
        target("test-xml"),
        target("test-jms-py"),
        *(target(name, variables="MARKED='not timing'") for name in SPLIT),
        target("test-site"),
        target("test-migration"),
        target("test-scripts"),
        rust("unit", Lane.SHARED),
        target("test-jca"),
        target("test-manual", variables="MARKED='not timing'"),
        target("test-soak-judge"),
        target("test-lanes"),
        rust("cluster", Lane.TIMING),
        rust("nemesis", Lane.TIMING),
        # Uses the default ports, and waits for cargo's lock.
        Suite("test-manual-timing", f"{MAKE} test-manual MARKED=timing", Lane.TIMING, tuple(s.name for s in compiling)),
    ]


def long_plan(seed: int) -> list[Suite]:
    """Suites that inject many faults, or that compile, have the machine to themselves."""
    seeded = f"SEED={seed}"
    shared = ("xml-long", "admin-long", "tokens-long")
    exclusive = ("jms-py-long", "memory", "network-long", "site-long", "protocols-long", "jca-long", "migration-long")
    suites = [
        BUILD_TESTS,
        *(target(f"test-{name}", variables=seeded) for name in shared),
        rust("unit", Lane.SHARED, f"PROPTEST_RNG_SEED={seed}"),
        rust("simulation", Lane.IDLE, f"FROM={seed} DRILLS=40"),
        *(target(f"test-{name}", Lane.TIMING, variables=seeded) for name in exclusive),
        target("test-failover-long", Lane.TIMING),
        rust("cluster-long", Lane.TIMING),
        rust("nemesis-long", Lane.TIMING, seeded),
        *(target(f"test-{name}", Lane.TIMING, variables=seeded) for name in ("stores-long", "soak-long", "kubernetes")),
        target("test-upgrade", Lane.TIMING),
        target("test-install", Lane.TIMING),
    ]
    return [replace(suite, timeout=LONG_TIMEOUT_SECONDS) for suite in suites]


def select(suites: list[Suite], names: set[str]) -> list[Suite]:
    """The named suites, and those that they need."""
    needed = names.union(*(suite.needs for suite in suites if suite.name in names))
    return [suite for suite in suites if suite.name in needed]
