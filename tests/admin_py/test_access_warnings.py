"""Valid settings that probably do not mean what the operator wants."""

import pytest

from support.clients.defining import define, users
from support.clients.logins import rules
from support.services.issuers import Issuer

TOKEN = 'security_token = "a-token-for-this-test"\n'


@pytest.mark.parametrize("limit", ["", 'required_claims = "hd=example.com"', rules("orders")])
def test_an_issuer_needs_rules_or_required_claims(start_broker, limit):
    with Issuer() as issuer:
        assert ("every account of the issuer" in start_broker(issuer.table() + limit).log()) == (not limit)


@pytest.mark.parametrize(
    "table", ['[[quota]]\nconnections_max = 1\nuser = "{}"', '[[permission]]\nqueue = "q"\nread = "{}"']
)
def test_a_misspelled_name_is_reported_once(start_broker, table):
    node = start_broker(TOKEN)
    define(node, users("bob"))
    for name, is_reported in (("bob", False), ("bbo", True), ("bbo", False)):
        done = node.command("definitions", "apply", "-", stdin=table.format(name))
        assert (done.returncode, "no user or group" in done.stderr) == (0, is_reported), done.stderr
    assert "admin (built-in)" in node.command("definitions", "history").stdout
