//! Console login at an identity provider: the authorization code flow with PKCE.
//!
//! A login in progress is a signed cookie, so it takes no memory and any node can complete it. Each issuer has its own
//! redirect URI, so that a code is never sent to another provider than the one that issued it.

use axum::extract::{Path, State};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, StatusCode, Uri, header};
use axum::response::{AppendHeaders, IntoResponse, Redirect, Response};
use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use cookie::{Cookie, SameSite};
use hmac::{Hmac, Mac};
use replicamq::host::{AuthorizationCode, Host};
use replicamq_config::{ConsoleClient, Issuer};
use replicamq_transport::clock::unix_ms;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::link::Link;
use super::login;
use crate::App;
use crate::error::HttpError;
use crate::guard::{Visit, cookie_mac, cookie_value, header_value};

const COOKIE: &str = "replicamq-sso";

/// The time that a user has at the provider.
const LIFETIME_MS: u64 = 600_000;

/// A longer return address would not fit into the cookie.
const NEXT_BYTES_MAX: usize = 2_000;

/// A login in progress.
#[derive(Serialize, Deserialize)]
struct Attempt {
    state: String,
    nonce: String,
    verifier: String,
    redirect_uri: String,
    next: String,
    expires_ms: u64,
}

impl Attempt {
    fn mac(app: &App, issuer: &str, payload: &str) -> Hmac<Sha256> {
        cookie_mac(&app.system).chain_update(format!("sso\0{issuer}\0{payload}"))
    }

    fn sign(&self, app: &App, issuer: &str) -> String {
        let payload = BASE64.encode(serde_json::to_vec(self).expect("the fields are plain values"));
        let signature = Self::mac(app, issuer, &payload).finalize().into_bytes();
        format!("{payload}.{}", BASE64.encode(signature))
    }

    fn read(app: &App, issuer: &str, headers: &HeaderMap) -> Option<Self> {
        let value = cookie_value(headers, COOKIE)?;
        let (payload, signature) = value.split_once('.')?;
        Self::mac(app, issuer, payload)
            .verify_slice(&BASE64.decode(signature).ok()?)
            .ok()?;
        let attempt: Self = serde_json::from_slice(&BASE64.decode(payload).ok()?).ok()?;
        (attempt.expires_ms > unix_ms()).then_some(attempt)
    }

    fn url(&self, endpoint: &str, client: &ConsoleClient) -> String {
        let query = form_urlencoded::Serializer::new(String::new())
            .append_pair("response_type", "code")
            .append_pair("client_id", &client.id)
            .append_pair("scope", &client.scope)
            .append_pair("redirect_uri", &self.redirect_uri)
            .append_pair("state", &self.state)
            .append_pair("nonce", &self.nonce)
            .append_pair(
                "code_challenge",
                &BASE64.encode(Sha256::digest(&self.verifier)),
            )
            .append_pair("code_challenge_method", "S256")
            .finish();
        let separator = if endpoint.contains('?') { '&' } else { '?' };
        format!("{endpoint}{separator}{query}")
    }
}

/// A button on the login page.
pub(super) struct Provider {
    pub(super) name: String,
    pub(super) url: String,
}

/// A login begins at the origin at which it will end, because its cookie is valid only there.
pub(super) fn providers(app: &App, next: &str) -> Vec<Provider> {
    let provider = |issuer: &Issuer| {
        let origin = issuer
            .console
            .as_ref()?
            .origin
            .as_deref()
            .unwrap_or_default();
        let link = Link::to(&format!("sso/{}", issuer.name)).with("next", Link::local(next));
        Some(Provider {
            name: issuer.name.clone(),
            url: format!("{origin}{link}"),
        })
    };
    let config = app.system.current_config();
    config
        .authentication
        .issuers
        .iter()
        .filter_map(provider)
        .collect()
}

fn registration(app: &App, name: &str) -> Result<(Issuer, ConsoleClient), HttpError> {
    let config = app.system.current_config();
    let issuer = config
        .authentication
        .issuers
        .iter()
        .find(|it| it.name == name);
    let found = issuer.and_then(|it| Some((it.clone(), it.console.clone()?)));
    found.ok_or_else(|| HttpError::not_found("no issuer with this name has a client_id"))
}

