//! The broker's requests in the console's authorization code flow, and the checks of the ID token.

use std::net::IpAddr;
use std::sync::Arc;

use anyhow::Context;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use futures::future::BoxFuture;
use replicamq_config::{ConsoleClient, Issuer};
use replicamq_panics::inherit;
use replicamq_transport::clock::{monotonic_ms, unix_ms};
use serde_json::Value;
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;

use super::TokenLogin;
use super::jwt::{Audience, Claims, Rejection, Unverified};
use super::provider::{self, Metadata};
use crate::auth::expiring::Expiring;
use crate::auth::{Authenticator, LoginError};

/// Anybody can start a login, and each request to a provider occupies a thread.
const REQUESTS_MAX: usize = 4;
const METADATA_KEPT_MS: u64 = 300_000;

/// A code from a provider, with the values of the request that it answers.
#[doc(hidden)]
#[expect(missing_debug_implementations, reason = "it holds secrets")]
pub struct AuthorizationCode {
    pub code: String,
    pub redirect_uri: String,
    /// The PKCE code verifier.
    pub verifier: String,
    pub nonce: String,
}

struct Tokens {
    id: String,
    access: String,
}

pub(in crate::auth) struct CodeFlow {
    /// By the issuer's URL.
    metadata: Expiring<String, Arc<Metadata>>,
    requests: Arc<Semaphore>,
}

impl CodeFlow {
    pub(in crate::auth) fn new() -> Self {
        Self {
            metadata: Expiring::new(Issuer::COUNT_MAX),
            requests: Arc::new(Semaphore::new(REQUESTS_MAX)),
        }
    }

    async fn request<T: Send + 'static>(
        &self,
        issuer: &Issuer,
        request: impl FnOnce(&Issuer) -> anyhow::Result<T> + Send + 'static,
    ) -> anyhow::Result<T> {
        let (permit, issuer) = (
            Arc::clone(&self.requests).acquire_owned().await?,
            issuer.clone(),
        );
        let request = move || {
            let _permit = permit;
            request(&issuer)
        };
        spawn_blocking(inherit(request)).await?
    }

    async fn metadata(&self, issuer: &Issuer) -> anyhow::Result<Arc<Metadata>> {
        if let Some(cached) = self.metadata.get(&issuer.url, monotonic_ms()) {
            return Ok(cached);
        }
        let fetched = Arc::new(self.request(issuer, Metadata::fetch).await?);
        self.metadata.insert(
            issuer.url.clone(),
            Arc::clone(&fetched),
            monotonic_ms() + METADATA_KEPT_MS,
        );
        Ok(fetched)
    }

    async fn tokens(
        &self,
        issuer: &Issuer,
        client: ConsoleClient,
        code: AuthorizationCode,
    ) -> anyhow::Result<Tokens> {
        let metadata = self.metadata(issuer).await?;
        self.request(issuer, move |issuer| {
            exchange(issuer, &client, &metadata, &code)
        })
        .await
    }

    /// `None` if the provider has no such endpoint, or fails. The user may have a role without it.
    async fn user_info(&self, issuer: &Issuer, access_token: String) -> Option<Claims> {
        let metadata = self.metadata(issuer).await.ok()?;
        let url = metadata
            .endpoint(issuer, "userinfo_endpoint")
            .ok()?
            .to_owned();
        let fetched = self
            .request(issuer, move |issuer| {
                provider::user_info(issuer, &url, &access_token)
            })
            .await;
        if let Err(error) = &fetched {
            tracing::warn!(issuer = issuer.name, "cannot read UserInfo: {error:#}");
        }
        fetched.ok().map(Claims)
    }
}

