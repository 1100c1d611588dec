//! Console sessions. A session is a signed cookie, so it is valid on every node that has the same token.

use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use axum::http::{HeaderMap, HeaderValue, header};
use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use cookie::{Cookie, SameSite};
use hmac::{Hmac, KeyInit, Mac};
use replicamq::host::{AdminHandle, Caller, LoginError, TokenLogin};
use replicamq_core::Principal;
use replicamq_transport::clock;
use serde::{Deserialize, Serialize};
use sha2::Sha256;

use super::Visit;
use crate::error::HttpError;

const LIFETIME: Duration = Duration::from_hours(12);

/// Sessions that are remembered as ended. Beyond that, the one that expires first is dropped.
const ENDED_MAX: usize = 100_000;

/// Browsers drop a cookie of more than 4,096 bytes.
const GROUPS_BYTES_MAX: usize = 1_500;

#[derive(Debug)]
pub(crate) struct Sessions {
    system: AdminHandle,
    /// The expiry and the id of each session that was ended on this node.
    ended: Mutex<BTreeSet<(u64, u64)>>,
}

#[derive(Debug, Serialize, Deserialize)]
struct Claims {
    user: String,
    is_system: bool,
    /// Seconds since the Unix epoch.
    expires: u64,
    id: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    token: Option<TokenLogin>,
    /// The version of the definitions at the login. The built-in user cannot be disabled and has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    version: Option<u64>,
}

impl Sessions {
    pub(crate) fn new(system: AdminHandle) -> Self {
        Self {
            system,
            ended: Mutex::default(),
        }
    }

    /// Returns the value of `Set-Cookie`. A user without a role gets 403.
    pub(crate) async fn login(
        &self,
        visit: &Visit,
        user: &str,
        password: &str,
    ) -> Result<HeaderValue, HttpError> {
        let token = self
            .system
            .verify_access_token(password, visit.source)
            .await;
        if let Some(login) =
            token.map_err(|error| HttpError::of_login(error, self.system.token_denial(password)))?
        {
            // Otherwise a short-lived access token could be exchanged for a credential that outlives it.
            let expires_max = login.expires_ms / 1_000;
            return self.login_with_token(visit, login, expires_max).await;
        }
        let caller = self.system.login(user, password, visit.source).await?;
        self.open(visit, Claims::of(&caller), caller).await
    }

    /// Like [`Self::login`], for a verified token. `expires_max` is in seconds since the Unix epoch.
    pub(crate) async fn login_with_token(
        &self,
        visit: &Visit,
        mut login: TokenLogin,
        expires_max: u64,
    ) -> Result<HeaderValue, HttpError> {
        self.limit_groups(&mut login.groups);
        let caller = self.system.resume_token(&login, visit.source).await;
        let caller = caller.ok_or(LoginError::Denied)?;
        let mut claims = Claims::of(&caller);
        claims.expires = claims.expires.min(expires_max);
        claims.token = Some(login);
        self.open(visit, claims, caller).await
    }

    /// Keeps the groups that fit into a cookie, beginning with those that may decide the role or the team once they are prefixed.
    fn limit_groups(&self, groups: &mut Vec<String>) {
        let config = self.system.current_config();
        let roles = &config.admin_access.roles;
        let admins = config.permissions.admin_groups();
        groups.sort_by_cached_key(|group| {
            let is_meant = |it: &String| it.ends_with(group);
            (
                !roles.groups().any(is_meant),
                !admins.iter().copied().any(is_meant),
            )
        });
        let mut bytes = 0;
        groups.retain(|group| {
            bytes += serde_json::json!(group).to_string().len() + 1;
            bytes <= GROUPS_BYTES_MAX
        });
    }

    /// The present rights of a session's user, and the fingerprint of the password. A token's user has no password.
    async fn look_up(&self, claims: &Claims, visit: &Visit) -> Option<(Caller, [u8; 32])> {
        match &claims.token {
            Some(login) => Some((
                self.system.resume_token(login, visit.source).await?,
                [0; 32],
            )),
            None => self.system.resume(claims.principal(), visit.source).await,
        }
    }

    async fn open(
        &self,
        visit: &Visit,
        mut claims: Claims,
        caller: Caller,
    ) -> Result<HeaderValue, HttpError> {
        // Before the lookup, which then proves that this version or a later one admits the user.
        claims.version = (!claims.is_system).then(|| self.system.login_version());
        self.system.acting_for(caller).require_role()?;
        let resumed = self.look_up(&claims, visit).await;
        let (_, fingerprint) = resumed.ok_or(LoginError::Denied)?;
        let payload = BASE64.encode(serde_json::to_vec(&claims).expect("claims are plain values"));
        let signature = self.mac(&payload).chain_update(fingerprint).finalize();
        let signature = BASE64.encode(signature.into_bytes());
        let proof = BASE64.encode(self.mac(&payload).finalize().into_bytes());
        self.system
            .audit_session(&claims.user, visit.source.address);
        visit.peer.admit();
        Ok(header_value(
            &self.cookie(format!("{payload}.{proof}.{signature}"), visit),
        ))
    }

