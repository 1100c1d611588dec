"""The commands of the unit, without systemd: its variables are set by hand, and a script answers `systemctl show`."""

import grp
import os
import shlex
import shutil
import socket
import subprocess
import tempfile
from contextlib import contextmanager
from pathlib import Path

import pytest

from cluster_handle import binary, free_ports
from support import ROOT
from support.brokers.nodes import WAIT_SECONDS, Standalone, until
from support.failover.hosts import script
from support.lacking import not_tested

UNIT = (ROOT / "deploy/systemd/replicamq@.service").read_text()
# These stand in for the unit's account and for replicamq-keys.
USER, KEYS = 65519, grp.getgrnam("daemon").gr_gid


@pytest.fixture
def folder():
    """Other users can enter it, unlike pytest's folders."""
    if os.geteuid() != 0:
        not_tested("changing the user needs root")
    with tempfile.TemporaryDirectory() as name:
        path = Path(name)
        path.chmod(0o755)
        for owned in ("data", "run"):
            (path / owned).mkdir()
            os.chown(path / owned, USER, USER)
        yield path


@pytest.fixture
def as_root(folder, environment):
    script(folder / "getent", f'#!/bin/sh\n[ "$3" = replicamq-keys ] && echo replicamq-keys:x:{KEYS}:\n')
    properties = (
        "LoadState=loaded\n"
        f"ExecStart={{ argv[]=replicamq serve --config {folder}/node.toml --security-token-file x }}\n"
        f"EnvironmentFiles={folder}/node.env (ignore_errors=yes)\n"
        "User=not-yet-created\nSupplementaryGroups=replicamq-keys"
    )
    script(folder / "systemctl", f"#!/bin/sh\necho '{properties}'\n")

    def run(*arguments, stdin=""):
        variables = environment | {"PATH": f"{folder}:{environment['PATH']}"}
        return subprocess.run([binary(), *arguments], env=variables, input=stdin, capture_output=True, text=True)

    return run


def in_unit(folder, environment, *arguments):
    """The arguments of `Popen` for a command of the unit. The user cannot reach the binary by its path."""
    identity = [f"--reuid={USER}", f"--regid={USER}", f"--groups={KEYS}"]
    program = binary().open("rb")
    return {
        "args": ["setpriv", *identity, f"/proc/self/fd/{program.fileno()}", *arguments],
        "pass_fds": [program.fileno()],
        "env": environment | {"RUNTIME_DIRECTORY": str(folder / "run"), "NOTIFY_SOCKET": str(folder / "notify")},
    }, program


@contextmanager
def unit(node, environment):
    """Yields a function for `systemctl reload`, once `systemctl start` would return."""
    folder = node.folder
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as notify:
        notify.bind(str(folder / "notify"))
        (folder / "notify").chmod(0o666)
        notify.settimeout(WAIT_SECONDS)
        options, program = in_unit(folder, environment, "serve", "--config", node.configuration)
        with program, subprocess.Popen(**options) as broker:

            def reload():
                [line] = [line for line in UNIT.splitlines() if line.startswith("ExecReload=")]
                words = shlex.split(line.replace("$MAINPID", str(broker.pid)))[1:]
                return subprocess.run(**options | {"args": options["args"][:5] + words}, capture_output=True, text=True)

            try:
                while b"READY=1" not in notify.recv(4096):
                    pass
                notify.close()
                yield reload
            finally:
                broker.terminate()
        (folder / "notify").unlink()


def test_logins_work_as_documented_and_a_refused_reload_fails(folder, as_root, environment):
    users = folder / "users"
    node = Standalone(folder, f'users_file = "{users}"')
    assert as_root("user", "add", "shop", "--users-file", users, stdin="secret\n").returncode == 0
    assert as_root("serve", "--config", node.configuration, "--check-config").returncode == 0
    with unit(node, environment) as reload:
        assert as_root("user", "add", "second", "--users-file", users, stdin="secret\n").returncode == 0
        assert reload().returncode == 0
        users.chmod(0o600)
        refused = reload()
        assert refused.returncode == 1 and "not reloaded" in refused.stdout and str(users) in refused.stdout
        users.chmod(0o640)
        assert reload().returncode == 0


@pytest.mark.parametrize("key", ["users_file", "zk_password_file", "security_token_file"])
def test_roots_check_fails_for_a_file_that_the_unit_cannot_read(folder, as_root, key):
    private = folder / "private"
    private.write_text("" if key == "users_file" else "secret")
    private.chmod(0o600)
    node = Standalone(folder, f'zk_address = "127.0.0.1:1"\nbind = "127.0.0.1:0"\n{key} = "{private}"')

    def check():
        return as_root("serve", "--config", node.configuration, "--check-config")

    if key == "security_token_file":
        assert check().returncode == 0, "the unit passes the token as a credential"
        return
    refused = check()
    assert refused.returncode == 2 and f"chgrp replicamq-keys {private}" in refused.stderr
    (folder / "node.env").write_text(f"REPLICAMQ_{key.upper()}=/run/credentials/replicamq@node.service/private\n")
    assert check().returncode == 0
    (folder / "node.env").unlink()
    shutil.chown(private, group=KEYS)
    private.chmod(0o640)
    assert check().returncode == 0


def test_the_unit_is_active_and_reloads_without_zookeeper(folder, environment):
    zookeeper, replication = free_ports(2)
    node = Standalone(folder, f'zk_address = "127.0.0.1:{zookeeper}"\nbind = "tcp://127.0.0.1:{replication}"')
    with unit(node, environment) as reload:
        assert node.command("check", "ready").returncode == 1
        assert reload().returncode == 0


@pytest.mark.parametrize("content", ["none", None], ids=["placeholder", "deleted"])
def test_the_first_definitions_are_needed_only_until_they_are_stored(tmp_path, replicamq, content):
    definitions = tmp_path / "definitions"
    node = Standalone(tmp_path, f'definitions_file = "{definitions}"\nsecurity_token = "of-this-test"')
    definitions.write_text("none")
    assert "no /etc/replicamq/definitions.toml" in replicamq("serve", "--config", node.configuration).stderr
    definitions.write_text('[[user]]\nname = "shop"\npassword = "secret"\n')
    with node:
        until("they are stored", (tmp_path / "data/definitions-copy.toml").exists)
    definitions.write_text(content) if content else definitions.unlink()
    assert replicamq("serve", "--config", node.configuration, "--check-config").returncode == 0
    with node:
        assert "shop" in node.command("user", "list").stdout
        assert node.command("reload").returncode == 0


def test_a_missing_private_key_is_named(tmp_path, replicamq):
    (tmp_path / "tls-key").write_text("none")
    keys = [f"--tls-{name}={tmp_path}/tls-key" for name in ("key", "certificate")]
    assert "found no private key" in replicamq("serve", "--stomp=ssl://127.0.0.1:0", *keys, "--check-config").stderr


def test_needrestart_leaves_the_units_alone():
    rule = f'do "{ROOT}/deploy/package/needrestart.conf"; my ($rule, $restarts) = %{{$nrconf{{override_rc}}}};'
    program = rule + 'print $restarts, map { 0 + /$rule/ } ("replicamq\\@broker-1.service", "ssh.service")'
    assert subprocess.check_output(["perl", "-e", program], text=True) == "010"
