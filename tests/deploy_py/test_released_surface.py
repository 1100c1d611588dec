"""The binary offers the commands, flags, keys, JSON fields, routes and metrics of the last release."""

import json
import re

import pytest

from released.support import HERE
from released.surface import accepts_option, check_config, help_text, surface
from test_released_data import RELEASES

RELEASED = json.loads((HERE / RELEASES[-1] / "surface.json").read_text())


@pytest.fixture(scope="module")
def current(tmp_path_factory):
    return surface(tmp_path_factory.mktemp("surface"))


def test_commands_flags_and_variables():
    released = RELEASED["commands"]
    assert [command for command in released if not help_text(command)] == []
    assert [(name, one) for name, options in released.items() for one in options if not accepts_option(name, one)] == []


def test_example_configurations(tmp_path, monkeypatch):
    released = json.loads((HERE / "configurations.json").read_text())
    monkeypatch.chdir(tmp_path)
    (tmp_path / "secret").write_text("an-example-of-thirty-two-letters\n")
    for key, lines in released.items():
        done = check_config(tmp_path, *lines)
        assert done.returncode == 0 or re.search(r"absent\.\w+.*(No such file|not exist)", done.stderr), key


def test_the_keys_of_tables(current, tmp_path):
    released = RELEASED["tables"]
    for table, keys in released.items():
        # An alias is accepted without being listed.
        for key in set(keys).difference(current["tables"][table]):
            assert "unknown" not in check_config(tmp_path, f"[[{table}]]", f"{key} = 1").stderr.partition("\n")[0]


def test_json_fields_and_their_types(current):
    released = RELEASED["json"]
    for command, fields in released.items():
        assert fields.items() - current["json"][command].items() == set(), command


def test_routes_parameters_and_metrics(current):
    released = RELEASED["http"]
    assert set(released).difference(current["http"]) == set()
