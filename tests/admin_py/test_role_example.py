"""The manual's example of roles gives a monitor no access to messages."""

import re
from pathlib import Path

import pytest

from support.brokers.nodes import Standalone
from support.clients.logins import add_user, connect

PAGE = Path(__file__).resolve().parents[2] / "docs/admin-access.md"
WARNING = "there are roles, but no [[permission]] rules"


def test_the_monitor_can_neither_send_nor_consume(tmp_path):
    example = re.search(r"```toml\n(.*?)```", PAGE.read_text(), re.DOTALL)[1].replace("/etc/replicamq", str(tmp_path))
    add_user(tmp_path / "users", "prometheus", "secret", "--groups", "monitoring")
    add_user(tmp_path / "users", "shop", "secret", "--groups", "applications")
    with Standalone(tmp_path, example) as node:
        assert node.get("/api/v1/queues", login=("prometheus", "secret")).status == 200
        with connect(node, "shop", "secret") as shop:
            shop.send("/queue/orders", "x")
        for attempt in (lambda it: it.send("/queue/orders", "x"), lambda it: it.subscribe("/queue/orders")):
            with (
                connect(node, "prometheus", "secret") as monitor,
                pytest.raises(AssertionError, match="not authorized"),
            ):
                attempt(monitor)
        assert WARNING not in node.log()
    checked = Standalone(tmp_path, example.partition("[[permission]]")[0]).command("serve", "--check-config")
    assert WARNING in checked.stdout + checked.stderr
