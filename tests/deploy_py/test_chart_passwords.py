"""The script that follows the passwords in the chart's Secrets."""

import subprocess
from contextlib import contextmanager

import pytest

from support.brokers.nodes import Standalone, until
from support.clients.defining import PASSWORD, ROLES, define, users
from support.kubernetes.programs import CHART

TOKEN = "a-token-for-this-test"
NEW = 'a "quoted" \\ $HOME & pässword'


@pytest.mark.parametrize("kind", ["user", "console_user"])
def test_the_old_password_lasts_for_the_overlap_also_across_a_restart(environment, tmp_path, kind):
    table, secret = users("ann").replace("[[user]]", f"[[{kind}]]"), tmp_path / "secret"
    lines = [line for line in table.splitlines() if not line.startswith("password")]
    (tmp_path / "users").write_text("\n".join([*lines, f"password_file = {secret}\n"]))
    secret.write_text(PASSWORD)

    @contextmanager
    def following(overlap):
        variables = environment | {"REPLICAMQ_NODE_ADMIN": node.url, "REPLICAMQ_SECURITY_TOKEN": TOKEN}
        command = ["bash", CHART / "files/passwords.sh", tmp_path / "users", overlap, "0.2"]
        with subprocess.Popen(command, env=variables) as script:
            try:
                yield
            finally:
                script.terminate()

    def valid():
        return [it for it in (PASSWORD, NEW) if node.get("/api/v1/user", login=("ann", it)).status == 200]

    with Standalone(tmp_path, f'security_token = "{TOKEN}"') as node:
        define(node, ROLES + table)
        with following("3600"):
            secret.write_text(NEW + "\r\n")
            until("both passwords are valid", lambda: valid() == [PASSWORD, NEW])
        with following("0"):
            until("only the new password is valid", lambda: valid() == [NEW])
        assert len(node.command_json("definitions", "history")["history"]) == 3
