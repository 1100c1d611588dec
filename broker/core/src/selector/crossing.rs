//! The condition on a message's broker path for crossing a network bridge.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use replicamq_proto::store::v1::Message;

use super::{Selector, wants};

/// The selector of a local consumer. It is ordered and printed by its text.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct LocalSelector(pub(crate) Arc<Selector>);

impl Borrow<str> for LocalSelector {
    fn borrow(&self) -> &str {
        self.0.as_str()
    }
}

impl Ord for LocalSelector {
    fn cmp(&self, other: &Self) -> Ordering {
        self.0.as_str().cmp(other.0.as_str())
    }
}

impl PartialOrd for LocalSelector {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl fmt::Debug for LocalSelector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self.0.as_str(), f)
    }
}

/// The messages that may go back to a broker that they came through, whatever the TTL.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Replay {
    pub(crate) arrived_by_ms: u64,
    /// A message that matches one of these stays.
    pub(crate) local_selectors: BTreeSet<LocalSelector>,
}

impl Replay {
    fn permits(&self, message: &Message) -> bool {
        let mut local = self.local_selectors.iter();
        message.broker_in_ms <= self.arrived_by_ms && !local.any(|it| wants(Some(&it.0), message))
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Crossing {
    /// The id of the broker at the other end.
    pub(crate) broker: String,
    /// How many bridges a message may cross.
    pub(crate) ttl: Option<u32>,
    pub(crate) replay: Option<Replay>,
}

impl Crossing {
    pub(crate) fn permits(&self, message: &Message) -> bool {
        let path = &message.broker_path;
        if path.contains(&self.broker) {
            return self.replay.as_ref().is_some_and(|it| it.permits(message));
        }
        // A replayed message has been on some brokers twice, which does not count against its TTL.
        let distinct = (0..path.len()).filter(|at| !path[..*at].contains(&path[*at]));
        self.ttl.is_none_or(|ttl| distinct.count() < ttl as usize)
    }
}
