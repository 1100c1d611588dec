//! Salted digests of the passwords that are known to match a stored hash. They exist only in memory.

use serde::{Deserialize, Serialize};
use subtle::ConstantTimeEq;

use super::expiring::Expiring;
use super::{Fingerprint, digest};

const ENTRIES_MAX: usize = 100_000;

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Verifier {
    salt: [u8; 16],
    digest: Fingerprint,
}

/// An entry belongs to a user and one stored password, so a changed password voids it.
pub(super) struct Verified(pub(super) Expiring<Fingerprint, Verifier>);

impl Verified {
    pub(super) fn new() -> Self {
        Self(Expiring::new(ENTRIES_MAX))
    }

    /// `stored` is the fingerprint of the stored form, and `password` the digest of the password.
    pub(super) fn insert(&self, user: &str, stored: &Fingerprint, password: &Fingerprint) {
        let salt: [u8; 16] = rand::random();
        let verifier = Verifier {
            salt,
            digest: digest(&[&salt, password]),
        };
        self.0
            .insert(digest(&[user.as_bytes(), stored]), verifier, u64::MAX);
    }

    pub(super) fn contains(
        &self,
        user: &str,
        stored: &Fingerprint,
        password: &Fingerprint,
    ) -> bool {
        let known = self.0.get(&digest(&[user.as_bytes(), stored]), 0);
        known.is_some_and(|it| it.digest.ct_eq(&digest(&[&it.salt, password])).into())
    }
}
