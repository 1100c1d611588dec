//! Limits the rate of failed logins.
//!
//! Each pair of address and user name has a leaky bucket, and each address a larger one against guessing across names.
//! No limit applies to a name alone, because anybody could then lock that user out. A wrong password counts once however
//! often it is repeated, so a misconfigured client does not fill a bucket. A success does not empty one, or a busy valid
//! client would give unlimited guesses to others at its address.

use std::fmt;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use replicamq_transport::clock;

use super::expiring::Expiring;
use super::hashing::Class;
use super::{Fingerprint, LoginError, digest};

/// A full bucket drains in this time.
const WINDOW_MS: u64 = 60_000;
/// An address may fail this many times as often as one user at that address.
const ADDRESS_FACTOR: u64 = 10;
/// A rejected password is denied without another verification for this long.
const REJECTION_MS: u64 = 5_000;
/// How long a bucket remembers its passwords after the last attempt.
const PASSWORDS_KEPT_MS: u64 = 600_000;
/// How long a successful login exempts its user from the limit of its address.
const TRUST_MS: u64 = 86_400_000;
/// The passwords that one bucket remembers.
const PASSWORDS_MAX: usize = 4;
/// The entries of each table.
const ENTRIES_MAX: usize = 20_000;

const GRACE_MS: u64 = 120_000;
const GRACE_FAILURES: u64 = 2_000;

type Network = Option<IpAddr>;
pub(super) type Client = (Network, Fingerprint);

/// A password that has not been verified yet.
pub(super) struct Attempt<'a> {
    pub(super) from: Option<IpAddr>,
    pub(super) user: &'a str,
    pub(super) is_operator: bool,
    /// Salted.
    pub(super) digest: Fingerprint,
}

impl Attempt<'_> {
    pub(super) fn network(&self) -> Network {
        client(self.from, "").0
    }
}

#[derive(Clone, Default)]
struct Bucket {
    empty_at_ms: u64,
    /// Passwords that are counted already, each with the time of its last rejection.
    passwords: Vec<(Fingerprint, Option<u64>)>,
}

/// The failed logins since the broker started.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LoginFailures {
    /// The credentials were wrong or missing.
    pub denied: u64,
    /// The rate limit refused the attempt.
    pub throttled: u64,
    /// No LDAP server answered.
    pub unavailable: u64,
}

/// The rate limit for failed logins.
pub(crate) struct Throttle {
    /// Failures per window for one client; 0 means no limit.
    limit: AtomicU64,
    /// Until then, up to `grace_failures` failures do not count against their address.
    grace_until_ms: AtomicU64,
    grace_failures: AtomicU64,
    clients: Expiring<Client, Bucket>,
    /// The time at which each bucket is empty.
    networks: Expiring<Network, u64>,
    pub(super) trusted: Expiring<Client, ()>,
    denied: AtomicU64,
    throttled: AtomicU64,
    unavailable: AtomicU64,
    now_ms: fn() -> u64,
}

impl fmt::Debug for Throttle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.failures().fmt(f)
    }
}

/// One IPv6 host usually owns a /64, and LDAP ignores case and blanks in names.
fn client(from: Option<IpAddr>, user: &str) -> Client {
    let network = from.map(|address| match address.to_canonical() {
        IpAddr::V6(v6) => Ipv6Addr::from_bits(v6.to_bits() >> 64 << 64).into(),
        v4 @ IpAddr::V4(_) => v4,
    });
    let name = super::ldap::folded(user).replace(' ', "");
    (network, digest(&[name.as_bytes()]))
}

/// Succeeds if a bucket for `limit` failures per window can take another.
fn has_capacity(empty_at_ms: u64, limit: u64, now_ms: u64) -> Result<(), Duration> {
    let full_ms = limit.saturating_sub(1) * cost_ms(limit);
    match empty_at_ms.saturating_sub(now_ms + full_ms) {
        wait_ms if wait_ms > 0 && limit > 0 => Err(Duration::from_millis(wait_ms)),
        _ => Ok(()),
    }
}

fn cost_ms(limit: u64) -> u64 {
    WINDOW_MS.checked_div(limit).unwrap_or(0)
}

impl Throttle {
    pub(super) fn new(limit: u32) -> Self {
        Self {
            limit: AtomicU64::new(limit.into()),
            grace_until_ms: AtomicU64::new(0),
            grace_failures: AtomicU64::new(0),
            clients: Expiring::new(ENTRIES_MAX),
            networks: Expiring::new(ENTRIES_MAX),
            trusted: Expiring::new(ENTRIES_MAX),
            denied: AtomicU64::new(0),
            throttled: AtomicU64::new(0),
            unavailable: AtomicU64::new(0),
            now_ms: clock::monotonic_ms,
        }
    }

    pub(super) fn set_limit(&self, limit: u32) {
        self.limit.store(limit.into(), Relaxed);
    }

