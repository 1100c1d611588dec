"""Suites share code only through tests/support."""

import ast

import pytest

from lint.run import has_language, project_files
from support import ROOT

TESTS = ROOT / "tests"
SUITES = {folder.name for folder in TESTS.glob("*_py")} | {"jms", "jca", "soak", "benchmarks"}
FOLDERS = sorted(SUITES | {"support"})


def nodes(folder):
    """Each syntax node of the folder's Python files and scripts, with the file's name."""
    for name in project_files(TESTS / folder):
        if has_language(TESTS / folder / name, ".py"):
            for node in ast.walk(ast.parse((TESTS / folder / name).read_text())):
                yield f"{folder}/{name}", node


def imported(node):
    if isinstance(node, ast.Import):
        return [alias.name for alias in node.names]
    if isinstance(node, ast.ImportFrom):
        return [".".join(filter(None, (node.module, alias.name))) for alias in node.names]
    return []


def modules(folder):
    """The top-level names under which the folder's code can be imported."""
    return {folder} | {path.stem for path in (TESTS / folder).glob("*.py")}


@pytest.mark.parametrize("folder", FOLDERS)
def test_no_other_suite_is_imported(folder):
    foreign = {"tests"}.union(*map(modules, SUITES)) - modules(folder)
    found = [(name, one) for name, node in nodes(folder) for one in imported(node) if one.split(".")[0] in foreign]
    assert found == []


def uses_module_path(node):
    names = [ast.unparse(node)] if isinstance(node, ast.Attribute) else imported(node)
    return any(name == "sys.path" or name.endswith((".addsitedir", ".syspath_prepend")) for name in names)


def test_only_the_bootstrap_module_edits_the_module_path():
    found = {name for folder in FOLDERS for name, node in nodes(folder) if uses_module_path(node)}
    assert found == {"support/bootstrap.py"}
