//! Logins with a JSON Web Token from a configured issuer.
//!
//! The login limit does not apply: a signature cannot be guessed, and after a failover many clients at one address
//! repeat tokens that have expired. No error or log line quotes a token.

mod code_flow;
#[cfg(any(test, fuzzing))]
mod fuzz;
mod jwt;
mod keys;
mod provider;

use std::collections::BTreeSet;
use std::future::pending;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::future::join_all;
use replicamq_config::Issuer;
use replicamq_core::Principal;
use replicamq_panics::{Scope, contain};
use replicamq_transport::clock::unix_ms;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

pub use self::code_flow::AuthorizationCode;
pub(super) use self::code_flow::CodeFlow;
#[cfg(fuzzing)]
pub use self::fuzz::fuzz_tokens;
pub(super) use self::jwt::is_jwt;
use self::jwt::{Audience, Claims, Rejection, Unverified};
pub(super) use self::keys::KeyCache;
pub(super) use self::provider::check;
use super::{Authenticator, Credentials, Evidence, Grant, LoginError, Operator, Sources};

/// The wall clock may be set while a connection waits for its token's expiry.
const EXPIRY_CHECK_MS: u64 = 60_000;

/// The claims of a verified token. They contain no secret. The serialized form is stored in cookies and records.
#[doc(hidden)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct TokenLogin {
    /// The issuer's id, which is usually its URL.
    pub issuer: String,
    /// The user name, without the issuer's prefix.
    pub subject: String,
    /// Without the issuer's prefix.
    pub groups: Vec<String>,
    /// Since the Unix epoch.
    pub expires_ms: u64,
    /// The name that the provider shows for a console user. It identifies nobody.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub display_name: Option<String>,
}

/// How well an issuer's table fits a token, from best to worst.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Fit {
    Accepted,
    OtherClaims,
    NoKeys,
    OtherKey,
}

impl Sources {
    fn issuer(&self, id: &str) -> Option<&Issuer> {
        self.config.issuers.iter().find(|issuer| issuer.has_id(id))
    }

    fn configured_issuers(&self) -> &[Issuer] {
        if self.disabled_issuers.is_empty() {
            &self.config.issuers
        } else {
            &self.disabled_issuers
        }
    }

    pub(super) fn is_access_token(&self, password: &str) -> bool {
        !self.configured_issuers().is_empty() && is_jwt(password)
    }

    /// The user and groups under the present configuration, or the reason why the login has ended.
    pub(super) async fn token_holder(&self, login: &TokenLogin) -> Result<Principal, &'static str> {
        let issuer = self
            .issuer(&login.issuer)
            .ok_or("the token's issuer was removed or disabled")?;
        if issuer.close_at_expiry && login.expires_ms <= unix_ms() {
            return Err(jwt::EXPIRED);
        }
        let (name, files) = (
            jwt::user_name(issuer, &login.subject),
            self.files.get().await,
        );
        self.admit(&name, &[])?;
        if issuer.user_prefix.is_none() && files.account(&name).is_some() {
            return Err("a local user has the name of the token's user");
        }
        let mut principal = files.principal(&name);
        let claimed = login
            .groups
            .iter()
            .map(|group| format!("{}{group}", issuer.group_prefix));
        principal
            .groups
            .extend(claimed.chain(issuer.groups.iter().cloned()));
        Ok(principal)
    }

    /// Like [`Self::token_holder`], for a login that already has a user name.
    pub(super) async fn same_token_holder(
        &self,
        login: &TokenLogin,
        user: &str,
    ) -> Result<Principal, &'static str> {
        let holder = Some(self.token_holder(login).await?).filter(|it| it.name == user);
        holder.ok_or("the user_prefix of the token's issuer was changed")
    }
}

impl Authenticator {
    pub(crate) fn has_issuers(&self) -> bool {
        !self.sources().0.config.issuers.is_empty()
    }

    /// Whether a password is verified as a token, and by no other source.
    pub(crate) fn is_access_token(&self, password: &str) -> bool {
        self.sources().0.is_access_token(password)
    }