fn exchange(
    issuer: &Issuer,
    client: &ConsoleClient,
    metadata: &Metadata,
    code: &AuthorizationCode,
) -> anyhow::Result<Tokens> {
    let mut form: Vec<(&str, &str)> = vec![
        ("grant_type", "authorization_code"),
        ("code", &code.code),
        ("redirect_uri", &code.redirect_uri),
        ("code_verifier", &code.verifier),
    ];
    let mut authorization = None;
    match &client.secret {
        Some(secret) if !client.posts_secret && metadata.accepts_basic_authentication() => {
            // RFC 6749, section 2.3.1.
            let encode =
                |text: &str| form_urlencoded::byte_serialize(text.as_bytes()).collect::<String>();
            let pair = format!("{}:{}", encode(&client.id), encode(secret.reveal()));
            authorization = Some(format!("Basic {}", BASE64_STANDARD.encode(pair)));
        }
        secret => {
            form.push(("client_id", &client.id));
            form.extend(secret.as_ref().map(|it| ("client_secret", it.reveal())));
        }
    }
    let response = provider::post(
        issuer,
        metadata.endpoint(issuer, "token_endpoint")?,
        authorization,
        form,
    )?;
    let response: Value = serde_json::from_str(&response).unwrap_or_default();
    let token = response["id_token"].as_str().map(str::to_owned);
    Ok(Tokens {
        id: token.context("the provider's response has no ID token")?,
        access: response["access_token"]
            .as_str()
            .unwrap_or_default()
            .to_owned(),
    })
}

impl Authenticator {
    pub(crate) fn authorization_endpoint<'a>(
        &'a self,
        issuer: &'a Issuer,
        from: IpAddr,
    ) -> BoxFuture<'a, Result<String, LoginError>> {
        Box::pin(async move {
            let metadata = self.code_flow.metadata(issuer).await;
            let url = metadata.and_then(|it| {
                it.endpoint(issuer, "authorization_endpoint")
                    .map(str::to_owned)
            });
            url.map_err(|error| self.reject(&Rejection::Provider(error), Some(issuer), Some(from)))
        })
    }

    /// Exchanges a code for an ID token, and verifies it. A failure is counted, and written to the audit log.
    pub(crate) fn log_in_with_code<'a>(
        &'a self,
        issuer: &'a Issuer,
        code: AuthorizationCode,
        from: IpAddr,
    ) -> BoxFuture<'a, Result<TokenLogin, LoginError>> {
        Box::pin(async move {
            let verify = async {
                let client = issuer
                    .console
                    .as_ref()
                    .ok_or("the issuer has no client_id")?;
                let nonce = code.nonce.clone();
                let tokens = self.code_flow.tokens(issuer, client.clone(), code).await;
                let tokens = tokens.map_err(Rejection::Provider)?;
                let token = Unverified::parse(&tokens.id)?;
                let claims = self
                    .verify_token(&token, issuer, Audience::Client(&client.id))
                    .await?;
                if claims.text("nonce") != Some(&nonce)
                    || claims.text("azp").is_some_and(|it| it != client.id)
                {
                    return Err(Rejection::Invalid(
                        "the ID token belongs to another login or client",
                    ));
                }
                let mut login = claims.login(issuer)?;
                login.display_name = claims.display_name().filter(|it| *it != login.subject);
                if let Some(session) = client.session {
                    login.expires_ms = unix_ms() + session.as_secs() * 1_000;
                }
                // Keycloak puts roles only into the access token.
                let verify = |it: Unverified<'_>| {
                    it.verify(issuer, Audience::Any, &self.keys.cached(issuer), unix_ms())
                };
                if login.groups.is_empty()
                    && let Ok(access) = Unverified::parse(&tokens.access).and_then(verify)
                    && access.text("sub") == claims.text("sub")
                {
                    login.groups = access.groups(issuer);
                }
                if login.groups.is_empty()
                    && let Some(info) = self.code_flow.user_info(issuer, tokens.access).await
                    && info.text("sub") == claims.text("sub")
                {
                    login.groups = info.groups(issuer);
                }
                self.sources().0.token_holder(&login).await?;
                Ok(login)
            };
            verify
                .await
                .map_err(|it| self.reject(&it, Some(issuer), Some(from)))
        })
    }
}
