"""The maintainer and the license texts that go into the packages."""

import getpass
import os
import re
import socket
import subprocess

import pytest

from support import ROOT

GIT_IDENTITY = "[user]\nname = Git Name\nemail = git@example.com\n"


@pytest.mark.parametrize(
    ("variables", "identity", "expected"),
    [
        ({"MAINTAINER": "Team <a@example.com>", "DEBEMAIL": "b@example.com"}, GIT_IDENTITY, "Team <a@example.com>"),
        ({"DEBFULLNAME": "Deb Name", "DEBEMAIL": "b@example.com"}, GIT_IDENTITY, "Deb Name <b@example.com>"),
        ({"DEBEMAIL": "Deb Name <b@example.com>"}, GIT_IDENTITY, "Deb Name <b@example.com>"),
        ({}, GIT_IDENTITY, "Git Name <git@example.com>"),
        ({}, "", f"{getpass.getuser()} <{getpass.getuser()}@{socket.gethostname()}>"),
        ({"MAINTAINER": "Team\nEssential: yes"}, "", ""),
    ],
    ids=["explicit", "debian", "name-in-address", "git", "account", "two-lines"],
)
def test_the_maintainer_is_whoever_builds(tmp_path, variables, identity, expected):
    (tmp_path / "git").write_text(identity)
    environment = {"PATH": os.environ["PATH"], "GIT_CONFIG": str(tmp_path / "git")} | variables
    done = subprocess.run([ROOT / "deploy/package/maintainer"], env=environment, capture_output=True, text=True)
    assert (done.stdout.strip(), done.returncode) == (expected, 0 if expected else 1)
    assert ("set MAINTAINER" in done.stderr) == (not identity)


def test_every_linked_library_has_a_license_text(tmp_path):
    subprocess.run([ROOT / "deploy/package/licenses", tmp_path / "licenses"], check=True)
    text = (tmp_path / "licenses").read_text()
    listed, with_text = (set(re.findall(r"(?m)^(\S+) \d\S+: ", part)) for part in text.split("=" * 80, 1))
    assert {"tokio", "rustls", "librocksdb-sys"} < listed <= with_text
    assert listed.isdisjoint({"bindgen", "serde_derive", "replicamq-core"})
    for bundled in ("The LevelDB Authors", "LZ4 Library", "xxHash", "AWS-LC", "The Rust Project Developers"):
        assert bundled in text
    assert "/registry/src/" not in text
