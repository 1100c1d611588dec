"""deploy/build/download keeps either all files of a group or none."""

import hashlib
import re
import subprocess
import sys

import pytest

from support import ROOT


@pytest.mark.parametrize(("content", "error"), [(b"jar", ""), (b"other", "expected SHA-256"), (None, "Cannot down")])
def test_a_missing_or_changed_file_leaves_no_directory(tmp_path, content, error):
    first, second, listed, target = (tmp_path / name for name in ("a.jar", "b.jar", "list", "target"))
    first.write_bytes(b"jar")
    if content:
        second.write_bytes(content)
    listed.write_text("".join(f"jars {hashlib.sha256(b'jar').hexdigest()} {it.as_uri()}\n" for it in (first, second)))
    command = [sys.executable, ROOT / "deploy/build/download", "jars", target, "--list", listed]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert (done.returncode, error in done.stderr) == (bool(error), True), done.stderr
    assert sorted(tmp_path.glob("*/**/*")) == ([] if error else [target / "a.jar", target / "b.jar"])


def test_the_pinned_rocksdb_is_that_of_the_crate():
    version = re.search(r'name = "librocksdb-sys"\nversion = ".*\+(.*)"', (ROOT / "Cargo.lock").read_text())[1]
    assert re.search(rf"\nrocksdb-{version}-.*/rocksdb-{version}-", (ROOT / "deploy/downloads.txt").read_text())
