"""The manual's recipe for Keycloak, with a client and a browser."""

import json
import os
import subprocess

import pytest

import requests
from cluster_handle import free_ports
from support.brokers.nodes import WAIT_SECONDS, Standalone, until
from support.clients import chromium
from support.clients.logins import is_member, log_in, rules
from support.java import maven
from support.services.issuers import issuer_table
from test_tokens import COMMON, INVALID

ARCHIVE = "org.keycloak:keycloak-quarkus-dist:26.7.3:tar.gz"
pytestmark = [pytest.mark.long, pytest.mark.timeout(900)]


def realm(console):
    audience = {"included.custom.audience": "replicamq", "access.token.claim": "true"}
    mapper = {"name": "mq", "protocol": "openid-connect", "protocolMapper": "oidc-audience-mapper", "config": audience}
    service = {"secret": "secret", "serviceAccountsEnabled": True}
    ann = dict.fromkeys(("username", "firstName", "lastName"), "ann") | {"email": "ann@example.com"}
    return {
        "realm": "main",
        "enabled": True,
        "roles": {"realm": [{"name": "admins"}, {"name": "orders"}]},
        "clients": [
            {"clientId": "shop", "protocolMappers": [mapper], **service},
            {"clientId": "other", **service},
            {"clientId": "console", "publicClient": True, "redirectUris": [f"{console}/admin/sso/corp/callback"]},
        ],
        "users": [
            {
                "enabled": True,
                "realmRoles": ["admins"],
                "credentials": [{"type": "password", "value": "secret"}],
                **ann,
            },
            {"enabled": True, "realmRoles": ["orders"], "username": "robot", "serviceAccountClientId": "shop"},
        ],
    }


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    folder, (port,) = tmp_path_factory.mktemp("keycloak"), free_ports(1)
    claims = {"group_claims": "/realm_access/roles", "user_claim": "preferred_username"}
    url = f"http://localhost:{port}/realms/main"
    table = issuer_table(name="corp", url=url, audience="replicamq", client_id="console", **claims)
    node = Standalone(folder / "broker", COMMON + rules("orders") + table)
    maven.fetch(folder, ARCHIVE, "unpack")
    [home] = folder.glob("keycloak-*")
    (home / "data/import").mkdir(parents=True)
    (home / "data/import/main-realm.json").write_text(json.dumps(realm(node.url)))
    command = [home / "bin/kc.sh", "start-dev", "--import-realm", "--http-host=127.0.0.1", f"--http-port={port}"]
    variables = os.environ | {"JAVA_OPTS_APPEND": "-XX:TieredStopAtLevel=1"}
    with subprocess.Popen(command, env=variables, stdout=subprocess.PIPE, text=True) as keycloak:
        try:
            assert any("Listening on" in line for line in keycloak.stdout)
            until("the realm is ready", lambda: requests.get(f"{url}/.well-known/openid-configuration", timeout=60).ok)
            with node:
                yield node
        finally:
            keycloak.terminate()


def token(node, client):
    url = node.key("issuer")[0]["url"] + "/protocol/openid-connect/token"
    response = requests.post(url, {"grant_type": "client_credentials"}, auth=(client, "secret"), timeout=WAIT_SECONDS)
    return response.json()["access_token"]


def test_only_a_client_with_the_audience_logs_in(node):
    assert log_in(node, None, token(node, "shop")) == "corp:robot"
    assert is_member(node, "orders", None, token(node, "shop"))
    assert INVALID in log_in(node, None, token(node, "other"))


def test_a_realm_role_opens_the_console(browser, node):
    console = chromium.Console(browser, node)
    console.open("topics")
    console.page.get_by_role("link", name="Log in with corp").click()
    console.page.fill("#username", "ann")
    console.page.fill("#password", "secret")
    console.page.click("#kc-login")
    console.page.wait_for_url(f"{node.url}/admin/topics")
    assert "corp:ann" in console.page.content()