fn cookie(value: String, visit: &Visit) -> Cookie<'static> {
    Cookie::build((COOKIE, value))
        .path("/admin/sso/")
        .http_only(true)
        .same_site(SameSite::Lax)
        .secure(visit.is_secure)
        .build()
}

/// Sends the browser to the provider.
pub(super) async fn begin(
    State(app): State<App>,
    Path(name): Path<String>,
    visit: Visit,
    request: Parts,
) -> Response {
    let next = Link::local(Link::of(&request.uri).get("next")).to_string();
    let next = if next.len() > NEXT_BYTES_MAX {
        ""
    } else {
        &next
    };
    let redirect = async {
        let (issuer, client) = registration(&app, &name)?;
        let scheme = if visit.is_secure { "https" } else { "http" };
        let prefix = super::prefix::of(&request.headers);
        let requested = Host::of(&request).map(|host| format!("{scheme}://{}{prefix}", host.0));
        let origin = client.origin.clone().or(requested);
        let origin =
            origin.ok_or_else(|| HttpError::bad_request("the request has no Host header"))?;
        let endpoint = app
            .system
            .authorization_endpoint(&issuer, visit.source)
            .await?;
        let random = || BASE64.encode(rand::random::<[u8; 32]>());
        let attempt = Attempt {
            state: random(),
            nonce: random(),
            verifier: random(),
            redirect_uri: format!("{origin}/admin/sso/{name}/callback"),
            next: next.to_owned(),
            expires_ms: unix_ms() + LIFETIME_MS,
        };
        let mut url = attempt.url(&endpoint, &client);
        if Link::of(&request.uri).get("prompt") == "login" {
            url.push_str("&prompt=login");
        }
        let cookie = header_value(&cookie(attempt.sign(&app, &name), &visit));
        Ok(([(header::SET_COOKIE, cookie)], Redirect::to(&url)).into_response())
    };
    redirect
        .await
        .unwrap_or_else(|error: HttpError| login::render(&app, next, "", Some(&error)))
}

/// Handles the browser's return from the provider.
pub(super) async fn callback(
    State(app): State<App>,
    Path(name): Path<String>,
    visit: Visit,
    uri: Uri,
    headers: HeaderMap,
) -> Response {
    let here = Link::of(&uri);
    let Some(attempt) =
        Attempt::read(&app, &name, &headers).filter(|it| it.state == here.get("state"))
    else {
        let error = HttpError::bad_request(
            "this login has expired, or began in another tab or browser: try again",
        );
        return login::render(&app, "", "", Some(&error));
    };
    let next = attempt.next.clone();
    let response = match Box::pin(open_session(&app, &name, &visit, attempt, &here)).await {
        Ok(session) => (
            [(header::SET_COOKIE, session)],
            Link::local(&next).redirect(),
        )
            .into_response(),
        Err(error) => login::render(&app, &next, "", Some(&error)),
    };
    let mut removal = cookie(String::new(), &visit);
    removal.make_removal();
    (
        AppendHeaders([(header::SET_COOKIE, header_value(&removal))]),
        response,
    )
        .into_response()
}

async fn open_session(
    app: &App,
    name: &str,
    visit: &Visit,
    attempt: Attempt,
    here: &Link,
) -> Result<HeaderValue, HttpError> {
    let (issuer, client) = registration(app, name)?;
    if here.get("code").is_empty() {
        let message = format!(
            "the identity provider refused the login: {:.64} {:.200}",
            here.get("error"),
            here.get("error_description")
        );
        return Err(HttpError::new(StatusCode::UNAUTHORIZED, message.trim_end()));
    }
    let code = AuthorizationCode {
        code: here.get("code").to_owned(),
        redirect_uri: attempt.redirect_uri,
        verifier: attempt.verifier,
        nonce: attempt.nonce,
    };
    let login = app
        .system
        .log_in_with_code(&issuer, code, visit.source)
        .await;
    let denial =
        "the identity provider's token is not valid: the broker's audit log has the reason";
    let login = login.map_err(|error| HttpError::of_login(error, Some(denial)))?;
    let expires_max = client
        .session
        .map_or(u64::MAX, |_| login.expires_ms / 1_000);
    app.sessions
        .login_with_token(visit, login, expires_max)
        .await
}
