"""The manual's settings for hosted identity providers, with tokens in their shapes."""

import re
from pathlib import Path

import pytest

from support.brokers.nodes import until
from support.clients.logins import is_member, log_in, rules
from support.services.issuers import Issuer, new_key
from test_tokens import COMMON, INVALID

MANUAL = Path(__file__).parents[2] / "docs/single-sign-on.md"
ROBOT = "shop@PROJECT.iam.gserviceaccount.com"


@pytest.mark.parametrize(
    ("provider", "claims", "user", "refused"),
    [
        ("Entra", {"preferred_username": "ann", "azp": "app", "roles": ["orders"]}, "ann", {"aud": "other"}),
        ("Entra", {"azp": "app", "roles": ["orders"]}, "app", {"azp": None}),
        ("Cognito", {"aud": None, "client_id": "mq", "cognito:groups": ["orders"]}, "ann", {"client_id": "other"}),
        ("Okta", {"scp": ["openid", "orders"]}, "ann", {"aud": "api://default"}),
        ("Google", {"email": ROBOT}, ROBOT, {"email": ROBOT.replace("@", "@OTHER-")}),
        ("Google", {"email": ROBOT, "email_verified": True}, ROBOT, {"email_verified": False}),
    ],
)
def test_a_providers_token_logs_in(start_broker, provider, claims, user, refused):
    [row] = re.findall(rf"(?m)^\|[ \w]*{provider}.*", MANUAL.read_text())
    with Issuer() as issuer:
        node = start_broker(COMMON + rules("orders") + issuer.table() + "\n".join(re.findall("`(.*?)`", row)))
        assert log_in(node, None, issuer.token(**claims)) == f"corp:{user}"
        assert is_member(node, "orders", None, issuer.token(**claims)) == (provider != "Google")
        assert INVALID in log_in(node, None, issuer.token(**claims | refused))


def test_a_reload_drops_a_withdrawn_key(start_broker):
    with Issuer() as issuer:
        node, token = start_broker(COMMON + issuer.table()), issuer.token()
        assert log_in(node, None, token) == "corp:ann"
        issuer.keys = [new_key()]
        node.reload()
        until("the token is refused", lambda: INVALID in log_in(node, None, token))
