"""The console's single sign-on in Chromium, against oidc-provider-mock."""

import re
import threading
from types import SimpleNamespace
from urllib.parse import urlencode

import pytest
from playwright.sync_api import expect

import flask
import oidc_provider_mock
from authlib.oauth2.rfc7636 import create_s256_code_challenge
from cluster_handle import free_ports
from support import ROOT
from support.brokers.nodes import Standalone, until
from support.clients import chromium
from support.services.issuers import Issuer, issuer_table
from support.services.nginx import run_nginx
from werkzeug.serving import make_server

MANY_GROUPS = [f"department-{number}" for number in range(300)]
# Only UserInfo gives these users a group. It answers for the wrong one in the second case.
USER_INFO_SUBJECTS = {"cy": "cy", "dee": "cy"}


@pytest.fixture(scope="module")
def provider():
    """The provider ignores PKCE, so `requests` has the last parameters for each path."""
    users = [oidc_provider_mock.User(sub="ann", claims={"name": "<Ann>", "groups": [*MANY_GROUPS, "operators"]})]
    app = oidc_provider_mock.app(require_client_registration=True, require_nonce=True, user_claims=users)
    requests = {}

    @app.after_request
    def record(response):
        requests[flask.request.path] = flask.request.values.to_dict()
        if flask.request.path == "/userinfo" and (subject := USER_INFO_SUBJECTS.get(response.json["sub"])):
            response = flask.jsonify(sub=subject, groups=["operators"])
        # Its pages would load a style sheet from the internet.
        response.headers["Content-Security-Policy"] = "default-src 'none'"
        return response

    server = make_server("127.0.0.1", free_ports(1)[0], app, threaded=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("AUTHLIB_INSECURE_TRANSPORT", "1")
        # For the browser, localhost is another site than the console's 127.0.0.1.
        yield SimpleNamespace(url=f"http://localhost:{server.server_port}", api=app.test_client(), requests=requests)
    server.shutdown()


@pytest.fixture(scope="module")
def node(tmp_path_factory, provider):
    node = Standalone(tmp_path_factory.mktemp("sso"), 'operator_groups = "operators"\nlog = "trace"')
    client = provider.api.post("/oauth2/clients", json={"redirect_uris": [f"{node.url}/admin/sso/corp/callback"]}).json
    secret = node.folder / "secret"
    secret.write_text(client["client_secret"])
    table = issuer_table(name="corp", url=provider.url, client_id=client["client_id"], client_secret_file=secret)
    node.configuration.write_text(node.configuration.read_text() + table)
    with node:
        yield node
    assert "eyJ" not in node.log()


@pytest.fixture
def page(browser, node, provider):
    """A tab that asked for the list of topics, and is at the provider's login page."""
    console = chromium.Console(browser, node)
    console.open("topics")
    console.page.get_by_role("link", name="Log in with corp").click()
    console.page.wait_for_url(f"{provider.url}/**")
    yield console.page
    console.context.close()


def authorize(page, user):
    page.get_by_placeholder("sub").fill(user)
    page.get_by_role("button", name="Authorize").click()


def test_a_user_logs_in_and_out(page, node, provider):
    authorize(page, "ann")
    expect(page).to_have_url(f"{node.url}/admin/topics")
    expect(page.locator("body")).to_contain_text("corp:ann (<Ann>)")
    asked, redeemed = provider.requests["/oauth2/authorize"], provider.requests["/oauth2/token"]
    assert asked["code_challenge_method"] == "S256"
    assert asked["code_challenge"] == create_s256_code_challenge(redeemed["code_verifier"])
    page.get_by_role("button", name="Log out").click()
    page.wait_for_url("**/admin/login")
    page.goto(f"{asked['redirect_uri']}?{urlencode({'code': redeemed['code'], 'state': asked['state']})}")
    expect(page.get_by_role("alert")).to_contain_text("has expired")


def test_a_form_outlives_its_login_and_is_sent_after_another_in_a_new_tab(page, node):
    authorize(page, "ann")
    page.wait_for_url(f"{node.url}/admin/topics")
    page.goto(f"{node.url}/admin/send?name=sso")
    page.locator("textarea[name=text]").fill("typed")
    page.context.clear_cookies()
    page.get_by_role("button", name="Send").click()
    with page.expect_popup() as opened:
        page.get_by_role("link", name="Log in again in a new tab").click()
    opened.value.get_by_role("link", name="Log in with corp").click()
    authorize(opened.value, "ann")
    opened.value.wait_for_url(f"{node.url}/admin/")
    page.get_by_role("button", name="Send").click()
    expect(page.locator("#outcome")).to_contain_text("Sent 1 message to sso")
    expect(page.locator("textarea[name=text]")).to_have_value("typed")


@pytest.mark.parametrize(
    ("changed", "user", "error"),
    [
        ("state", "ann", "another tab"),
        ("nonce", "ann", "not valid"),
        ("nothing", "bo", "role"),
        ("nothing", "dee", "role"),
    ],
)
def test_a_foreign_response_or_a_user_without_a_role_gets_no_session(page, node, changed, user, error):
    page.goto(page.url.replace(f"&{changed}=", f"&{changed}=x"))
    authorize(page, user)
    expect(page.get_by_role("alert")).to_contain_text(error)
    page.goto(f"{node.url}/admin/topics")
    assert "/admin/login" in page.url


def test_a_pasted_token_opens_a_session_that_ends_with_its_issuer(start_broker):
    with Issuer() as issuer:
        issuer.metadata["authorization_endpoint"] = "not a URL"
        node = start_broker('client_login = true\nmonitor_groups = "m"' + issuer.table(client_id="console"))
        assert node.get("/admin/sso/corp", login=False).status == 503
        assert node.get("/admin/sso/other", login=False).status == 404
        response = node.request("POST", "/admin/login", f"user=x&password={issuer.token(groups='m')}", login=False)
    session = {"login": False, "headers": {"Cookie": response.headers["Set-Cookie"].split(";")[0]}}
    assert "corp:ann" in node.get("/admin/queues", **session).text
    node.configuration.write_text(node.configuration.read_text().split("[[issuer]]")[0])
    node.reload()
    assert node.get("/admin/queues", **session).status == 401


@pytest.mark.long
def test_a_short_session_ends_and_another_account_can_be_chosen(page, node, provider):
    usual = node.configuration.read_text()
    callback = f"{node.url}/admin/sso/corp/callback"
    registration = {"redirect_uris": [callback], "token_endpoint_auth_method": "client_secret_post"}
    client, secret = provider.api.post("/oauth2/clients", json=registration).json, node.folder / "posted-secret"
    secret.write_text(client["client_secret"])
    table = issuer_table(name="corp", url=provider.url, client_id=client["client_id"], client_secret_file=secret)
    settings = 'console_session = "2s"\nclient_secret_post = true'
    node.configuration.write_text(usual.split("[[issuer]]")[0] + table + settings)
    node.reload()
    try:
        sessions = node.log().count("opened a console session")
        page.goto(f"{node.url}/admin/sso/corp")
        authorize(page, "ann")
        until("the login is audited", lambda: node.log().count("opened a console session") > sessions)
        assert "client_secret" in provider.requests["/oauth2/token"]
        page.wait_for_url(f"{node.url}/admin/**")
        until("the session ends", lambda: page.request.get(f"{node.url}/api/v1/queues").status == 401)
        page.goto(f"{node.url}/admin/login")
        page.get_by_role("link", name="Use another corp account").click()
        page.wait_for_url(lambda url: url.startswith(provider.url) and url.endswith("&prompt=login"))
    finally:
        node.configuration.write_text(usual)
        node.reload()


@pytest.mark.long
def test_groups_may_come_from_user_info(page):
    authorize(page, "cy")
    expect(page.locator(".user")).to_have_text("corp:cy operator role")


@pytest.mark.long
@pytest.mark.parametrize("has_console_url", [False, pytest.param(True, marks=pytest.mark.long)])
def test_the_console_works_below_a_path_prefix(start_broker, browser, provider, tmp_path, has_console_url):
    (port,) = free_ports(1)
    base, secret = f"http://127.0.0.1:{port}/mq", tmp_path / "secret"
    client = provider.api.post("/oauth2/clients", json={"redirect_uris": [f"{base}/admin/sso/corp/callback"]}).json
    secret.write_text(client["client_secret"])
    table = issuer_table(name="corp", url=provider.url, client_id=client["client_id"], client_secret_file=secret)
    node = start_broker('admin_groups = "operators"' + table + f'console_url = "{base}/"' * has_console_url)
    location = re.search("(?s)```nginx(.*?)```", (ROOT / "docs/admin-access.md").read_text())[1]
    server = f"server {{ listen 127.0.0.1:{port}; {location.replace('http://127.0.0.1:8161', node.url)} }}"
    with run_nginx(tmp_path, port, server), browser.new_context() as context:
        page = context.new_page()
        page.goto(f"{base}/")
        page.get_by_role("link", name="Log in with corp").click()
        authorize(page, "ann")
        expect(page).to_have_url(f"{base}/admin/")
        for name in ("Queues", "Send", "Definitions", "Nodes"):
            with page.expect_navigation():
                page.get_by_role("link", name=name, exact=True).first.click()
            assert set(re.findall(r'(?:href|src|action)="/(\w*)', page.content())) == {"mq"}
        page.goto(f"{base}/admin/find?" + urlencode({"id": 'href="/x'}))
        expect(page.locator("main [name=id]")).to_have_value('href="/x')
        page.get_by_role("button", name="Log out").click()
        expect(page).to_have_url(f"{base}/admin/login")


@pytest.mark.parametrize("prefix", ["//elsewhere", '/"><b>', "mq", "/\\elsewhere"])
def test_an_invalid_prefix_is_ignored(node, prefix):
    assert 'action="/admin/login' in node.get("/admin/login", login=False, headers={"X-Forwarded-Prefix": prefix}).text
