//! Compares a password with those of an account. An account has two hashes while its password is rotated.

use password_auth::verify_password;
use replicamq_config::JettyPassword;
use subtle::ConstantTimeEq;

use super::{Account, Files};
use crate::auth::hashing::{Turn, is_fast};
use crate::auth::{Fingerprint, digest};

fn fingerprint(hash: &str) -> Fingerprint {
    digest(&[hash.as_bytes()])
}

impl Account {
    fn hashes(&self) -> impl Iterator<Item = &str> {
        match self {
            Self::Hashed(hashes) => hashes.split_whitespace(),
            Self::Plain(_) | Self::Md5(_) => "".split_whitespace(),
        }
    }

    fn slow_hashes(&self) -> impl Iterator<Item = &str> {
        self.hashes().filter(|hash| !is_fast(hash))
    }
}

impl Files {
    /// The fingerprints of a user's valid passwords.
    pub(in crate::auth) fn passwords_of(&self, name: &str) -> Vec<Fingerprint> {
        match self.account(name) {
            Some(account @ Account::Hashed(_)) => account.hashes().map(fingerprint).collect(),
            other => other.map(Account::fingerprint).into_iter().collect(),
        }
    }

    /// The fingerprint of the password that `replicamq user retire` would withdraw.
    pub(in crate::auth) fn previous_password_of(&self, name: &str) -> Option<Fingerprint> {
        self.account(name)?.hashes().nth(1).map(fingerprint)
    }

    /// Takes only microseconds.
    pub(in crate::auth) fn verify_generated(
        &self,
        name: &str,
        password: &str,
    ) -> Option<Fingerprint> {
        let mut hashes = self.account(name)?.hashes();
        hashes
            .find(|hash| is_fast(hash) && verify_password(password, hash).is_ok())
            .map(fingerprint)
    }

    /// Returns the fingerprint of the matching password. Every failure costs the same number of hashes, so that
    /// its duration does not reveal whether the user exists.
    pub(in crate::auth) fn verify(
        &self,
        name: &str,
        password: &str,
        turn: &Turn,
    ) -> Option<Fingerprint> {
        let account = self.account(name);
        let is_right = match account {
            Some(Account::Plain(own)) => own.ct_eq(&fingerprint(password)).into(),
            Some(Account::Md5(own)) => own.ct_eq(&JettyPassword::md5(password)).into(),
            Some(Account::Hashed(_)) | None => false,
        };
        if is_right {
            return account.map(Account::fingerprint);
        }
        let own = || account.into_iter().flat_map(Account::slow_hashes);
        if let Some(hash) = own().find(|hash| turn.verify(password, hash)) {
            return Some(fingerprint(hash));
        }
        let costliest = self
            .accounts
            .values()
            .max_by_key(|it| it.slow_hashes().count())?;
        for decoy in costliest.slow_hashes().skip(own().count()) {
            std::hint::black_box(turn.verify(password, decoy));
        }
        None
    }
}
