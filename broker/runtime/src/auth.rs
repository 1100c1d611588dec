//! Verifies credentials for the client ports and the admin port. It never logs or keeps a password that a client sent.
//!
//! The sources are tried in this order: the client certificate, `[[user]]` tables, the users file, `users.properties`, LDAP. The first
//! source that has the name decides. A password that is a token goes to its issuer instead.

mod certificates;
mod changes;
mod console;
mod disablings;
mod expiring;
mod files;
mod hashing;
mod ldap;
mod order;
mod properties;
mod resume;
mod rotation;
#[cfg(feature = "rocksdb")]
pub(crate) mod sharing;
mod sources;
#[cfg(test)]
mod tests;
mod throttle;
mod token;
mod verified;

#[cfg(fuzzing)]
pub use ldap::fuzz_ldap_replies;
#[cfg(fuzzing)]
pub use token::fuzz_tokens;

use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;

use std::time::Duration;

use futures::future::BoxFuture;
use replicamq_config::{AnonymousFallback, Authentication, Dn};
use replicamq_core::Principal;
use replicamq_panics::{Scope, contain, inherit};

use sha2::{Digest, Sha256};
use tokio::sync::watch;

pub(crate) use console::Operator;

pub(crate) use disablings::Disablings;
use files::{Account, Files};
pub(crate) use files::{UsersSummary, definitions_of};
use ldap::Directory;
pub use resume::Login;
pub(crate) use sources::{Sources, check};
pub(crate) use throttle::LoginFailures;
use throttle::{Attempt, Throttle};
pub use token::{AuthorizationCode, TokenLogin};
pub(crate) use token::{issuer_summary, without_token};

/// The longest user name in a log line.
const LOGGED_NAME_BYTES_MAX: usize = 256;

type Fingerprint = [u8; 32];

/// The evidence that a client offers for its identity.
#[derive(Clone, Default)]
pub(crate) struct Credentials {
    pub(crate) user: String,
    pub(crate) password: String,
    /// A client certificate that the TLS handshake has verified, in DER.
    pub(crate) certificate: Option<Vec<u8>>,
    pub(crate) from: Option<IpAddr>,
    /// The login is for the admin port.
    pub(crate) is_operator: bool,
}

/// Why a login failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LoginError {
    /// The credentials are wrong.
    #[error("wrong user name or password")]
    Denied,
    /// Too many logins have failed. Holds the time until the next attempt.
    #[error("too many failed logins: try again in {} s", .0.as_secs().max(1))]
    Throttled(Duration),
    /// The source of users cannot be reached.
    #[error("{0}")]
    Unavailable(String),
    /// The password is right, but its console user has no role.
    #[error(
        "this user has no role: add one of the user's groups to admin_groups, operator_groups, team_groups or monitor_groups"
    )]
    NoRole,
}

/// A successful login, with the facts needed to check it again after a reload.
#[derive(Clone)]
pub(crate) struct Grant {
    pub(crate) principal: Arc<Principal>,
    /// The number of reloads before the login was checked.
    pub(crate) generation: u64,
    evidence: Evidence,
}

#[derive(Clone)]
enum Evidence {
    Anonymous,
    Certificate(Dn),
    File(Fingerprint),
    /// With the name as the client wrote it, which finds the same entry again, and [`Identity::spellings`].
    Directory(String, Fingerprint, Arc<[String]>),
    Token(Arc<TokenLogin>),
}

impl Evidence {
    fn spellings(&self) -> &[String] {
        match self {
            Self::Directory(_, _, spellings) => spellings,
            _ => &[],
        }
    }
}

impl fmt::Debug for Grant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.principal.fmt(f)
    }
}

/// A user who logs in with a password.
struct Identity {
    principal: Principal,
    fingerprint: Fingerprint,
    /// The folded names of an LDAP user. Disabling any of them disables the user.
    spellings: Arc<[String]>,
}

/// One per broker. Its futures run on any tokio runtime.
pub(crate) struct Authenticator {
    /// With the number of reloads so far.
    sources: watch::Sender<(Arc<Sources>, u64)>,
    throttle: Throttle,
    verified: verified::Verified,
    used_passwords: rotation::UsedPasswords,
    operator_logins: rotation::OperatorLogins,
    /// Makes the digests of passwords useless outside this process.
    salt: [u8; 32],
    pub(crate) order: order::LoginOrder,
    hashing: Arc<hashing::Hashing>,
    keys: token::KeyCache,
    code_flow: token::CodeFlow,
}

impl fmt::Debug for Authenticator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Authenticator").finish_non_exhaustive()
    }
}

