"""The pytest plugin of every suite, which tests/pytest.ini loads: `--long`, timeouts, skips and reports."""

import os
import tempfile
from collections.abc import Generator

import pytest

from support.lacking import Service
from support.matrix import further_combinations
from support.reports import new_report_path

LONG_TIMEOUT_SECONDS = 3600


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--long", action="store_true", help="also run the slow tests, and inject more faults")


# Runs before the plugins that read these options.
@pytest.hookimpl(tryfirst=True)
def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "long: runs only with --long")
    config.addinivalue_line("markers", "matrix: runs every combination of its parameters only with --long")
    config.addinivalue_line("markers", "timing: fails if the machine does not react promptly")
    if config.option.long and config.option.timeout is None:
        config.option.timeout = LONG_TIMEOUT_SECONDS
    if not config.option.xmlpath and not config.option.collectonly:
        config.option.xmlpath = new_report_path("pytest")


# Runs before -k and -m select tests.
@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    for item in further_combinations(items):
        item.add_marker("long")
    if not config.getoption("long"):
        config.hook.pytest_deselected(items=[item for item in items if item.get_closest_marker("long")])
        items[:] = [item for item in items if not item.get_closest_marker("long")]


# Runs before the fixtures of any scope.
@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    """A broker remembers its shared directory in the data home, and pytest reuses the paths of tests that passed."""
    home = tempfile.TemporaryDirectory(prefix="replicamq-home-")
    item.config.add_cleanup(home.cleanup)
    os.environ["XDG_DATA_HOME"] = home.name
    # `cluster init` saves a context there.
    os.environ["XDG_CONFIG_HOME"] = home.name


def forbid_skip(report: pytest.TestReport | pytest.CollectReport) -> None:
    """With REPLICAMQ_TEST_ALL, turns a skip or an expected failure into a failure, unless a `Service` is absent."""
    if report.skipped and "REPLICAMQ_TEST_ALL" in os.environ:
        reason = report.longrepr[2] if isinstance(report.longrepr, tuple) else report.longrepr
        if reason in [f"Skipped: {service.value}" for service in Service]:
            return
        report.outcome = "failed"
        report.longrepr = f"REPLICAMQ_TEST_ALL is set: {reason}"
        # A report with this attribute would not affect the exit code.
        vars(report).pop("wasxfail", None)


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_makereport() -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    forbid_skip(report)
    return report


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_make_collect_report() -> Generator[None, pytest.CollectReport, pytest.CollectReport]:
    report = yield
    forbid_skip(report)
    return report


@pytest.fixture(scope="session")
def long(pytestconfig: pytest.Config) -> bool:
    """Whether --long was given, for tests that scale their work."""
    return bool(pytestconfig.getoption("long"))
