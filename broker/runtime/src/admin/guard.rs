//! Authenticates the users of the admin port.

use std::sync::{Arc, Mutex, OnceLock, PoisonError, RwLock};

use futures::future::BoxFuture;
use replicamq_config::{Config, Roles, Secret};
use replicamq_core::{Permissions, Principal};
use replicamq_transport::clock;
use sha2::{Digest, Sha256};
use subtle::ConstantTimeEq;

use super::password::{self, Hashed};
use super::{Caller, Role, Source};
use crate::auth::{Authenticator, Credentials, LoginError, Operator, TokenLogin};
use crate::base::repeats::Repeats;

/// The built-in user, whose password is the token, the generated password or `admin`.
pub(super) const ADMIN: &str = "admin";

const USERS_PENDING: &str = "this node cannot check passwords yet, because it waits for a master to send it the users: try again, or see `replicamq status`";

#[derive(Debug)]
pub(super) struct Guard {
    pub(super) authenticator: Arc<Authenticator>,
    settings: RwLock<Arc<Settings>>,
    /// Signs sessions if there is no token.
    random: Secret,
    generated: OnceLock<Hashed>,
    /// Limits the log lines about refused requests, by address.
    refusals: Mutex<Repeats>,
}

/// The part of the configuration that a reload replaces.
#[derive(Debug)]
struct Settings {
    /// The accepted tokens. The first is the one that this node sends.
    tokens: Vec<Secret>,
    roles: Roles,
    permissions: Permissions,
    requires_login: bool,
    /// The token is also the password of the built-in user.
    token_login: bool,
}

impl Settings {
    fn of(config: &Config) -> Arc<Self> {
        Arc::new(Self {
            tokens: config
                .security_token
                .iter()
                .chain(&config.secondary_token)
                .cloned()
                .collect(),
            roles: config.admin_access.roles.clone(),
            permissions: config.permissions.clone(),
            requires_login: config.admin_access.requires_login,
            token_login: config.admin_token_login,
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
            refusals: Mutex::default(),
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

    /// Whether gRPC calls from loopback need no credentials, except to read or send messages.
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

    fn has_token_login(&self) -> bool {
        self.token().is_some() && self.settings().token_login
    }

    /// Whether neither a token nor users are configured.
    fn is_unconfigured(&self) -> bool {
        self.token().is_none() && !self.authenticator.has_accounts()
    }

    /// Gives `admin` a password if the port would otherwise have no login beyond loopback. It blocks.
    pub(super) fn generate_password(&self, config: &Config) {
        if config.is_admin_exposed() && self.is_unconfigured() {
            self.generated
                .get_or_init(|| password::load_or_generate(config));
        }
    }

    fn is_built_in_password(&self, given: &str, source: Source) -> bool {
        if !self.is_unconfigured() {
            return self.has_token_login() && self.is_token(given.as_bytes());
        }
        let is_given = |hashed: &Hashed| hashed.ct_eq(&password::hash(given.as_bytes())).into();
        source.is_local && given == ADMIN || self.generated.get().is_some_and(is_given)
    }

    pub(super) fn login_hint(&self) -> &'static str {
        match (self.has_token_login(), self.authenticator.has_accounts()) {
            (true, true) => {
                "Use your own account, or the user admin with the security token as the password."
            }
            (true, false) => "The user is admin, and the password is the security token.",
            (false, true) => {
                "Use an account whose group has a role in admin_groups, operator_groups, team_groups or monitor_groups."
            }
            (false, false) if self.token().is_some() => {
                "No user can log in: define one, or set admin_token_login = true."
            }
            (false, false) if self.generated.get().is_some() => {
                "The user is admin, and the password is in the log of this node's first start."
            }
            (false, false) => {
                "On the broker's own machine, the user is admin and the password is admin."
            }
        }
    }

    pub(super) fn login<'a>(
        &'a self,
        user: &'a str,
        password: &'a str,
        source: Source,
    ) -> BoxFuture<'a, Result<Caller, LoginError>> {
        Box::pin(async move {
            if self.authenticator.is_access_token(password) {
                let verified = self
                    .authenticator
                    .log_in_with_token(password, Some(source.address.ip()));
                let (_, login) = Box::pin(verified).await?;
                return self
                    .resume_token(&login, source)
                    .await
                    .ok_or(LoginError::Denied);
            }
            if user == ADMIN {
                self.check_throttle(source)?;
                if self.is_built_in_password(password, source) {
                    self.authenticator
                        .throttle()
                        .succeeded(source.address.ip(), ADMIN);
                    return Ok(Caller::system(ADMIN, Some(source.address)));
                }
                if password == ADMIN && self.is_unconfigured() {
                    self.log_refusal(
                        source,
                        "the default password works only locally and without a proxy: add a user",
                    );
                }
            }
            let credentials = Credentials {
                is_operator: true,
                user: user.to_owned(),
                password: password.to_owned(),
                certificate: None,
                from: Some(source.address.ip()),
            };
            let operator = match self.authenticator.log_in_operator(&credentials).await {
                Err(LoginError::Denied) if self.authenticator.awaits_users() => {
                    return Err(LoginError::Unavailable(USERS_PENDING.to_owned()));
                }
                verified => verified?,
            };
            self.caller(operator, source).ok_or_else(|| {
                self.log_refusal(source, "denied a login: the console user has no role");
                LoginError::NoRole
            })
        })
    }

