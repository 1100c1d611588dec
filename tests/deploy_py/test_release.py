"""The checks that `make release` runs before its builds."""

import os
import subprocess
import tomllib

import pytest

from support import ROOT

VERSION = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]
CHECKED = "Checked against RustSec/advisory-db\n"
UNCHECKED = "NOT CHECKED for recent advisories\n" + CHECKED


def destination(tmp_path, parent, report):
    if report is not None:
        (tmp_path / "report").write_text(report)
    return subprocess.run(
        [ROOT / "deploy/package/destination", parent, tmp_path / "report"], capture_output=True, text=True
    )


def advisories(**variables):
    environment = {"PATH": os.environ["PATH"]} | variables
    return subprocess.run([ROOT / "deploy/package/advisories", "true"], env=environment, capture_output=True, text=True)


@pytest.mark.parametrize(("report", "suffix"), [(CHECKED, ""), (UNCHECKED, "-unchecked")], ids=["checked", "unchecked"])
def test_an_existing_release_is_refused(tmp_path, report, suffix):
    parent = tmp_path / "new" / "my packages"
    expected = parent / f"replicamq-{VERSION}{suffix}"
    assert destination(tmp_path, parent, report).stdout == f"{expected}\n"
    expected.mkdir()
    refused = destination(tmp_path, parent, report)
    assert (refused.returncode, refused.stdout) == (1, "")
    assert f"{expected} exists" in refused.stderr


def test_a_parent_that_cannot_be_created_is_refused(tmp_path):
    (tmp_path / "file").touch()
    refused = destination(tmp_path, tmp_path / "file" / "dist", CHECKED)
    assert (refused.returncode, refused.stdout) == (1, "")
    assert "set PACKAGES" in refused.stderr


def test_a_missing_advisory_report_is_refused(tmp_path):
    refused = destination(tmp_path, tmp_path, None)
    assert (refused.returncode, refused.stdout) == (1, "")


def test_a_missing_advisory_database_is_refused(tmp_path):
    refused = advisories(ADVISORY_DB=str(tmp_path / "absent"))
    assert (refused.returncode, refused.stdout) == (1, "")
    assert "Set ADVISORY_DB" in refused.stderr


def test_a_waiver_marks_the_release_as_unchecked(tmp_path):
    report = advisories(ADVISORY_DB=str(tmp_path / "absent"), WAIVE_ADVISORIES="no network").stdout
    assert "no network" in report
    assert destination(tmp_path, tmp_path, report).stdout.endswith("-unchecked\n")
