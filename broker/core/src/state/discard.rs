//! Why messages leave the broker, and how many have left for each reason.
//!
//! Every path that ends a message reports it to `Broker::record_removal`.

use crate::state::connection::Subscription;
use crate::state::transaction::Target;
use crate::util::slab::Key;

macro_rules! reasons {
    ($($variant:ident $name:literal $is_routine:literal $text:literal;)+) => {
        /// Why a message was removed. docs/monitoring.md lists every reason.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        #[non_exhaustive]
        pub enum RemovalReason {
            $(#[doc = $text] $variant,)+
        }

        impl RemovalReason {
            /// All reasons, in the order of their declaration.
            pub const ALL: &[Self] = &[$(Self::$variant),+];

            /// The stable name that `status` shows.
            pub fn name(self) -> &'static str {
                match self { $(Self::$variant => $name,)+ }
            }

            /// A phrase for the log.
            pub fn text(self) -> &'static str {
                match self { $(Self::$variant => $text,)+ }
            }

            /// Whether it happens in normal operation, or at the request of a client or an operator.
            pub fn is_routine(self) -> bool {
                match self { $(Self::$variant => $is_routine,)+ }
            }
        }
    };
}

reasons! {
    Expired "expired" false "expired, and not dead-lettered";
    Rejected "rejected" false "rejected by a consumer, and not dead-lettered";
    SlowSubscriber "slow_subscriber" false "over the pending limit of a slow topic subscriber";
    TemporaryGone "temporary_gone" false "the temporary destination no longer exists";
    ProducerGone "producer_gone" false "the connection ended before the send was processed";
    Refused "refused" false "the send was refused";
    Failover "failover" false "non-persistent, and possibly delivered before a failover or restart";
    Duplicate "duplicate" true "a repeated send";
    NoSubscriber "no_subscriber" true "the topic has no subscription";
    SubscriberGone "subscriber_gone" true "unacknowledged when a non-durable subscription ended";
    RolledBack "rolled_back" true "sent in a transaction that was rolled back";
    Purged "purged" true "deleted by an operator";
    QueueDeleted "queue_deleted" true "the queue was deleted";
    DurableDeleted "durable_deleted" true "the durable subscription was deleted or replaced";
    ScheduleRemoved "schedule_removed" true "removed from the schedule by a client";
    SessionEnded "session_ended" true "its MQTT session or shared subscription ended";
    Unmatched "unmatched" true "matched no selector of a forwarding destination";
    Unwanted "unwanted" true "kept for a bridge or subscription that may not receive it";
    TooLarge "too_large" false "larger than the MQTT subscriber's maximum packet size";
    Lost "lost" false "lost with a damaged part of the store";
    BodyLost "body_lost" false "its body was lost with a damaged part of the store";
    Acknowledged "acknowledged" true "acknowledged by a consumer";
    Forwarded "forwarded" true "passed to a bridge";
    Moved "moved" true "moved to another destination";
    DeadLettered "dead_lettered" false "moved to a dead-letter queue";
}

/// The name for callers that deal only with discards.
pub type DiscardReason = RemovalReason;

/// The number of reasons, from the first, for which a message goes nowhere.
const DISCARDS: usize = RemovalReason::Acknowledged as usize;

impl RemovalReason {
    /// Whether the message reached neither a consumer nor another destination.
    pub fn is_discard(self) -> bool {
        (self as usize) < DISCARDS
    }

    /// Whether the log reports it.
    pub fn is_logged(self) -> bool {
        self.is_discard() || !self.is_routine()
    }
}

/// The circumstances of a removal. Its time is the broker's current time.
#[derive(Debug, Clone, Copy)]
#[must_use]
pub(crate) struct Removal {
    pub(crate) reason: RemovalReason,
    /// The consumer whose answer caused it.
    pub(crate) by: Option<Key<Subscription>>,
    /// Where the message went.
    pub(crate) to: Option<Target>,
    /// For a dead letter, the reason for which it would otherwise have been discarded.
    pub(crate) cause: Option<RemovalReason>,
}

impl Removal {
    pub(crate) fn new(reason: RemovalReason) -> Self {
        Self {
            reason,
            by: None,
            to: None,
            cause: None,
        }
    }

    pub(crate) fn by(self, consumer: Key<Subscription>) -> Self {
        Self {
            by: Some(consumer),
            ..self
        }
    }

    pub(crate) fn to(self, target: Target) -> Self {
        Self {
            to: Some(target),
            ..self
        }
    }
}

/// The removals of one destination, which rarely has more than a few reasons.
#[derive(Debug, Default)]
pub(crate) struct RemovalCounts(Vec<(RemovalReason, u64)>);

impl RemovalCounts {
    pub(crate) fn add(&mut self, reason: RemovalReason, count: u64) {
        match self.0.iter_mut().find(|(known, _)| *known == reason) {
            Some((_, total)) => *total += count,
            None => self.0.push((reason, count)),
        }
    }

    pub(crate) fn by_name(&self) -> Vec<(&'static str, u64)> {
        let all = self.0.iter();
        all.map(|(reason, count)| (reason.name(), *count)).collect()
    }
}

/// The messages that one broker has removed for one reason.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Discarded {
    /// The reason.
    pub reason: DiscardReason,
    /// How many.
    pub count: u64,
    /// The destination of the last one, or the error with which it was refused. Clients choose this text.
    pub last: String,
}

/// One counter for each reason.
#[derive(Debug)]
pub(crate) struct Discards(Vec<Discarded>);

impl Default for Discards {
    fn default() -> Self {
        let counters = DiscardReason::ALL.iter().map(|reason| Discarded {
            reason: *reason,
            count: 0,
            last: String::new(),
        });
        Self(counters.collect())
    }
}

impl Discards {
    /// Counts messages of `destination`. Advisories are the broker's own, and do not count.
    pub(crate) fn add(&mut self, reason: DiscardReason, count: u64, destination: &str) {
        if count == 0 || destination.starts_with("/topic/ActiveMQ.Advisory.") {
            return;
        }
        let counter = &mut self.0[reason as usize];
        counter.count += count;
        if reason.is_logged() {
            destination.clone_into(&mut counter.last);
        }
    }

    pub(crate) fn discarded(&self) -> &[Discarded] {
        &self.0[..DISCARDS]
    }

    pub(crate) fn all(&self) -> &[Discarded] {
        &self.0
    }
}