    /// The message for a client whose password was denied, if it is a token. It reveals nothing about the configuration.
    pub(crate) fn token_denial(&self, password: &str) -> Option<&'static str> {
        self.is_access_token(password)
            .then(|| match Unverified::parse(password) {
                Ok(token) if token.has_expired(unix_ms()) => {
                    "the token has expired: log in with a new one"
                }
                _ => "the token is not valid: the broker's audit log has the reason",
            })
    }

    /// Keeps the keys of all issuers current, so that a replica has them when it becomes master. Never returns.
    pub(crate) async fn refresh_keys(self: Arc<Self>) {
        loop {
            let (sources, generation) = self.sources();
            let issuers = sources.configured_issuers();
            tokio::select! {
                _ = join_all(issuers.iter().map(|it| self.keys.keep_current(it))), if !issuers.is_empty() => {}
                () = self.reloaded_since(generation) => {}
            }
        }
    }

    /// The URLs of the issuers of which this node has no usable key.
    pub(crate) fn issuers_without_keys(&self) -> Vec<String> {
        let (sources, _) = self.sources();
        let missing = sources
            .config
            .issuers
            .iter()
            .filter(|it| self.keys.is_missing(it));
        missing.map(Issuer::id).collect()
    }

    /// Returns when a grant needs [`Self::recheck`]: after a reload, or when its token ends it.
    pub(crate) async fn outdated(&self, grant: &Grant) {
        let token = match &grant.evidence {
            Evidence::Token(login) => Some(&**login),
            _ => None,
        };
        self.reloaded_or_expired(grant.generation, token).await;
    }

    /// Like [`Self::reloaded_since`], but also returns when `close_at_expiry` ends the login with `token`.
    pub(crate) async fn reloaded_or_expired(&self, generation: u64, token: Option<&TokenLogin>) {
        let closes = |id| {
            self.sources()
                .0
                .issuer(id)
                .is_some_and(|it| it.close_at_expiry)
        };
        let expiry = async {
            match token {
                Some(login) if closes(&login.issuer) => {
                    Box::pin(wait_until(login.expires_ms)).await;
                }
                _ => pending().await,
            }
        };
        tokio::select! {
            () = self.reloaded_since(generation) => {}
            () = expiry => {}
        }
    }

    /// Whether a client certificate settles a login, whatever the password.
    pub(super) async fn decides_alone(&self, certificate: Option<&[u8]>) -> bool {
        let Some(certificate) = certificate else {
            return false;
        };
        self.knows(certificate).await || !self.sources().0.config.certificate_fallback
    }

    /// The user name is ignored, and a refused token never falls back to anonymous access.
    pub(super) async fn grant_token(
        &self,
        credentials: &Credentials,
        generation: u64,
    ) -> Result<Grant, LoginError> {
        let verified = contain(
            Scope::Login,
            self.log_in_with_token(&credentials.password, credentials.from),
        )
        .await;
        let (principal, login) =
            verified.map_err(|panicked| LoginError::Unavailable(panicked.to_string()))??;
        Ok(Grant {
            principal: Arc::new(principal),
            generation,
            evidence: Evidence::Token(Arc::new(login)),
        })
    }

    /// Verifies an access token. A failure is counted, and written to the audit log.
    pub(crate) fn log_in_with_token<'a>(
        &'a self,
        token: &'a str,
        from: Option<IpAddr>,
    ) -> BoxFuture<'a, Result<(Principal, TokenLogin), LoginError>> {
        Box::pin(async move {
            let (sources, _) = self.sources();
            let token = Unverified::parse(token).map_err(|it| self.reject(&it, None, from))?;
            let Some(issuer) = self.issuer_of(&token, &sources.config.issuers).await else {
                let reason = if sources.disabled_issuers.is_empty() {
                    "the token's iss claim is not the url of an [[issuer]]"
                } else {
                    "this node has no definitions with \"token\" in identity_sources"
                };
                return Err(self.reject_token(&reason.into(), None, from, Some(&token)));
            };
            let verify = async {
                let claims = self.verify_token(&token, issuer, Audience::Broker).await?;
                let login = claims.login(issuer)?;
                Ok((sources.token_holder(&login).await?, login))
            };
            verify
                .await
                .map_err(|it| self.reject_token(&it, Some(issuer), from, Some(&token)))
        })
    }

    /// The first table with the token's URL that accepts it, or else the one that best explains the refusal.
    async fn issuer_of<'a>(
        &self,
        token: &Unverified<'_>,
        issuers: &'a [Issuer],
    ) -> Option<&'a Issuer> {
        let candidates: Vec<&Issuer> = issuers
            .iter()
            .filter(|it| it.url == token.issuer())
            .collect();
        if candidates.len() < 2 {
            return candidates.first().copied();
        }
        let rank = |issuer: &&Issuer| match token.verify(
            issuer,
            Audience::Broker,
            &self.keys.cached(issuer),
            unix_ms(),
        ) {
            Ok(claims) if claims.login(issuer).is_ok() => Fit::Accepted,
            Err(Rejection::NoKeys) => Fit::NoKeys,
            Err(Rejection::Signature) => Fit::OtherKey,
            Ok(_) | Err(_) => Fit::OtherClaims,
        };
        if let Some(issuer) = candidates.iter().find(|it| rank(it) == Fit::Accepted) {
            return Some(issuer);
        }
        // Any of them may have a new key.
        for issuer in &candidates {
            drop(self.verify_token(token, issuer, Audience::Broker).await);
            if rank(issuer) == Fit::Accepted {
                return Some(issuer);
            }
        }
        candidates.into_iter().min_by_key(rank)
    }

    async fn verify_token(
        &self,
        token: &Unverified<'_>,
        issuer: &Issuer,
        audience: Audience<'_>,
    ) -> Result<Claims, Rejection> {
        let cached = self.keys.cached(issuer);
        match token.verify(issuer, audience, &cached, unix_ms()) {
            Err(Rejection::Signature | Rejection::NoKeys) => {
                let age = Duration::from_millis(unix_ms().saturating_sub(token.issued_ms()));
                let fetched = self.keys.after_miss(issuer, age).await;
                token.verify(issuer, audience, &fetched, unix_ms())
            }
            verified => verified,
        }
    }

    fn reject(
        &self,
        rejection: &Rejection,
        issuer: Option<&Issuer>,
        from: Option<IpAddr>,
    ) -> LoginError {
        self.reject_token(rejection, issuer, from, None)
    }

    fn reject_token(
        &self,
        rejection: &Rejection,
        issuer: Option<&Issuer>,
        from: Option<IpAddr>,
        token: Option<&Unverified<'_>>,
    ) -> LoginError {
        let error = match rejection {
            Rejection::NoKeys | Rejection::Provider(_) => LoginError::Unavailable(
                "the broker cannot use the identity provider: try again later, or see the broker's log".to_owned(),
            ),
            Rejection::Signature | Rejection::Invalid(_) | Rejection::Algorithm(_) => LoginError::Denied,
        };
        self.throttle.count(&error);
        tracing::warn!(
            target: "audit",
            issuer = issuer.map(|it| it.name.as_str()),
            from = from.map(tracing::field::display),
            action = "login",
            claims = token.map(Unverified::summary),
            "denied a login: {rejection}"
        );
        error
    }

    /// Where the console has its own users, only an issuer that is registered for the console confers roles.
    pub(crate) async fn token_operator(&self, login: &TokenLogin) -> Option<Operator> {
        let (sources, _) = self.sources();
        let principal = Arc::new(sources.token_holder(login).await.ok()?);
        Some(match sources.issuer(&login.issuer)?.console {
            Some(_) => Operator::Shared(principal),
            None => Operator::messaging(principal, &*sources.files.get().await),
        })
    }
}

