//! Tells which logins still use the previous password of a user who has two.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};

use replicamq_core::Principal;

use super::{Authenticator, Evidence, Fingerprint, Grant};

const PRUNE_AT_MIN: usize = 1_024;

/// The password of each grant whose principal is still in use. Every grant has its own `Arc`, which the core keeps with
/// the connection, so its address identifies the login.
#[derive(Default)]
pub(super) struct UsedPasswords(Mutex<Entries>);

#[derive(Default)]
struct Entries {
    /// The weak reference keeps the address from being reused.
    by_address: BTreeMap<usize, (Weak<Principal>, Fingerprint)>,
    /// Unused entries are removed at this size, which doubles that of the rest.
    prune_at: usize,
}

impl UsedPasswords {
    pub(super) fn record(&self, grant: Grant) -> Grant {
        let Evidence::File(fingerprint) = grant.evidence else {
            return grant;
        };
        let mut entries = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if entries.by_address.len() >= entries.prune_at {
            entries.by_address.retain(|_, it| it.0.strong_count() > 0);
            entries.prune_at = PRUNE_AT_MIN.max(2 * entries.by_address.len());
        }
        let address = Arc::as_ptr(&grant.principal).addr();
        let entry = (Arc::downgrade(&grant.principal), fingerprint);
        entries.by_address.insert(address, entry);
        grant
    }

    fn of(&self, principal: &Arc<Principal>) -> Option<Fingerprint> {
        let entries = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        Some(entries.by_address.get(&Arc::as_ptr(principal).addr())?.1)
    }
}

impl Authenticator {
    /// Whether retiring its user's previous password would end the login that this principal came from.
    pub(crate) fn uses_previous_password(&self, principal: &Arc<Principal>) -> bool {
        let name = &principal.name;
        let passwords = self.sources().0.files.last().passwords_of(name);
        let ([new, _], Some(used)) = (&passwords[..], self.used_passwords.of(principal)) else {
            return false;
        };
        *new != used && !self.verified.contains(name, new, &used)
    }
}
