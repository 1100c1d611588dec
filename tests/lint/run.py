"""Runs ruff, mypy and shellcheck on the Python and shell files that exempt.txt does not list.

Tests are linted but not type-checked.
"""

import re
import subprocess
import sys
import tempfile
from collections import Counter, defaultdict
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
INTERPRETERS = {".py": rb"#!.*\bpython", ".sh": rb"#!.*\b(ba)?sh\b"}


def project_files(root: Path) -> list[str]:
    """Tracked files, and new ones that git does not ignore. Symbolic links are left out: their targets are listed."""
    command = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
    names = subprocess.run(command, cwd=root, capture_output=True, text=True, check=True).stdout.split("\0")
    return sorted({name for name in names if (root / name).is_file() and not (root / name).is_symlink()})


def has_language(path: Path, suffix: str) -> bool:
    if path.suffix:
        return path.suffix == suffix
    with path.open("rb") as file:
        return re.match(INTERPRETERS[suffix], file.readline(200)) is not None


def is_test(name: str) -> bool:
    file = Path(name).name
    return file.startswith("test_") or file == "conftest.py"


def mypy_batches(names: list[str]) -> list[list[str]]:
    """Puts scripts that share a file name into different runs, because mypy uses it as their module name."""
    batches: defaultdict[int, list[str]] = defaultdict(list)
    seen: Counter[str] = Counter()
    for name in names:
        module = name if name.endswith(".py") else Path(name).name
        batches[seen[module]].append(name)
        seen[module] += 1
    return list(batches.values())


def lint(root: Path, exempt: set[str]) -> list[str]:
    """Checks the files under `root`, and returns a description of each check that failed."""
    names = project_files(root)
    failed = [f"exempt.txt lists {name}, which does not exist" for name in sorted(exempt - set(names))]
    new = [name for name in names if name not in exempt]
    python = [name for name in new if has_language(root / name, ".py")]
    shell = [name for name in new if has_language(root / name, ".sh")]

    def check(label: str, command: list[str], files: list[str]) -> None:
        if files and subprocess.run([*command, *files], cwd=root).returncode != 0:
            failed.append(label)

    ruff = [sys.executable, "-m", "ruff", "--quiet", "--config", str(HERE / "ruff.toml")]
    check("ruff check", [*ruff, "check", "--no-cache"], python)
    check("ruff format", [*ruff, "format", "--no-cache", "--diff"], python)
    mypy = [sys.executable, "-m", "mypy", "--no-error-summary", "--config-file", str(HERE / "mypy.ini")]
    with tempfile.TemporaryDirectory() as cache:
        for batch in mypy_batches([name for name in python if not is_test(name)]):
            check("mypy", [*mypy, "--cache-dir", cache], batch)
    check("shellcheck", ["shellcheck"], shell)
    return failed


def main() -> int:
    lines = (HERE / "exempt.txt").read_text().splitlines()
    failed = lint(ROOT, {line for line in lines if line and not line.startswith("#")})
    for label in failed:
        print(f"failed: {label}", file=sys.stderr)
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
