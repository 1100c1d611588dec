//! Why the broker discards messages, and how many it has discarded for each reason.
//!
//! Every path that ends a message without an acknowledgement or a dead letter counts it here.

macro_rules! reasons {
    ($($variant:ident $name:literal $is_routine:literal $text:literal;)+) => {
        /// Why a message was discarded. docs/monitoring.md lists every reason.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        #[non_exhaustive]
        pub enum DiscardReason {
            $(#[doc = $text] $variant,)+
        }

        impl DiscardReason {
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
}

/// The messages that one broker has discarded for one reason.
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
        destination.clone_into(&mut counter.last);
    }

    pub(crate) fn all(&self) -> &[Discarded] {
        &self.0
    }
}
