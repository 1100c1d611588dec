//! The knowledge about logins that nodes copy from each other, so that a new master admits known users at once.
//!
//! It grants access and helps to guess passwords. So it travels only over the nodes' mutual TLS, and is never stored.

use std::collections::BTreeMap;

use replicamq_transport::clock::monotonic_ms;
use serde::{Deserialize, Serialize};

use super::throttle::Client;
use super::verified::Verifier;
use super::{Authenticator, Fingerprint, digest};

const PAGE_ENTRIES: usize = 2_000;

/// How much of another node's knowledge has been copied.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Cursor {
    /// Identifies the process that numbered the entries.
    source: Fingerprint,
    verified: u64,
    trusted: u64,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Logins {
    pub(crate) next: Cursor,
    verified: Vec<(Fingerprint, Verifier)>,
    /// The clients that are exempt from their address's limit, with the remaining milliseconds.
    trusted: Vec<(Client, u64)>,
    /// Key sets, by the issuer's URL.
    keys: BTreeMap<String, String>,
}

impl Logins {
    pub(crate) fn is_partial(&self) -> bool {
        self.verified.len().max(self.trusted.len()) == PAGE_ENTRIES
    }
}

impl Authenticator {
    pub(crate) fn export(&self, cursor: Cursor, issuers: &[String]) -> Logins {
        let source = digest(&[&self.salt]);
        let mut next = if cursor.source == source {
            cursor
        } else {
            Cursor {
                source,
                ..Cursor::default()
            }
        };
        let verified = self.verified.0.changes(&mut next.verified, PAGE_ENTRIES);
        let trusted = self
            .throttle
            .trusted
            .changes(&mut next.trusted, PAGE_ENTRIES);
        let ((sources, _), now_ms) = (self.sources(), monotonic_ms());
        let wanted = sources
            .config
            .issuers
            .iter()
            .filter(|it| issuers.contains(&it.id()));
        Logins {
            next,
            verified: verified
                .into_iter()
                .map(|(key, verifier, _)| (key, verifier))
                .collect(),
            trusted: trusted
                .into_iter()
                .map(|(client, (), end_ms)| (client, end_ms.saturating_sub(now_ms)))
                .collect(),
            keys: wanted
                .filter_map(|it| Some((it.id(), self.keys.document(it)?)))
                .collect(),
        }
    }

    pub(crate) fn import(&self, mut logins: Logins) {
        for (key, verifier) in logins.verified {
            self.verified.0.renew(key, verifier, u64::MAX);
        }
        for (client, left_ms) in logins.trusted.into_iter().filter(|it| it.1 > 0) {
            self.throttle
                .trusted
                .renew(client, (), monotonic_ms().saturating_add(left_ms));
        }
        for issuer in &self.sources().0.config.issuers {
            if let Some(document) = logins.keys.remove(&issuer.id()) {
                self.keys.adopt(issuer, document);
            }
        }
    }
}