    /// Ends the request's session, and returns the value of `Set-Cookie` that removes it.
    pub(crate) fn logout(&self, headers: &HeaderMap, visit: &Visit) -> HeaderValue {
        if let Some((claims, ..)) = self.read(headers) {
            let mut ended = self.ended.lock().unwrap_or_else(PoisonError::into_inner);
            *ended = ended.split_off(&(now(), 0));
            ended.insert((claims.expires, claims.id));
            if ended.len() > ENDED_MAX {
                ended.pop_first();
            }
        }
        let mut cookie = self.cookie(String::new(), visit);
        cookie.make_removal();
        header_value(&cookie)
    }

    pub(super) async fn resume(&self, headers: &HeaderMap, visit: &Visit) -> Option<Caller> {
        let (claims, mac, signature) = self.read(headers)?;
        let (caller, fingerprint) = self.look_up(&claims, visit).await?;
        mac.chain_update(fingerprint)
            .verify_slice(&signature)
            .ok()?;
        let has_ended = |version| self.system.may_have_disabled(&claims.user, version);
        (!claims.version.is_some_and(has_ended)).then_some(caller)
    }

    /// The claims of a current session that this cluster issued, and the signature that ties it to the user's password.
    /// The claims have their own signature, so that a forged cookie causes no lookup of a user.
    fn read(&self, headers: &HeaderMap) -> Option<(Claims, Hmac<Sha256>, Vec<u8>)> {
        let value = cookie_value(headers, &self.cookie_name())?;
        let (payload, signatures) = value.split_once('.')?;
        let (proof, signature) = signatures.split_once('.')?;
        let mac = self.mac(payload);
        mac.clone().verify_slice(&BASE64.decode(proof).ok()?).ok()?;
        let claims: Claims = serde_json::from_slice(&BASE64.decode(payload).ok()?).ok()?;
        let ended = self.ended.lock().unwrap_or_else(PoisonError::into_inner);
        let is_current = claims.expires > now() && !ended.contains(&(claims.expires, claims.id));
        is_current.then_some((claims, mac, BASE64.decode(signature).ok()?))
    }

    fn mac(&self, payload: &str) -> Hmac<Sha256> {
        cookie_mac(&self.system).chain_update(payload)
    }

    /// Browsers share cookies between the ports of a host, so the name depends on the key.
    fn cookie_name(&self) -> String {
        let digest = self.mac("cookie name").finalize().into_bytes();
        format!("replicamq-{}", BASE64.encode(&digest[..3]))
    }

    fn cookie(&self, value: String, visit: &Visit) -> Cookie<'static> {
        Cookie::build((self.cookie_name(), value))
            .path("/")
            .http_only(true)
            .same_site(SameSite::Lax)
            .secure(visit.is_secure)
            .build()
    }
}

impl Claims {
    fn of(caller: &Caller) -> Self {
        Self {
            user: caller.principal.name.clone(),
            is_system: caller.principal.is_system,
            expires: now() + LIFETIME.as_secs(),
            id: rand::random(),
            token: None,
            version: None,
        }
    }

    fn principal(&self) -> Principal {
        Principal {
            is_system: self.is_system,
            ..Principal::user(&self.user, [""; 0])
        }
    }
}

/// The keyed hash that signs cookies.
pub(crate) fn cookie_mac(admin: &AdminHandle) -> Hmac<Sha256> {
    Hmac::new_from_slice(&admin.session_key()).expect("HMAC takes any key")
}

pub(crate) fn cookie_value(headers: &HeaderMap, name: &str) -> Option<String> {
    let lines = headers.get_all(header::COOKIE).into_iter();
    let lines = lines.map(|line| String::from_utf8_lossy(line.as_bytes()));
    let mut cookies = lines.flat_map(Cookie::split_parse).flatten();
    let cookie = cookies.find(|cookie| cookie.name() == name)?;
    Some(cookie.value().to_owned())
}

pub(crate) fn header_value(cookie: &Cookie<'_>) -> HeaderValue {
    HeaderValue::try_from(cookie.to_string()).expect("the cookie is ASCII")
}

fn now() -> u64 {
    clock::unix_ms() / 1_000
}