    /// After a failover, all misconfigured clients fail at once. They must not lock out the valid users at their
    /// address, whom this node may not know yet.
    pub(crate) fn begin_grace(&self) {
        self.grace_until_ms
            .store((self.now_ms)() + GRACE_MS, Relaxed);
        self.grace_failures.store(GRACE_FAILURES, Relaxed);
    }

    fn use_grace(&self) -> bool {
        (self.now_ms)() < self.grace_until_ms.load(Relaxed)
            && self
                .grace_failures
                .fetch_update(Relaxed, Relaxed, |left| left.checked_sub(1))
                .is_ok()
    }

    /// Whether a password may be checked now. The error holds the time to wait.
    pub(crate) fn check(
        &self,
        from: impl Into<Option<IpAddr>>,
        user: &str,
    ) -> Result<(), Duration> {
        let (client, now_ms) = (client(from.into(), user), (self.now_ms)());
        let bucket = self.clients.get(&client, now_ms).unwrap_or_default();
        has_capacity(bucket.empty_at_ms, self.limit.load(Relaxed), now_ms)?;
        self.check_network(&client, now_ms)
    }

    /// Records a wrong password that the caller has checked itself. Its repetitions count toward the limit once.
    pub(crate) fn failed_with(&self, from: impl Into<Option<IpAddr>>, user: &str, password: &str) {
        let attempt = Attempt {
            is_operator: true,
            from: from.into(),
            user,
            digest: digest(&[user.as_bytes(), password.as_bytes()]),
        };
        self.charge(&attempt);
        self.rejected(&attempt);
        self.count(&LoginError::Denied);
    }

    /// Records a correct password.
    pub(crate) fn succeeded(&self, from: impl Into<Option<IpAddr>>, user: &str) {
        let expires_ms = (self.now_ms)() + TRUST_MS;
        self.trusted
            .renew(client(from.into(), user), (), expires_ms);
    }

    /// The counters for metrics.
    pub(crate) fn failures(&self) -> LoginFailures {
        LoginFailures {
            denied: self.denied.load(Relaxed),
            throttled: self.throttled.load(Relaxed),
            unavailable: self.unavailable.load(Relaxed),
        }
    }

    pub(crate) fn count(&self, error: &LoginError) {
        let counter = match error {
            LoginError::Denied | LoginError::NoRole => &self.denied,
            LoginError::Throttled(_) => &self.throttled,
            LoginError::Unavailable(_) => &self.unavailable,
        };
        counter.fetch_add(1, Relaxed);
    }

    /// Counts the attempt before `verify` waits for anything, so that concurrent guesses cannot exceed the limit. The
    /// charge is refunded unless the password is wrong.
    pub(super) async fn charging<T>(
        &self,
        attempt: &Attempt<'_>,
        verify: impl Future<Output = Result<T, LoginError>>,
    ) -> Result<T, LoginError> {
        self.admit(attempt)?;
        self.charge(attempt);
        let verified = verify.await;
        if matches!(verified, Ok(_) | Err(LoginError::Unavailable(_))) {
            self.change(attempt, |bucket, cost_ms, _| {
                let counted = bucket.passwords.len();
                bucket.passwords.retain(|(it, _)| *it != attempt.digest);
                if bucket.passwords.len() < counted {
                    bucket.empty_at_ms = bucket.empty_at_ms.saturating_sub(cost_ms);
                }
            });
        }
        verified
    }

    /// Whether a slow verification is worthwhile. Others may have failed while the attempt waited for its turn.
    pub(super) fn admit(&self, attempt: &Attempt<'_>) -> Result<(), LoginError> {
        let (client, now_ms) = (client(attempt.from, attempt.user), (self.now_ms)());
        let bucket = self.clients.get(&client, now_ms).unwrap_or_default();
        let is_rejected = bucket.passwords.iter().any(|(digest, rejected_ms)| {
            *digest == attempt.digest && rejected_ms.is_some_and(|ms| now_ms < ms + REJECTION_MS)
        });
        if is_rejected {
            return Err(LoginError::Denied);
        }
        let allowed = self.check_network(&client, now_ms);
        allowed.map_err(LoginError::Throttled)
    }

    /// Records that a verification found the password wrong.
    pub(super) fn rejected(&self, attempt: &Attempt<'_>) {
        let mut is_repeated = false;
        self.change(attempt, |bucket, _, now_ms| {
            let mut passwords = bucket.passwords.iter_mut();
            let own = passwords.find(|(digest, _)| *digest == attempt.digest);
            is_repeated = own.is_some_and(|(_, at_ms)| at_ms.replace(now_ms).is_some());
        });
        if !is_repeated && !self.use_grace() {
            let (network, now_ms) = (client(attempt.from, "").0, (self.now_ms)());
            let cost_ms = cost_ms(self.limit.load(Relaxed) * ADDRESS_FACTOR);
            self.networks.update(network, now_ms, |empty_at_ms| {
                let empty_at_ms = empty_at_ms.unwrap_or(now_ms) + cost_ms;
                (empty_at_ms, empty_at_ms)
            });
        }
    }

