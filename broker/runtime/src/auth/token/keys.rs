//! The cached keys of each issuer. They outlive reloads, and stay in use for as long as their provider fails.

use std::sync::Arc;
use std::time::Duration;

use anyhow::ensure;
use replicamq_config::{Issuer, KeyLocation};
use replicamq_panics::inherit;
use replicamq_transport::clock::monotonic_ms;
use tokio::sync::{Mutex, OwnedMutexGuard, watch};
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::jwt::Key;
use super::provider;
use crate::auth::expiring::Expiring;

/// The pause after a fetch that failed, and after one that an unknown key caused.
const RETRY: Duration = Duration::from_secs(10);
/// `iat` is rounded to seconds, and comes from another clock.
const ISSUED_AT_ERROR: Duration = Duration::from_secs(2);

/// By the issuer's URL and the location of its keys. A full cache drops the least recently used entries.
pub(in crate::auth) struct KeyCache(Expiring<(String, KeyLocation), Entry>);

#[derive(Clone, Default)]
struct Entry {
    keys: watch::Sender<Arc<[Key]>>,
    /// Locked during a fetch.
    fetches: Arc<Mutex<Fetches>>,
    /// The last key set that was loaded; empty if every attempt has failed, and `None` before the first.
    document: watch::Sender<Option<String>>,
}

#[derive(Default)]
struct Fetches {
    last_ms: Option<u64>,
    last_miss_ms: Option<u64>,
    /// The error of the last fetch.
    failure: Option<String>,
}

impl KeyCache {
    pub(in crate::auth) fn new() -> Self {
        Self(Expiring::new(4 * Issuer::COUNT_MAX))
    }

    fn entry(&self, issuer: &Issuer) -> Entry {
        let mut found = None;
        // Read at time 0, no entry expires, and its expiry serves as the time of its last use.
        self.0
            .update((issuer.url.clone(), issuer.keys.clone()), 0, |old| {
                (
                    found.insert(old.unwrap_or_default()).clone(),
                    monotonic_ms() + 1,
                )
            });
        found.expect("update calls the closure")
    }

    pub(super) fn cached(&self, issuer: &Issuer) -> Arc<[Key]> {
        self.entry(issuer).keys.borrow().clone()
    }

    /// The keys for a token that matched none of the cached ones. Fetches them at most once per [`RETRY`].
    pub(super) async fn after_miss(&self, issuer: &Issuer, token_age: Duration) -> Arc<[Key]> {
        let (entry, missed_ms) = (self.entry(issuer), monotonic_ms());
        // A token that is about as new as the last fetch may have a newer key, so it waits for the next fetch.
        let wait = remaining(RETRY, entry.fetches.lock().await.last_miss_ms);
        if !wait.is_zero() && token_age + wait < RETRY + ISSUED_AT_ERROR {
            sleep(wait).await;
        }
        let mut fetches = Arc::clone(&entry.fetches).lock_owned().await;
        let has_waited = fetches.last_ms > Some(missed_ms);
        if !has_waited && remaining(RETRY, fetches.last_miss_ms).is_zero() {
            fetches.last_miss_ms = Some(monotonic_ms());
            entry.fetch(issuer.clone(), fetches).await;
        }
        self.cached(issuer)
    }

    /// Never returns. The schedule continues if it is cancelled and called again.
    pub(super) async fn keep_current(&self, issuer: &Issuer) {
        // This starts again after a reload, which must drop withdrawn keys.
        let mut is_first = true;
        loop {
            let entry = self.entry(issuer);
            let mut fetches = Arc::clone(&entry.fetches).lock_owned().await;
            let period = match fetches.failure {
                Some(_) => issuer.keys_refresh.min(RETRY),
                None => issuer.keys_refresh,
            };
            let wait = remaining(period, fetches.last_ms);
            if std::mem::take(&mut is_first) || wait.is_zero() {
                // A fetch that panics must not be repeated at once.
                fetches.last_ms = Some(monotonic_ms());
                entry.fetch(issuer.clone(), fetches).await;
            } else {
                drop(fetches);
                sleep(wait).await;
            }
        }
    }

    /// Whether a fetch has ended, and the node has no usable key.
    pub(in crate::auth) fn is_missing(&self, issuer: &Issuer) -> bool {
        let entry = self.entry(issuer);
        entry.document.borrow().is_some() && entry.keys.borrow().is_empty()
    }
}

#[cfg(feature = "rocksdb")]
impl KeyCache {
    pub(in crate::auth) fn document(&self, issuer: &Issuer) -> Option<String> {
        self.entry(issuer).document.borrow().clone()
    }

    /// Uses another node's keys until the provider answers. If it has answered with no key, it may have withdrawn them.
    pub(in crate::auth) fn adopt(&self, issuer: &Issuer, document: String) {
        let entry = self.entry(issuer);
        if let Ok(_no_fetch) = entry.fetches.try_lock()
            && self.document(issuer).is_some_and(|it| it.is_empty())
            && Key::parse_set(&document).is_ok_and(|keys| !keys.is_empty())
            && let Ok(keys) = entry.accept(document)
        {
            tracing::info!(
                issuer = issuer.name,
                keys = keys.len(),
                "copied the issuer's keys from another node"
            );
        }
    }
}

fn remaining(period: Duration, since_ms: Option<u64>) -> Duration {
    since_ms.map_or(Duration::ZERO, |since_ms| {
        period.saturating_sub(Duration::from_millis(
            monotonic_ms().saturating_sub(since_ms),
        ))
    })
}

impl Entry {
    /// The fetch completes even if the caller is cancelled.
    async fn fetch(self, issuer: Issuer, mut fetches: OwnedMutexGuard<Fetches>) {
        let fetch = move || {
            let old = self.keys.borrow().clone();
            let fetched = provider::key_set(&issuer).and_then(|it| self.accept(it));
            self.document.send_modify(|it| {
                it.get_or_insert_default();
            });
            let failure = fetched.as_ref().err().map(|error| format!("{error:#}"));
            let issuer = issuer.name.as_str();
            if let Ok(new) = fetched {
                if fetches.failure.is_some()
                    || old.iter().map(|it| &it.id).ne(new.iter().map(|it| &it.id))
                {
                    tracing::info!(issuer, keys = new.len(), "loaded the issuer's keys");
                }
            } else if failure != fetches.failure {
                let (cached, error) = (self.keys.borrow().len(), failure.as_deref());
                let effect = if cached == 0 {
                    "its tokens are refused"
                } else {
                    "cached keys stay in use"
                };
                tracing::warn!(
                    issuer,
                    cached,
                    error,
                    "cannot load the issuer's keys; {effect}"
                );
            }
            fetches.failure = failure;
            fetches.last_ms = Some(monotonic_ms());
        };
        drop(spawn_blocking(inherit(fetch)).await);
    }

    /// A set without a usable key is a failure, but it still withdraws the cached keys.
    fn accept(&self, document: String) -> anyhow::Result<Arc<[Key]>> {
        let keys: Arc<[Key]> = Key::parse_set(&document)?.into();
        self.keys.send_replace(Arc::clone(&keys));
        self.document.send_replace(Some(document));
        ensure!(
            !keys.is_empty(),
            "the key set has no public key for signatures"
        );
        Ok(keys)
    }
}
