"""A JMS sender's own JMSXUserID arrives only where nobody could take it for a verified name."""

import subprocess
from pathlib import Path

import pytest

from support.brokers.nodes import WAIT_SECONDS, Standalone
from support.clients.logins import CLASS_PATH, rules
from support.java.launch import java_command

KEPT = ("JMSXUserID IN ('ann', 'bob')", ["ann", "bob"])
REMOVED = ("JMSXUserID IS NULL", ["null", "null"])


@pytest.mark.parametrize(
    ("configuration", "selector", "expected"),
    [
        pytest.param("", *KEPT, id="default"),
        pytest.param('compatibility = "activemq"' + rules(), *KEPT, id="rules-without-logins", marks=pytest.mark.long),
        pytest.param("populate_jmsx_user_id = true", *REMOVED, id="populated"),
        pytest.param("client_login = true\nanonymous_access = true", *REMOVED, id="logins"),
    ],
)
def test_the_senders_user_id(tmp_path, configuration, selector, expected):
    with Standalone(tmp_path, configuration) as node:
        url = "tcp://{}:{}".format(*node.address("openwire"))
        command = [*java_command(Path(__file__).with_name("SendUserIds.java"), CLASS_PATH), url, selector]
        assert subprocess.check_output(command, text=True, timeout=2 * WAIT_SECONDS).split() == expected