async fn wait_until(time_ms: u64) {
    while let left_ms @ 1.. = time_ms.saturating_sub(unix_ms()) {
        sleep(Duration::from_millis(left_ms.min(EXPIRY_CHECK_MS))).await;
    }
}

/// Hides a token that a client has sent in place of its user name.
pub(crate) fn without_token(user: &str) -> &str {
    if is_jwt(user) { "(a token)" } else { user }
}

/// The settings that decide whose tokens are accepted, for comparing nodes. Empty without issuers.
pub(crate) fn issuer_summary(issuers: &[Issuer]) -> Vec<u8> {
    let summaries = issuers.iter().map(|it| {
        let user = (&it.user_claim, jwt::user_name(it, ""));
        let groups = (&it.group_claims, &it.group_prefix, &it.groups);
        // Without these settings, the summary equals that of earlier releases.
        let is_plain = it.audience_claim.is_none()
            && it.required_claims.is_empty()
            && it.fallback_user_claim.is_none()
            && it.token_type.is_none();
        let newer = if is_plain {
            String::new()
        } else {
            serde_json::json!([
                it.audience_claim,
                it.required_claims,
                it.fallback_user_claim,
                it.token_type
            ])
            .to_string()
        };
        serde_json::json!([
            it.url,
            it.audience,
            it.algorithms,
            it.close_at_expiry,
            user,
            groups
        ])
        .to_string()
            + &newer
    });
    summaries
        .collect::<BTreeSet<_>>()
        .into_iter()
        .flat_map(String::into_bytes)
        .collect()
}
