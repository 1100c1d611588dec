"""One Kubernetes node for the suite, and a namespace for each test."""

import pytest

from support.kubernetes.namespaces import Namespace, temporary_namespace
from support.kubernetes.node import missing_requirement, running_node
from support.kubernetes.release import Release
from support.lacking import not_tested


def pytest_itemcollected(item):
    item.add_marker(pytest.mark.long)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item):
    """Adds the state of a failed test's namespaces to its report."""
    report = yield
    if report.failed and report.when != "teardown":
        candidates = [value.namespace if isinstance(value, Release) else value for value in item.funcargs.values()]
        for name, namespace in {each.name: each for each in candidates if isinstance(each, Namespace)}.items():
            report.sections.append((f"Namespace {name}", namespace.describe()))
    return report


@pytest.fixture(scope="session")
def node():
    if reason := missing_requirement():
        not_tested(reason)
    with running_node() as node:
        yield node


@pytest.fixture
def namespace(node):
    with temporary_namespace(node, "test") as namespace:
        yield namespace


@pytest.fixture
def release(namespace):
    """Not installed yet."""
    return Release(namespace)
