//! Temporary limits on how far ahead of their work consumers are supplied.
//!
//! The client's own prefetch never changes: ActiveMQ's Java client answers a smaller one by acknowledging the
//! message that is still in its listener.

use super::{Clients, Source, Subscription};

/// The limit while a recovered backlog waits for its other consumers to reconnect.
const SPREADING_AHEAD_MAX: usize = 10;

/// The temporary limit of one consumer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Supply {
    Unlimited,
    Spreading,
}

impl Clients {
    /// Whether a consumer with credit must first finish some of its messages.
    #[inline]
    pub(super) fn is_paced(&self, consumer: &Subscription) -> bool {
        let ahead_max = match consumer.supply {
            Supply::Spreading => SPREADING_AHEAD_MAX,
            Supply::Unlimited => return false,
        };
        // A consumer that asks whether more is available must not be told that the queue is empty.
        consumer.drained.is_none() && consumer.has_backlog() && consumer.ahead() >= ahead_max
    }
}

impl Subscription {
    /// Whether this is an application's consumer whose undelivered messages outlive its connection.
    fn has_backlog(&self) -> bool {
        self.stream.is_none()
            && match self.source {
                Source::Feed(_) => true,
                Source::Several => self
                    .bundle
                    .as_ref()
                    .is_some_and(|it| !it.members.is_empty()),
                Source::Topic(_) | Source::Browse(_) => false,
            }
    }
}
