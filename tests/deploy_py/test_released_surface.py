"""The binary offers the commands, flags, keys, JSON fields, routes and metrics of every release."""

import json
import re

import pytest

from released.support import HERE
from released.surface import accepts_option, check_config, help_text, surface
from support import ROOT
from test_released_data import RELEASES

LISTS = {release: json.loads((HERE / release / "surface.json").read_text()) for release in RELEASES}


def each_release(part):
    found = {release: lists[part] for release, lists in LISTS.items() if lists.get(part)}
    return pytest.mark.parametrize("released", found.values(), ids=list(found))


@pytest.fixture(scope="module")
def current(tmp_path_factory):
    return surface(tmp_path_factory.mktemp("surface"))


def test_every_release_is_recorded():
    commits = re.search(r"^RELEASES := (.*)", (ROOT / "Makefile").read_text(), re.MULTILINE)[1]
    assert len(commits.split()) == len(LISTS)


@each_release("commands")
def test_commands_flags_and_variables(released):
    assert [command for command in released if not help_text(command)] == []
    assert [(name, one) for name, options in released.items() for one in options if not accepts_option(name, one)] == []


@each_release("config")
def test_example_configurations(released, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "secret").write_text("an-example-of-thirty-two-letters\n")
    for key, lines in released.items():
        done = check_config(tmp_path, *lines)
        assert done.returncode == 0 or re.search(r"absent\.\w+.*(No such file|not exist)", done.stderr), key


@each_release("tables")
def test_the_keys_of_tables(released, current, tmp_path):
    for table, keys in released.items():
        # An alias is accepted without being listed.
        for key in set(keys).difference(current["tables"][table]):
            assert "unknown" not in check_config(tmp_path, f"[[{table}]]", f"{key} = 1").stderr.partition("\n")[0]


@each_release("json")
def test_json_fields_and_their_types(released, current):
    for command, fields in released.items():
        assert fields.items() - current["json"][command].items() == set(), command


@each_release("http")
def test_routes_parameters_and_metrics(released, current):
    assert set(released).difference(current["http"]) == set()
