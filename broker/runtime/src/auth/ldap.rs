//! Verifies passwords at an LDAP directory: search for the user's entry, bind as that entry, and search for its groups.
//!
//! A client's text reaches a server only as an escaped filter value or as a password. The DN of a bind is the one that
//! the server returned.

mod names;
mod query;
mod reply;
mod search;
mod transport;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use anyhow::Context;
use replicamq_config::Ldap;
use replicamq_panics::{Scope, contain};
use replicamq_transport::clock::monotonic_ms;
use replicamq_transport::renewed::Renewed;
use replicamq_transport::tls::service::ldap_config;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::timeout;
use tokio_rustls::rustls::ClientConfig;

use super::expiring::Expiring;
use super::sources::Invalid;
use super::{Fingerprint, LoginError};
pub(super) use names::folded;
#[cfg(fuzzing)]
pub use reply::fuzz_ldap_replies;
pub(super) use search::Entry;
use transport::Transport;

/// How long a verified password and a user's groups are used without asking again.
const CACHE_MS: u64 = 30_000;
/// How long a user's last known entry stands in for servers that do not answer.
const STALE_MS: u64 = 3_600_000;
const CACHED_MAX: usize = 20_000;
const CONNECTIONS_MAX: usize = 16;
/// Longer names and passwords are denied without a request.
const TEXT_BYTES_MAX: usize = 1024;

type Found = Option<Arc<Entry>>;

pub(super) struct Directory {
    config: Ldap,
    /// Set if any server uses TLS.
    tls: Option<Renewed<Arc<ClientConfig>, String>>,
    connections: Semaphore,
    /// The server that answered last.
    preferred: AtomicUsize,
    /// By the salted digest of name and password.
    logins: Expiring<Fingerprint, Arc<Entry>>,
    /// By name, with the time at which to ask again.
    users: Expiring<String, (Found, u64)>,
}

/// Clients get no details, which are in the log.
fn unavailable() -> LoginError {
    LoginError::Unavailable("the broker cannot use its LDAP server: try again later".to_owned())
}

/// The key that names the trusted certificates.
fn ca_key(config: &Ldap) -> &'static str {
    if config.ca_store.is_some() {
        "ldap_truststore"
    } else {
        "ldap_ca"
    }
}

impl Directory {
    pub(super) fn new(config: &Ldap) -> Result<Self, Invalid> {
        search::check_filters(config)?;
        let mut tls = None;
        if config.uses_tls() {
            let (ca, store) = (config.ca.clone(), config.ca_store.clone());
            let paths = Vec::from_iter(ca.clone());
            let read = move || {
                ldap_config(ca.as_deref(), store.as_ref()).map_err(|error| format!("{error:#}"))
            };
            let loaded = Renewed::new("the CA certificates for LDAP", paths, read);
            tls = Some(loaded.map_err(|error| Invalid {
                key: ca_key(config),
                problem: format!("cannot load the CA certificates for LDAP: {error}"),
                hint: "set ldap_ca to the PEM file of the CA that signed the LDAP server's certificate, or set ldap_truststore and ldap_truststore_password",
            })?);
        }
        Ok(Self {
            config: config.clone(),
            tls,
            connections: Semaphore::new(CONNECTIONS_MAX),
            preferred: AtomicUsize::new(0),
            logins: Expiring::new(CACHED_MAX),
            users: Expiring::new(CACHED_MAX),
        })
    }

    /// Waits for the right to open a connection.
    pub(super) async fn turn(&self) -> Result<SemaphorePermit<'_>, LoginError> {
        match timeout(self.config.timeout * 2, self.connections.acquire()).await {
            Ok(Ok(turn)) => Ok(turn),
            _ => Err(unavailable()),
        }
    }

    pub(super) fn cached_login(&self, digest: &Fingerprint) -> Found {
        self.logins.get(digest, monotonic_ms())
    }

    /// `None` for an unknown user or a wrong password. The caller holds a [turn](Self::turn).
    pub(super) async fn login(
        &self,
        name: &str,
        password: &str,
        digest: Fingerprint,
    ) -> Result<Found, LoginError> {
        if password.is_empty() || name.len().max(password.len()) > TEXT_BYTES_MAX {
            return Ok(None);
        }
        let found = self.ask(name, Some(password)).await?;
        if let Some(entry) = &found {
            let expires_ms = monotonic_ms() + CACHE_MS;
            self.logins.insert(digest, Arc::clone(entry), expires_ms);
            self.remember(name, found.clone());
            self.remember(&entry.name, found.clone());
        }
        Ok(found)
    }

    /// A user's present entry, without a password.
    pub(super) async fn look_up(&self, name: &str) -> Result<Found, LoginError> {
        let known = || self.users.get(&name.to_owned(), monotonic_ms());
        let fresh = || known().filter(|(_, until_ms)| monotonic_ms() < *until_ms);
        if let Some((found, _)) = fresh() {
            return Ok(found);
        }
        let asked = async {
            let _turn = self.turn().await?;
            if let Some((found, _)) = fresh() {
                return Ok(found);
            }
            let found = self.ask(name, None).await?;
            self.remember(name, found.clone());
            Ok(found)
        };
        asked.await.or_else(|error: LoginError| {
            let (found, _) = known().ok_or(error)?;
            self.remember(name, found.clone());
            Ok(found)
        })
    }

    fn remember(&self, name: &str, found: Found) {
        let now_ms = monotonic_ms();
        let value = (found, now_ms + CACHE_MS);
        self.users.insert(name.to_owned(), value, now_ms + STALE_MS);
    }

    /// Tries each server once.
    async fn ask(&self, name: &str, password: Option<&str>) -> Result<Found, LoginError> {
        let urls = &self.config.urls;
        let servers = urls.iter().enumerate().cycle();
        for (index, url) in servers.skip(self.preferred.load(Relaxed)).take(urls.len()) {
            let asking = Box::pin(self.ask_server(url, name, password));
            let asking = async { contain(Scope::Login, asking).await? };
            match timeout(self.config.timeout, asking).await {
                Ok(Ok(entry)) => {
                    self.preferred.store(index, Relaxed);
                    return Ok(entry.map(Arc::new));
                }
                Ok(Err(error)) => tracing::error!("LDAP server {url}: {error:#}"),
                Err(_) => tracing::error!("LDAP server {url} did not answer within ldap_timeout"),
            }
        }
        Err(unavailable())
    }

    async fn ask_server(
        &self,
        url: &str,
        name: &str,
        password: Option<&str>,
    ) -> anyhow::Result<Option<Entry>> {
        let is_secure = self.config.start_tls || url.starts_with("ldaps:");
        let tls = match &self.tls {
            Some(trusted) if is_secure => Some(trusted.get().await),
            _ => None,
        };
        let connected = Transport::connect(url, tls, ca_key(&self.config)).await;
        let (transport, mut ldap) = connected.context("cannot connect")?;
        let requests = async move {
            let entry = search::user(&mut ldap, &self.config, name, password).await;
            // The result is known, whether or not the server takes the notice.
            let was_open = ldap.unbind().await.is_ok();
            (entry, was_open)
        };
        match tokio::join!(requests, transport.run()) {
            ((Err(_), false), Err(cause)) => Err(cause),
            ((entry, _), _) => entry,
        }
    }
}
