//! The bounds on what a held connection may add to a full destination, so that its acknowledgements can be read.

use super::bound::Bound;
use crate::api::command::{AcknowledgeMode, Command};
use crate::limits::Limits;
use crate::state::connection::{Connection, Source, Subscription};

impl Bound {
    /// The bytes above this limit, of a destination that holds `bytes`.
    pub(super) fn excess_bytes(&self, bytes: u64) -> u64 {
        let Self(used, limit, unit, _) = *self;
        match unit {
            _ if !self.is_reached() => 0,
            "messages" => (used - limit).saturating_mul(bytes.div_ceil(used)),
            _ => used - limit,
        }
    }
}

impl Connection {
    /// Whether so much waits that the broker should stop reading.
    pub(super) fn has_many_waiting(&self, limits: &Limits) -> bool {
        let lines = || self.waiting.iter();
        lines().map(|it| it.commands.len()).sum::<usize>() >= limits.connection_waiting_commands_max
            || lines().map(|it| it.bytes).sum::<usize>() >= limits.connection_waiting_bytes_max
    }
}

impl Subscription {
    /// The sources that this consumer can empty only while the broker reads its connection.
    pub(super) fn acknowledged_sources(&self) -> impl Iterator<Item = Source> {
        let several = self.bundle.iter().flat_map(|it| {
            let feeds = it.members.keys().copied().map(Source::Feed);
            feeds.chain(it.topics.iter().copied().map(Source::Topic))
        });
        several.chain([self.source]).filter(|source| {
            self.mode != AcknowledgeMode::Auto
                && !self.hears_advisories
                && matches!(source, Source::Feed(_) | Source::Topic(_))
        })
    }
}

/// Whether this is a non-persistent send whose producer awaits no answer.
pub(super) fn is_expendable(command: &Command) -> bool {
    matches!(command, Command::Send(send)
        if !send.message.persistent && send.receipt.is_none() && send.transaction.is_none())
}
