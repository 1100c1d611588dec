"""The manual's settings for hosted identity providers, with tokens in their shapes."""

import base64
import json
import re
import time
import uuid
from pathlib import Path

import pytest

from support.brokers.nodes import until
from support.clients.defining import define
from support.clients.logins import is_member, java_logins, log_in, rules
from support.services.issuers import Issuer, bearer, new_key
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


@pytest.mark.long
def test_a_token_with_200_groups_fits(start_broker):
    with Issuer() as issuer:
        node = start_broker(COMMON + issuer.table())
        token = issuer.token(groups=["admins", *(str(uuid.uuid4()) for _ in range(200))], padding="x" * 4000)
        assert len(token) > 15_000 and log_in(node, None, token) == "corp:ann"
        assert java_logins(node, f"x:{token}") == ["ok"]
        assert node.get("/api/v1/queues", **bearer(token)).status == 200
        log_in(node, None, issuer.token(_claim_names={"groups": "src1"}))
        assert "omitted the token's groups" in node.log()


def test_the_audit_log_explains_a_refusal(start_broker):
    with Issuer() as issuer:
        node = start_broker(COMMON + issuer.table(token_type="at+jwt"))
        typed = {"header": {"typ": "at+jwt"}}
        assert log_in(node, None, issuer.token(**typed)) == "corp:ann"
        es512 = base64.b64encode(b'{"alg":"ES512"}').decode() + ".e30.AAAA"
        for token, text in {
            issuer.token(): "token_type",
            issuer.token(aud="payroll", **typed): "payroll",
            es512: "ES512",
        }.items():
            assert INVALID in log_in(node, None, token) and text in node.log()


def test_a_padded_modulus_with_a_sign_byte_is_usable(start_broker, tmp_path):
    key = new_key("RS256")
    public = key.as_dict(private=False)
    public["n"] = base64.urlsafe_b64encode(b"\0" + base64.urlsafe_b64decode(public["n"] + "==")).decode()
    (tmp_path / "keys").write_text(json.dumps({"keys": [public]}))
    with Issuer() as issuer:
        node = start_broker(COMMON + issuer.table(keys_file=tmp_path / "keys"))
        assert log_in(node, None, issuer.token(key)) == "corp:ann"


@pytest.mark.long
def test_a_stale_client_does_not_lock_out_a_new_key(start_broker):
    with Issuer() as issuer:
        node = start_broker(COMMON + issuer.table())
        assert log_in(node, None, issuer.token()) == "corp:ann"
        assert INVALID in log_in(node, None, issuer.token(new_key()))
        issuer.keys = [new_key()]
        assert log_in(node, None, issuer.token(iat=int(time.time()))) == "corp:ann"


def test_explain_knows_the_stored_groups_of_a_token(start_broker):
    with Issuer() as issuer:
        node = start_broker('security_token = "a-token-for-this-test"' + issuer.table())
        define(node, 'identity_sources = ["token"]\n[[user]]\nname = "corp:ann"\ngroups = ["stored"]')
        for user, *flags in (["corp:ann", "--group", "shop"], [issuer.token(groups="shop")]):
            assert node.command_json("explain", user, "write", "/queue/q", *flags)["groups"] == ["shop", "stored"]


def test_tables_with_one_url_keep_their_own_keys_and_groups(start_broker):
    with Issuer("east") as east, Issuer("west") as west:
        west_table = west.table(url=east.url, keys_url=f"{west.url}/keys")
        tables = east.table(groups="orders") + west_table + east.table(name="robots", audience="batch")
        node = start_broker(COMMON + rules("orders") + tables)
        assert log_in(node, None, east.token(aud="batch")) == "robots:ann"
        west.keys = [new_key()]
        for name, token in {"east": east.token(), "west": west.token(iss=east.url, iat=int(time.time()))}.items():
            assert log_in(node, None, token) == f"{name}:ann"
            assert is_member(node, "orders", None, token) == (name == "east")
        for token in (east.token(new_key()), west.token(iss=east.url, aud="batch")):
            assert INVALID in log_in(node, None, token)
