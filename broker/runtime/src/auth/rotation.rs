//! Tells which logins still use the previous password of a user who has two.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError, Weak};

use replicamq_core::Principal;
use replicamq_transport::clock;

use super::expiring::Expiring;
use super::files::Files;
use super::{Authenticator, Evidence, Fingerprint, Grant};

const PRUNE_AT_MIN: usize = 1_024;

/// Beyond this, the older half is dropped.
const OPERATOR_LOGINS_MAX: usize = 10_000;

/// The last logins on the admin port with a previous password, by user, password and address. That port keeps no
/// connection with a login that could be listed. The expiry of an entry is the Unix time of its login.
pub(super) struct OperatorLogins(Expiring<(String, Fingerprint, IpAddr), ()>);

impl OperatorLogins {
    pub(super) fn new() -> Self {
        Self(Expiring::new(OPERATOR_LOGINS_MAX))
    }

    /// Takes a successful login, whose password has the fingerprint `used` in `accounts`.
    pub(super) fn note(
        &self,
        accounts: &Files,
        user: &str,
        used: Fingerprint,
        from: Option<IpAddr>,
    ) {
        if let Some(from) = from
            && accounts.previous_password_of(user) == Some(used)
        {
            let key = (user.to_owned(), used, from);
            self.0.insert(key, (), clock::unix_ms());
        }
    }
}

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
    /// The addresses from which this user has logged in on the admin port with its previous password, each with the
    /// Unix time of the last login.
    pub(crate) fn previous_operator_logins(
        &self,
        user: &str,
        is_console: bool,
    ) -> Vec<(IpAddr, u64)> {
        let files = self.sources().0.files.last();
        let accounts = if is_console {
            files.console.as_ref()
        } else {
            Some(&files)
        };
        let previous = accounts.and_then(|it| it.previous_password_of(user));
        let logins = self.operator_logins.0.expiries().into_iter();
        let own = logins.filter(|((name, used, _), _)| name == user && Some(*used) == previous);
        own.map(|((.., from), time_ms)| (from, time_ms)).collect()
    }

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