impl Authenticator {
    pub(crate) fn with_sources(sources: Sources) -> Self {
        Self {
            throttle: Throttle::new(sources.config.failures_max),
            sources: watch::Sender::new((Arc::new(sources), 0)),
            verified: verified::Verified::new(),
            used_passwords: rotation::UsedPasswords::default(),
            operator_logins: rotation::OperatorLogins::new(),
            salt: rand::random(),
            order: order::LoginOrder::new(),
            hashing: hashing::Hashing::new(),
            keys: token::KeyCache::new(),
            code_flow: token::CodeFlow::new(),
        }
    }

    /// Whether a source of users is configured. Definitions can change this.
    pub(crate) fn has_users(&self) -> bool {
        self.sources.borrow().0.config.is_required()
    }

    /// Whether a client without credentials is admitted.
    pub(crate) fn admits_anonymous(&self) -> bool {
        let config = &self.sources.borrow().0.config;
        config.anonymous || !config.is_required()
    }

    /// Whether the users are in definitions that this node has not loaded yet.
    pub(crate) fn awaits_users(&self) -> bool {
        self.sources.borrow().0.is_pending
    }

    pub(crate) fn throttle(&self) -> &Throttle {
        &self.throttle
    }

    /// Records that a hash was computed from the password with this digest.
    pub(crate) fn remember(&self, user: &str, hash: &str, password: &Fingerprint) {
        self.verified
            .insert(user, &digest(&[hash.as_bytes()]), password);
    }

    pub(crate) fn waiting_logins(&self) -> u64 {
        self.hashing.waiting()
    }

    pub(crate) fn remembered_logins(&self) -> u64 {
        self.verified.0.len() as u64
    }

    /// Applies to all later logins, and wakes the callers of [`Self::reloaded_since`].
    pub(crate) fn replace(&self, mut sources: Sources) {
        sources.disablings.inherit(&self.sources().0.disablings);
        self.throttle.set_limit(sources.config.failures_max);
        let replace = |current: &mut (_, u64)| *current = (Arc::new(sources), current.1 + 1);
        self.sources.send_modify(replace);
    }

    pub(crate) async fn reloaded_since(&self, generation: u64) {
        let mut sources = self.sources.subscribe();
        // The sender is a field of `self`, so the wait cannot fail.
        drop(sources.wait_for(|(_, now)| *now > generation).await);
    }

    pub(crate) async fn summary(&self) -> UsersSummary {
        self.sources().0.files.get().await.summary
    }

    fn sources(&self) -> (Arc<Sources>, u64) {
        self.sources.borrow().clone()
    }

