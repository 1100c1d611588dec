"""The linters check new Python and shell files, and skip exempt ones."""

import subprocess

import pytest

from lint.run import lint

UNTYPED = "def double(value):\n    return value * 2\n"
UNQUOTED = "#!/usr/bin/env bash\nrm $1\n"


@pytest.mark.parametrize(
    ("name", "text", "failures"),
    [
        pytest.param("tool.py", UNTYPED, ["mypy"], marks=pytest.mark.long),
        ("tool", "#!/usr/bin/env python3\n" + UNTYPED, ["mypy"]),
        ("test_tool.py", UNTYPED, []),
        ("test_tool.py", "import os\n", ["ruff check"]),
        ("test_tool.py", "x = ( 1 )\n", ["ruff format"]),
        ("script", UNQUOTED, ["shellcheck"]),
    ],
)
def test_a_new_file_is_checked_and_an_exempt_one_is_not(tmp_path, name, text, failures):
    subprocess.run(["git", "init", "-q", tmp_path], check=True)
    (tmp_path / name).write_text(text)
    assert lint(tmp_path, set()) == failures
    assert lint(tmp_path, {name}) == []


@pytest.mark.long
@pytest.mark.parametrize("untyped", ["first", "second"])
def test_scripts_that_share_a_name_are_all_checked(tmp_path, capfd, untyped):
    subprocess.run(["git", "init", "-q", tmp_path], check=True)
    for folder in ("first", "second"):
        (tmp_path / folder).mkdir()
        (tmp_path / folder / "run").write_text("#!/usr/bin/env python3\n" + (UNTYPED if folder == untyped else ""))
    assert lint(tmp_path, set()) == ["mypy"]
    assert f"{untyped}/run:2: error" in capfd.readouterr().out


def test_an_exemption_for_a_missing_file_is_an_error(tmp_path):
    subprocess.run(["git", "init", "-q", tmp_path], check=True)
    assert lint(tmp_path, {"moved.py"}) == ["exempt.txt lists moved.py, which does not exist"]
