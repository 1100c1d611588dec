//! Authenticates the users of the admin port.

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock, PoisonError, RwLock};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use replicamq_config::{Config, Roles, Secret};
use replicamq_core::Principal;
use sha2::{Digest, Sha256};
use subtle::ConstantTimeEq;

use super::password::{self, Hashed};
use super::{Caller, Role};
use crate::auth::{Authenticator, Credentials, LoginError};

/// The built-in user, whose password is the token, the generated password or `admin`.
const ADMIN: &str = "admin";

/// The source of a request.
#[derive(Debug, Clone, Copy)]
pub struct Source {
    /// The peer of the connection.
    pub address: SocketAddr,
    /// The peer and the `Host` are loopback addresses, and no header shows a proxy.
    pub is_local: bool,
}

#[derive(Debug)]
pub(super) struct Guard {
    pub(super) authenticator: Arc<Authenticator>,
    settings: RwLock<Arc<Settings>>,
    /// Signs sessions if there is no token.
    random: Secret,
    generated: OnceLock<Hashed>,
}

/// The part of the configuration that a reload replaces.
#[derive(Debug)]
struct Settings {
    /// The accepted tokens. The first is the one that this node sends.
    tokens: Vec<Secret>,
    roles: Roles,
    requires_login: bool,
}

impl Settings {
    fn of(config: &Config) -> Arc<Self> {
        Arc::new(Self {
            tokens: config.security_token.iter().cloned().collect(),
            roles: config.admin_access.roles.clone(),
            requires_login: config.admin_access.requires_login,
        })
    }
}

impl Guard {
    pub(super) fn new(config: &Config, authenticator: Arc<Authenticator>) -> Self {
        Self {
            authenticator,
            random: format!("{:032x}", rand::random::<u128>())
                .parse()
                .expect("hex is a valid secret"),
            generated: OnceLock::new(),
            settings: RwLock::new(Settings::of(config)),
        }
    }

    pub(super) fn reconfigure(&self, config: &Config) {
        let settings = self.settings.write();
        *settings.unwrap_or_else(PoisonError::into_inner) = Settings::of(config);
    }

    fn settings(&self) -> Arc<Settings> {
        Arc::clone(&self.settings.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// The token that this node sends to others.
    pub(super) fn token(&self) -> Option<Secret> {
        self.settings().tokens.first().cloned()
    }

    /// Whether gRPC calls need no credentials, as in release 0.1.0 without a token.
    pub(super) fn is_open(&self) -> bool {
        let settings = self.settings();
        settings.tokens.is_empty() && !settings.requires_login
    }

    pub(super) fn is_token(&self, given: &[u8]) -> bool {
        // Digests have equal lengths, so the comparison reveals nothing about a token.
        let given = Sha256::digest(given);
        let matches = |token: &Secret| bool::from(Sha256::digest(token.reveal()).ct_eq(&given));
        self.settings().tokens.iter().any(matches)
    }

    /// Whether neither a token nor users are configured.
    fn is_unconfigured(&self) -> bool {
        self.token().is_none() && !self.authenticator.has_users()
    }

    /// Gives `admin` a password if the port would otherwise have no login beyond loopback. It blocks.
    pub(super) fn generate_password(&self, config: &Config) {
        let is_exposed = config
            .admin
            .as_ref()
            .is_some_and(|admin| !admin.bind.is_loopback());
        if is_exposed && self.is_unconfigured() {
            self.generated
                .get_or_init(|| password::load_or_generate(config));
        }
    }

    fn is_built_in_password(&self, given: &str, source: Source) -> bool {
        if !self.is_unconfigured() {
            return self.is_token(given.as_bytes());
        }
        let is_given = |hashed: &Hashed| hashed.ct_eq(&password::hash(given.as_bytes())).into();
        source.is_local && given == ADMIN || self.generated.get().is_some_and(is_given)
    }

    pub(super) fn login_hint(&self) -> &'static str {
        match (self.token().is_some(), self.authenticator.has_users()) {
            (true, true) => {
                "Use your own account, or the user admin with the security token as the password."
            }
            (true, false) => "The user is admin, and the password is the security token.",
            (false, true) => {
                "Use an account whose group has a role in admin_groups, operator_groups or monitor_groups."
            }
            (false, false) if self.generated.get().is_some() => {
                "The user is admin, and the password is in the log of this node's first start."
            }
            (false, false) => {
                "On the broker's own machine, the user is admin and the password is admin."
            }
        }
    }

    pub(super) async fn login(
        &self,
        user: &str,
        password: &str,
        source: Source,
    ) -> Result<Caller, LoginError> {
        if user == ADMIN && self.is_built_in_password(password, source) {
            return Ok(Caller::system(ADMIN, Some(source.address)));
        }
        let credentials = Credentials {
            user: user.to_owned(),
            password: password.to_owned(),
            certificate: None,
            from: Some(source.address.ip()),
        };
        let principal = self.authenticator.authenticate(&credentials).await?;
        Ok(self.caller(principal, source))
    }

    pub(super) fn session_key(&self) -> [u8; 32] {
        let secret = self.token().unwrap_or_else(|| self.random.clone());
        let key = Sha256::new_with_prefix("console session\0");
        key.chain_update(secret.reveal()).finalize().into()
    }

    pub(super) async fn resume(
        &self,
        principal: Principal,
        source: Source,
    ) -> Option<(Caller, [u8; 32])> {
        tokio::task::yield_now().await;
        Some((self.caller(Arc::new(principal), source), [0; 32]))
    }

    fn caller(&self, principal: Arc<Principal>, source: Source) -> Caller {
        let role = Role::of(&principal, &self.settings().roles);
        Caller::new(principal, role, Some(source.address))
    }
}

/// The user and the password in an `Authorization` header. A bearer token is a password of the built-in user.
pub fn parse_authorization(value: &[u8]) -> Option<(String, String)> {
    let (scheme, value) = str::from_utf8(value).ok()?.split_once(' ')?;
    if scheme.eq_ignore_ascii_case("bearer") {
        return Some((ADMIN.to_owned(), value.trim().to_owned()));
    }
    if !scheme.eq_ignore_ascii_case("basic") {
        return None;
    }
    // Java and Python clients encode in ISO 8859-1.
    let pair = String::from_utf8(BASE64_STANDARD.decode(value.trim()).ok()?)
        .unwrap_or_else(|error| error.into_bytes().into_iter().map(char::from).collect());
    let (user, password) = pair.split_once(':')?;
    Some((user.to_owned(), password.to_owned()))
}