    /// Verifies credentials. A failure is counted, and written to the audit log.
    pub(crate) fn authenticate<'a>(
        &'a self,
        credentials: &'a Credentials,
    ) -> BoxFuture<'a, Result<Grant, LoginError>> {
        Box::pin(self.grant(credentials, AnonymousFallback::Never))
    }

    /// Whether a verified client certificate identifies a user.
    pub(crate) async fn knows(&self, certificate: &[u8]) -> bool {
        let (sources, _) = self.sources();
        let files = sources.files.get().await;
        certificates::subject(certificate).is_some_and(|it| files.certificate_holder(&it).is_some())
    }

    /// Like [`Self::authenticate`], for a client connection, which stays open and is subject to `anonymous_fallback`.
    pub(crate) fn login<'a>(
        &'a self,
        credentials: &'a Credentials,
    ) -> BoxFuture<'a, Result<Grant, LoginError>> {
        Box::pin(async move {
            let fallback = self.sources().0.config.anonymous_fallback;
            self.grant(credentials, fallback).await
        })
    }

    async fn grant(
        &self,
        credentials: &Credentials,
        fallback: AnonymousFallback,
    ) -> Result<Grant, LoginError> {
        let (sources, generation) = self.sources();
        let certificate = credentials.certificate.as_deref();
        let subject = certificate.and_then(certificates::subject);
        if sources.is_access_token(&credentials.password) && !self.decides_alone(certificate).await
        {
            return Box::pin(self.grant_token(credentials, generation)).await;
        }
        let verified = contain(
            Scope::Login,
            self.verify(&sources, credentials, subject.as_ref(), fallback),
        )
        .await;
        let verified =
            verified.unwrap_or_else(|panicked| Err(LoginError::Unavailable(panicked.to_string())));
        let audit = |error: &LoginError| self.audit(error, credentials, subject.as_ref());
        let (principal, evidence) = verified.inspect_err(audit)?;
        self.refuse_disabled(&principal.name, evidence.spellings(), credentials.from)?;
        Ok(self.used_passwords.record(Grant {
            principal: Arc::new(principal),
            generation,
            evidence,
        }))
    }

    fn audit(&self, error: &LoginError, credentials: &Credentials, subject: Option<&Dn>) {
        self.throttle.count(error);
        let user = without_token(&credentials.user);
        tracing::warn!(
            target: "audit",
            user = &user[..user.floor_char_boundary(LOGGED_NAME_BYTES_MAX)],
            from = credentials.from.map(tracing::field::display),
            certificate = subject.map(ToString::to_string),
            action = "login",
            "denied a login: {error}"
        );
    }

    fn refuse_disabled(
        &self,
        user: &str,
        spellings: &[String],
        from: Option<IpAddr>,
    ) -> Result<(), LoginError> {
        self.sources().0.admit(user, spellings).map_err(|reason| {
            self.throttle.count(&LoginError::Denied);
            let from = from.map(tracing::field::display);
            tracing::warn!(
                target: "audit",
                user,
                from,
                action = "login",
                "denied a login: {reason}"
            );
            LoginError::Denied
        })
    }

    /// Refuses empty credentials and throttled clients.
    fn attempt<'c>(
        &self,
        credentials: &'c Credentials,
        account: Option<&Account>,
    ) -> Result<Attempt<'c>, LoginError> {
        let Credentials { user, password, .. } = credentials;
        // An LDAP server takes a bind without a password for an anonymous one, and reports success.
        if user.is_empty() || password.is_empty() {
            return Err(LoginError::Denied);
        }
        let allowed = self.throttle.check(credentials.from, user);
        allowed.map_err(LoginError::Throttled)?;
        let stored = account.map(Account::fingerprint).unwrap_or_default();
        Ok(Attempt {
            is_operator: credentials.is_operator,
            from: credentials.from,
            user,
            digest: digest(&[&self.salt, user.as_bytes(), &stored, password.as_bytes()]),
        })
    }

    async fn verify(
        &self,
        sources: &Sources,
        credentials: &Credentials,
        subject: Option<&Dn>,
        fallback: AnonymousFallback,
    ) -> Result<(Principal, Evidence), LoginError> {
        let Credentials { user, password, .. } = credentials;
        let files = sources.files.get().await;
        if let Some(subject) = subject
            && let Some(principal) = files.certificate_holder(subject)
        {
            return Ok((principal, Evidence::Certificate(subject.clone())));
        }
        if credentials.certificate.is_some() && !sources.config.certificate_fallback {
            return Err(LoginError::Denied);
        }
        let may_be_anonymous = match fallback {
            AnonymousFallback::Never => user.is_empty() && password.is_empty(),
            AnonymousFallback::NoPassword => password.is_empty(),
            AnonymousFallback::Always => true,
        };
        match self.verify_password(sources, &files, credentials).await {
            Err(LoginError::Denied) if sources.config.anonymous && may_be_anonymous => {
                if !password.is_empty() {
                    self.audit(&LoginError::Denied, credentials, subject);
                }
                Ok((anonymous(&sources.config), Evidence::Anonymous))
            }
            outcome => outcome,
        }
    }

    async fn verify_password(
        &self,
        sources: &Sources,
        files: &Arc<Files>,
        credentials: &Credentials,
    ) -> Result<(Principal, Evidence), LoginError> {
        let Credentials { user, password, .. } = credentials;
        let account = files.account(user);
        let attempt = self.attempt(credentials, account)?;
        let identity = match &sources.directory {
            Some(directory)
                if account.is_none() && !token::is_jwt(password) && !token::is_jwt(user) =>
            {
                self.ask_directory(directory, files, &attempt, password)
                    .await?
            }
            _ => self.check_files(files, &attempt, password).await?,
        };
        self.throttle.succeeded(credentials.from, user);
        let evidence = match account {
            Some(_) => Evidence::File(identity.fingerprint),
            None => Evidence::Directory(user.clone(), identity.fingerprint, identity.spellings),
        };
        Ok((identity.principal, evidence))
    }

    async fn check_files(
        &self,
        files: &Arc<Files>,
        attempt: &Attempt<'_>,
        password: &str,
    ) -> Result<Identity, LoginError> {
        let (user, given) = (attempt.user, digest(&[password.as_bytes()]));
        let remembered = || {
            files
                .passwords_of(user)
                .into_iter()
                .find(|it| self.verified.contains(user, it, &given))
        };
        let verify = async {
            let turn = self
                .hashing
                .turn(self.throttle.class_of(attempt), attempt.network())
                .await;
            if let Some(stored) = remembered() {
                return Ok(stored);
            }
            self.throttle.admit(attempt)?;
            let (files, name, password) = (Arc::clone(files), user.to_owned(), password.to_owned());
            let hash = move || (files.verify(&name, &password, &turn), turn);
            // The turn lasts until the result is recorded, because the next login may be the same.
            let hashed = tokio::task::spawn_blocking(inherit(hash)).await;
            let Ok((Some(stored), _)) = &hashed else {
                self.throttle.rejected_for_good(attempt);
                return Err(LoginError::Denied);
            };
            self.verified.insert(user, stored, &given);
            Ok(*stored)
        };
        let fingerprint = match remembered().or_else(|| files.verify_generated(user, password)) {
            Some(stored) => stored,
            None => self.throttle.charging(attempt, verify).await?,
        };
        Ok(Identity {
            principal: files.principal(user),
            fingerprint,
            spellings: Arc::default(),
        })
    }

    async fn ask_directory(
        &self,
        directory: &Directory,
        files: &Files,
        attempt: &Attempt<'_>,
        password: &str,
    ) -> Result<Identity, LoginError> {
        let verify = async {
            let _turn = directory.turn().await?;
            if let Some(entry) = directory.cached_login(&attempt.digest) {
                return Ok(entry);
            }
            self.throttle.admit(attempt)?;
            let entry = directory.login(attempt.user, password, attempt.digest);
            entry.await?.ok_or_else(|| {
                self.throttle.rejected(attempt);
                LoginError::Denied
            })
        };
        let entry = match directory.cached_login(&attempt.digest) {
            Some(entry) => entry,
            None => self.throttle.charging(attempt, verify).await?,
        };
        files.directory_identity(&entry).ok_or(LoginError::Denied)
    }

    /// The grant under the present configuration, or the reason why it has ended.
    ///
    /// An LDAP outage ends no grant.
    pub(crate) fn recheck<'a>(
        &'a self,
        grant: &'a Grant,
    ) -> BoxFuture<'a, Result<Grant, &'static str>> {
        Box::pin(async move {
            let (sources, generation) = self.sources();
            sources.admit(&grant.principal.name, grant.evidence.spellings())?;
            let principal = match &grant.evidence {
                Evidence::Anonymous if sources.config.anonymous => anonymous(&sources.config),
                Evidence::Anonymous => return Err("anonymous access was turned off"),
                Evidence::Certificate(subject) => {
                    let holder = sources.files.get().await.certificate_holder(subject);
                    let holder = holder.filter(|holder| holder.name == grant.principal.name);
                    holder.ok_or("the certificate does not identify this user")?
                }
                Evidence::Token(login) => {
                    sources
                        .same_token_holder(login, &grant.principal.name)
                        .await?
                }
                Evidence::File(fingerprint) => {
                    let (files, name) = (sources.files.get().await, &grant.principal.name);
                    let now = files.identity(name).ok_or("the user was removed")?;
                    // The fingerprint of a plain password is its digest, so a hash that replaces it is recognized.
                    let is_same = |it: &Fingerprint| {
                        it == fingerprint || self.verified.contains(name, it, fingerprint)
                    };
                    if !files.passwords_of(name).iter().any(is_same) {
                        return Err("the password was changed");
                    }
                    now.principal
                }
                Evidence::Directory(name, fingerprint, _) => match sources.identity(name).await {
                    Ok(now) => with_same_password(now, fingerprint)?,
                    Err(_) => (*grant.principal).clone(),
                },
            };
            Ok(self.used_passwords.record(Grant {
                principal: Arc::new(principal),
                generation,
                evidence: grant.evidence.clone(),
            }))
        })
    }

    /// The present groups and fingerprint of a user who logs in with a password, or `None` if the user was removed.
    ///
    /// The fingerprint changes with the password, and is the same on nodes that have the same files. It allows guessing a
    /// password of `users.properties`, so it must not leave the process except inside a keyed hash.
    pub(crate) async fn look_up(&self, name: &str) -> Option<(Arc<Principal>, Fingerprint)> {
        let identity = self.sources().0.identity(name).await.ok()??;
        self.sources()
            .0
            .admit(&identity.principal.name, &identity.spellings)
            .ok()?;
        Some((Arc::new(identity.principal), identity.fingerprint))
    }
}

fn with_same_password(
    now: Option<Identity>,
    before: &Fingerprint,
) -> Result<Principal, &'static str> {
    match now {
        None => Err("the user was removed"),
        Some(now) if now.fingerprint == *before => Ok(now.principal),
        Some(_) => Err("the password was changed"),
    }
}

fn anonymous(config: &Authentication) -> Principal {
    Principal::user(&config.anonymous_user, [&config.anonymous_group])
}

/// Hashes a sequence, so that moving bytes from one part to the next changes the result.
pub(crate) fn digest(parts: &[&[u8]]) -> Fingerprint {
    let mut hash = Sha256::new();
    for part in parts {
        hash.update((part.len() as u64).to_be_bytes());
        hash.update(part);
    }
    hash.finalize().into()
}
