//! Keeps a login that waited for its hash from replacing a later connection of the same client.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use super::expiring::Expiring;
use super::{Fingerprint, digest};

const CLIENTS_MAX: usize = 20_000;

pub(crate) struct LoginOrder {
    last_ticket: AtomicU64,
    /// The latest admitted ticket of each client. It also serves as the expiry, so the oldest are evicted.
    admitted: Expiring<Fingerprint, u64>,
}

impl LoginOrder {
    pub(super) fn new() -> Self {
        Self {
            last_ticket: AtomicU64::new(1),
            admitted: Expiring::new(CLIENTS_MAX),
        }
    }

    /// Numbers a login at its start.
    pub(crate) fn ticket(&self) -> u64 {
        self.last_ticket.fetch_add(1, Relaxed)
    }

    /// Returns false if a later login of this client has been admitted.
    pub(crate) fn admit(&self, client: &str, ticket: u64) -> bool {
        let mut latest = ticket;
        self.admitted
            .update(digest(&[client.as_bytes()]), 0, |known| {
                latest = ticket.max(known.unwrap_or(0));
                (latest, latest)
            });
        latest == ticket
    }
}
