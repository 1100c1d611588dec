"""Pytest's option --first-tier, which divides a folder's tests between `make test` and `make test-ci`."""

from pathlib import Path

import pytest

from support import first_tier

ENTRIES = pytest.StashKey[list[str]]()


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--first-tier", choices=first_tier.SELECTIONS, help="run only, or omit, those of first-tier.txt")


def pytest_configure(config: pytest.Config) -> None:
    """With `only`, replaces each folder by its listed modules. The others may import packages that are missing."""
    if config.getoption("first_tier") == "omit":
        config.stash[ENTRIES] = first_tier.entries()
    elif config.getoption("first_tier") == "only":
        entries = [entry for folder in config.args for entry in first_tier.entries_in(Path(folder).name)]
        if not entries:
            raise pytest.UsageError(f"{first_tier.LIST.name} has no entry for the folder {' '.join(config.args)}")
        config.stash[ENTRIES] = entries
        config.args = list(dict.fromkeys(str(config.rootpath / entry.partition("::")[0]) for entry in entries))


# Runs after the long tests and the further cases of a matrix are deselected, so that both tiers divide the same set.
@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    if (entries := config.stash.get(ENTRIES, None)) is None:
        return
    listed = {entry: {item for item in items if first_tier.matches(entry, item.nodeid)} for entry in entries}
    omitted = set().union(*listed.values())
    if config.getoption("first_tier") == "only":
        if unmatched := [entry for entry in entries if not listed[entry]]:
            raise pytest.UsageError(f"{first_tier.LIST.name}: no test, or only a long one, matches {unmatched[0]}")
        omitted = set(items) - omitted
    config.hook.pytest_deselected(items=list(omitted))
    items[:] = [item for item in items if item not in omitted]
