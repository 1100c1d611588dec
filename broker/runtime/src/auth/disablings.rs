//! Remembers which users were disabled, removed or given another password, so that undoing that change does not
//! revive their earlier console sessions.
//!
//! Nothing is stored. A node that has missed a version of the definitions, or has restarted, must assume that the
//! versions it has not seen disabled everyone.

use std::collections::BTreeMap;

use replicamq_config::{Authentication, ListedPassword};

use super::ldap::folded;
use super::{Fingerprint, digest};

/// Beyond this number of names, the history starts again.
const NAMES_MAX: usize = 100_000;

/// The disabled users of consecutive versions of the definitions.
#[derive(Debug, Default)]
pub(crate) struct Disablings {
    first: u64,
    current: u64,
    /// The latest version in which each user was disabled, by a name that covers all spellings of an LDAP user.
    latest: BTreeMap<String, u64>,
    /// Identifies the password with which each user logs in to the console under the current version.
    passwords: BTreeMap<String, Fingerprint>,
}

impl Disablings {
    pub(crate) fn of(version: u64, users: &Authentication) -> Self {
        // A console user hides a messaging user of the same name.
        let accounts = users.users.iter().chain(&users.console.users);
        let passwords = accounts.map(|it| {
            let (ListedPassword::Plain(secret) | ListedPassword::Hashed(secret)) = &it.password;
            (it.name.clone(), digest(&[secret.reveal().as_bytes()]))
        });
        let disabled = &users.disabled_users;
        Self {
            first: version,
            current: version,
            latest: disabled.iter().map(|it| (folded(it), version)).collect(),
            passwords: passwords.collect(),
        }
    }

    /// Adds the history that precedes this version, unless there is a gap or the versions have started again.
    pub(super) fn inherit(&mut self, earlier: &Self) {
        let follows = matches!(self.current.checked_sub(earlier.current), Some(0 | 1));
        if follows && earlier.latest.len() <= NAMES_MAX {
            self.first = earlier.first;
            // A user who returns counts too, because this node may not have seen the removal.
            let is_next = earlier.current > 0 && self.current > earlier.current;
            for (user, password) in self.passwords.iter().filter(|_| is_next) {
                if earlier.passwords.get(user) != Some(password) {
                    self.latest.insert(folded(user), self.current);
                }
            }
            for (user, version) in &earlier.latest {
                self.latest.entry(user.clone()).or_insert(*version);
            }
        }
    }

    /// Whether a version after the one under which the user logged in may have disabled that user.
    pub(crate) fn may_have_ended(&self, user: &str, login_version: u64) -> bool {
        login_version.saturating_add(1) < self.first
            || self
                .latest
                .get(&folded(user))
                .is_some_and(|it| *it > login_version)
    }

    pub(crate) fn version(&self) -> u64 {
        self.current
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Only version 3 disables a user.
    fn after(versions: &[u64]) -> Disablings {
        versions
            .iter()
            .fold(Disablings::default(), |earlier, version| {
                let disabled = (*version == 3).then(|| "ann".to_owned());
                let users = Authentication {
                    disabled_users: disabled.into_iter().collect(),
                    ..Authentication::default()
                };
                let mut next = Disablings::of(*version, &users);
                next.inherit(&earlier);
                next
            })
    }

    #[test]
    fn only_earlier_sessions_of_the_disabled_user_end() {
        let seen = after(&[1, 2, 3, 4, 4, 5]);
        assert!(seen.may_have_ended("ann", 2) && seen.may_have_ended("Ann", 2));
        assert!(!seen.may_have_ended("ann", 4));
        assert!(!seen.may_have_ended("bob", 1));
    }

    #[test]
    fn a_missed_version_ends_the_sessions_before_it() {
        let seen = after(&[1, 2, 4]);
        assert!(seen.may_have_ended("ann", 2));
        assert!(!seen.may_have_ended("bob", 3));
    }

    #[test]
    fn versions_that_start_again_lock_nobody_out() {
        assert!(!after(&[1, 2, 3, 4, 1]).may_have_ended("ann", 1));
    }
}
