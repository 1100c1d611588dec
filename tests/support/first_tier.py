"""Reads tests/first-tier.txt, the end-to-end tests that `make test` runs and `make test-ci` omits."""

from support import ROOT

LIST = ROOT / "tests/first-tier.txt"
# The values of the option --first-tier.
SELECTIONS = ("only", "omit")


def entries() -> list[str]:
    lines = (line.strip() for line in LIST.read_text().splitlines())
    return [line for line in lines if line and not line.startswith("#")]


def folders() -> list[str]:
    """The folders of tests/ that have an entry, in the order of the list."""
    return list(dict.fromkeys(entry.partition("/")[0] for entry in entries()))


def entries_in(folder: str) -> list[str]:
    return [entry for entry in entries() if entry.startswith(f"{folder}/")]


def matches(entry: str, test_id: str) -> bool:
    """An entry names a file, a test with all its cases, or one case."""
    return test_id == entry or test_id.startswith((f"{entry}::", f"{entry}["))
