"""Shell completions and manual pages."""

import subprocess

from support.brokers.nodes import replicamq


def test_bash_completes_a_subcommand():
    script = replicamq("completions", "bash").stdout
    script += 'COMP_WORDS=(replicamq queue pur); COMP_CWORD=2; _replicamq replicamq pur queue; echo "${COMPREPLY[@]}"'
    assert subprocess.run(["bash"], input=script, capture_output=True, text=True, check=True).stdout == "purge\n"


def test_every_command_has_a_manual_page(tmp_path):
    assert replicamq("man", "--directory", tmp_path / "man1").returncode == 0
    page = (tmp_path / "man1/replicamq-queue-purge.1").read_text()
    assert r"\-\-selector" in page
    assert r"\-\-selector" in replicamq("man", "queue", "purge").stdout
    assert "no command" in replicamq("man", "quue").stderr