    /// For a password that was compared with a stored one. The attempt's digest covers both, so the result lasts.
    pub(super) fn rejected_for_good(&self, attempt: &Attempt<'_>) {
        self.rejected(attempt);
        self.change(attempt, |bucket, _, now_ms| {
            for (_, rejected_ms) in bucket
                .passwords
                .iter_mut()
                .filter(|it| it.0 == attempt.digest)
            {
                *rejected_ms = Some(now_ms + PASSWORDS_KEPT_MS / 2);
            }
        });
    }

    pub(super) fn class_of(&self, attempt: &Attempt<'_>) -> Class {
        match self
            .trusted
            .get(&client(attempt.from, attempt.user), (self.now_ms)())
        {
            _ if attempt.is_operator => Class::Operator,
            Some(()) => Class::Known,
            None => Class::Stranger,
        }
    }

    fn charge(&self, attempt: &Attempt<'_>) {
        self.change(attempt, |bucket, cost_ms, now_ms| {
            let passwords = &mut bucket.passwords;
            if passwords.iter().all(|(it, _)| *it != attempt.digest) {
                passwords.truncate(PASSWORDS_MAX - 1);
                passwords.insert(0, (attempt.digest, None));
                bucket.empty_at_ms = bucket.empty_at_ms.max(now_ms) + cost_ms;
            }
        });
    }

    /// `change` also gets the cost of one failure and the time.
    fn change(&self, attempt: &Attempt<'_>, change: impl FnOnce(&mut Bucket, u64, u64)) {
        let (client, now_ms) = (client(attempt.from, attempt.user), (self.now_ms)());
        self.clients.update(client, now_ms, |bucket| {
            let mut bucket = bucket.unwrap_or_default();
            change(&mut bucket, cost_ms(self.limit.load(Relaxed)), now_ms);
            // The fullest buckets expire last, so a flood of other names does not evict them.
            let expires_ms = bucket.empty_at_ms.max(now_ms) + PASSWORDS_KEPT_MS;
            (bucket, expires_ms)
        });
    }

    fn check_network(&self, client: &Client, now_ms: u64) -> Result<(), Duration> {
        match self.networks.get(&client.0, now_ms) {
            Some(empty_at_ms) if self.trusted.get(client, now_ms).is_none() => {
                let limit = self.limit.load(Relaxed) * ADDRESS_FACTOR;
                has_capacity(empty_at_ms, limit, now_ms)
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    thread_local!(static NOW_MS: Cell<u64> = const { Cell::new(0) });

    fn throttle(limit: u32) -> Throttle {
        Throttle {
            now_ms: || NOW_MS.get(),
            ..Throttle::new(limit)
        }
    }

    fn ip(text: &str) -> IpAddr {
        text.parse().unwrap()
    }

    #[test]
    fn guesses_block_only_that_user_at_that_network_until_the_bucket_drains() {
        let (throttle, guesser) = (throttle(3), ip("2001:db8::1"));
        for guess in ["a", "b", "c"] {
            assert_eq!(throttle.check(guesser, "shop"), Ok(()));
            throttle.failed_with(guesser, "shop", guess);
            throttle.succeeded(guesser, "shop");
        }
        let wait = Err(Duration::from_secs(20));
        assert_eq!(throttle.check(guesser, "shop"), wait);
        assert_eq!(throttle.check(ip("2001:db8::2"), " SHOP"), wait);
        assert_eq!(throttle.check(guesser, "billing"), Ok(()));
        assert_eq!(throttle.check(ip("2001:db8:0:1::1"), "shop"), Ok(()));
        NOW_MS.set(20_000);
        assert_eq!(throttle.check(guesser, "shop"), Ok(()));
        throttle.failed_with(guesser, "shop", "d");
        assert_eq!(throttle.check(guesser, "shop"), wait);
        throttle.set_limit(0);
        assert_eq!(throttle.check(guesser, "shop"), Ok(()));
    }

    #[test]
    fn a_repeated_password_counts_once() {
        let (throttle, from) = (throttle(2), ip("10.0.0.1"));
        for _ in 0..100 {
            throttle.failed_with(from, "shop", "outdated");
        }
        assert_eq!(throttle.check(from, "shop"), Ok(()));
        assert_eq!(throttle.failures().denied, 100);
        throttle.failed_with(from, "shop", "other");
        assert!(throttle.check(from, "shop").is_err());
    }

    #[test]
    fn guessing_across_names_blocks_the_address_except_for_its_known_users() {
        let (throttle, from) = (throttle(2), ip("10.0.0.1"));
        throttle.succeeded(from, "shop");
        for number in 0..20 {
            assert_eq!(throttle.check(from, "new"), Ok(()));
            throttle.failed_with(from, &format!("user{number}"), "guess");
        }
        assert!(throttle.check(ip("::ffff:10.0.0.1"), "new").is_err());
        assert_eq!(throttle.check(from, "shop"), Ok(()));
        assert_eq!(throttle.check(ip("10.0.0.2"), "new"), Ok(()));
    }
}