    /// Verifies a token, under the same rate limit as the password of the built-in user.
    pub(super) fn login_with_token(
        &self,
        token: &[u8],
        source: Source,
    ) -> Result<Caller, LoginError> {
        self.check_throttle(source)?;
        if self.is_token(token) {
            return Ok(Caller::system(ADMIN, Some(source.address)));
        }
        let token = String::from_utf8_lossy(token);
        self.authenticator
            .throttle()
            .failed_with(source.address.ip(), ADMIN, &token);
        Err(LoginError::Denied)
    }

    fn check_throttle(&self, source: Source) -> Result<(), LoginError> {
        let throttle = self.authenticator.throttle();
        let allowed = throttle.check(source.address.ip(), ADMIN);
        allowed.map_err(LoginError::Throttled).inspect_err(|error| {
            throttle.count(error);
            self.log_refusal(source, "denied a login: too many failed logins");
        })
    }

    /// Writes an audit line about a request without a user, unless there were several from its address lately.
    pub(super) fn log_refusal(&self, source: Source, text: &str) {
        let from = source.address.ip().to_string();
        let mut refusals = self.refusals.lock().unwrap_or_else(PoisonError::into_inner);
        if refusals.allow(&from, clock::monotonic_ms()) {
            tracing::warn!(target: "audit", from, action = "login", "{text}");
        }
    }

    /// Logs the refusal of a request without credentials, and returns the reason.
    pub(super) fn refuse_anonymous(&self, source: Source) -> String {
        self.log_refusal(source, "refused an admin request without a login");
        format!("a login is required. {}", self.login_hint())
    }

    pub(super) fn session_key(&self) -> [u8; 32] {
        let secret = self.token().unwrap_or_else(|| self.random.clone());
        let key = Sha256::new_with_prefix("console session\0");
        key.chain_update(secret.reveal()).finalize().into()
    }

    pub(super) fn resume(
        &self,
        principal: Principal,
        source: Source,
    ) -> BoxFuture<'_, Option<(Caller, [u8; 32])>> {
        Box::pin(async move {
            if principal.is_system {
                let generated = self.generated.get();
                let may_log_in = self.has_token_login()
                    || self.is_unconfigured() && (source.is_local || generated.is_some());
                let caller = Caller::system(ADMIN, Some(source.address));
                return may_log_in.then(|| (caller, generated.copied().unwrap_or_default()));
            }
            let (operator, fingerprint) =
                self.authenticator.look_up_operator(&principal.name).await?;
            Some((self.caller(operator, source)?, fingerprint))
        })
    }

    pub(super) fn resume_token<'a>(
        &'a self,
        login: &'a TokenLogin,
        source: Source,
    ) -> BoxFuture<'a, Option<Caller>> {
        Box::pin(async move {
            let operator = self.authenticator.token_operator(login).await?;
            Some(Caller {
                token: Some(Arc::new(login.clone())),
                ..self.caller(operator, source)?
            })
        })
    }

    /// `None` for a console user without a role, who could otherwise send and receive through REST.
    fn caller(&self, operator: Operator, source: Source) -> Option<Caller> {
        let Settings {
            roles, permissions, ..
        } = &*self.settings();
        let groups = match &operator {
            Operator::Console(user) => user.groups.clone(),
            Operator::Shared(user) | Operator::Client(user) => user.groups.clone(),
        };
        let (principal, role) = match operator {
            Operator::Console(user) => {
                let role = Role::of(&user, roles)?;
                // These groups give no rights to send or consume, even if a permission rule names them.
                (Arc::new(Principal::user(&user.name, [""; 0])), Some(role))
            }
            Operator::Client(principal) => (principal, None),
            Operator::Shared(principal) => {
                let role = Role::of(&principal, roles);
                (principal, role)
            }
        };
        Some(Caller::new(principal, role, Some(source.address)).in_groups(groups, permissions))
    }
}
