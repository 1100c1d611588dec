//! Quotas of users and groups. The broker enforces the counts. The owner of a connection enforces the rates with a
//! [`RateLimiter`], before a send reaches the broker.

mod rate;
mod total;

use std::collections::BTreeMap;
use std::fmt;
use std::num::NonZeroU64;
use std::sync::Arc;

use crate::access::Principal;
pub use crate::api::resource::Resource;
use crate::policy::permission::{ANONYMOUS, EVERYONE};
pub use rate::RateLimiter;
pub use total::TotalLimit;

/// The user or group whose usage a quota limits. Its text, `user NAME` or `group NAME`, is stored.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Account(pub(crate) String);

impl Account {
    /// The quota of the user `*` is the default for each user.
    pub fn user(name: &str) -> Self {
        Self(format!("user {name}"))
    }

    /// Every user is in the group `*`.
    pub fn group(name: &str) -> Self {
        Self(format!("group {name}"))
    }
}

impl fmt::Display for Account {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// The limits of one account. `None` is unlimited.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Quota {
    /// Open connections.
    pub connections_max: Option<usize>,
    /// Consumers and MQTT subscriptions on those connections.
    pub consumers_max: Option<usize>,
    /// Existing destinations that the account has created.
    pub destinations_max: Option<usize>,
    /// The speed of its producers.
    pub rate: Rate,
}

impl Quota {
    pub(crate) fn limit(&self, resource: Resource) -> Option<usize> {
        match resource {
            Resource::Connections => self.connections_max,
            Resource::Consumers => self.consumers_max,
            Resource::Destinations => self.destinations_max,
        }
    }
}

/// The most that an account may send in a second.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Rate {
    /// The number of messages.
    pub messages: Option<NonZeroU64>,
    /// Their total size.
    pub bytes: Option<NonZeroU64>,
}

impl Rate {
    /// Whether either limit is set.
    pub fn is_limited(&self) -> bool {
        self.messages.is_some() || self.bytes.is_some()
    }
}

/// All quotas.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Quotas(Arc<BTreeMap<Account, Quota>>);

impl Quotas {
    /// An account without an entry is unlimited.
    pub fn new(quotas: BTreeMap<Account, Quota>) -> Self {
        Self(Arc::new(quotas))
    }

    /// Whether there are no quotas.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether any quota limits a rate.
    pub fn has_rates(&self) -> bool {
        self.0.values().any(|quota| quota.rate.is_limited())
    }

    /// The quotas that a client has to observe, all at once. A system principal has none.
    pub fn of(&self, principal: Option<&Principal>) -> Vec<(Account, Quota)> {
        if self.is_empty() || principal.is_some_and(|principal| principal.is_system) {
            return Vec::new();
        }
        let Some(principal) = principal else {
            return self.of(Some(&Principal::user(ANONYMOUS, [ANONYMOUS])));
        };
        let find = |account: &Account| self.0.get(account).copied();
        let user = Account::user(&principal.name);
        let own = find(&user).or_else(|| find(&Account::user(EVERYONE)));
        let groups = principal.groups.iter().map(String::as_str);
        let groups = groups.filter(|name| *name != EVERYONE).chain([EVERYONE]);
        let shared = groups
            .map(Account::group)
            .filter_map(|group| find(&group).map(|quota| (group, quota)));
        own.map(|quota| (user, quota))
            .into_iter()
            .chain(shared)
            .collect()
    }
}
