//! The destinations that a team's operator may see and repair.

use std::sync::Arc;

use crate::api::address::{ADVISORIES, Address, DestinationKind};
use crate::pattern::Pattern;

/// Destinations under these prefixes describe or control those of every team, so they belong to none.
const RESERVED: [&str; 3] = [ADVISORIES, "ActiveMQ.Statistics.", "ActiveMQ.Scheduler."];

pub(crate) fn is_reserved(name: &str) -> bool {
    RESERVED.iter().any(|prefix| name.starts_with(prefix))
}

/// A set of queues and topics. The default is empty, and no set has a temporary destination.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Team(pub(crate) Arc<[(DestinationKind, Pattern)]>);

impl Team {
    /// Whether no destination can belong to the team.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether the team has this destination, or every destination that this wildcard can match.
    pub fn has(&self, Address { kind, name }: Address<'_>) -> bool {
        let mut patterns = self.0.iter();
        !is_reserved(name) && patterns.any(|(own, pattern)| *own == kind && pattern.covers(name))
    }

    /// The same for each part of an address as a client writes it. An invalid address belongs to no team.
    pub fn has_all(&self, addresses: &str) -> bool {
        let all = Address::parse_all(addresses, usize::MAX);
        all.is_ok_and(|all| all.into_iter().all(|address| self.has(address)))
    }
}
