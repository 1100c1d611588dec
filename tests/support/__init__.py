"""The harness that the Python suites share. See tests/README.md."""

from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]


def makefiles() -> str:
    """The text of the Makefile and of the files that it includes."""
    return "\n".join(path.read_text() for path in [ROOT / "Makefile", *sorted(ROOT.glob("deploy/make/*.mk"))])
