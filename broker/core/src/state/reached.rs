//! Counts how often each limit has refused or slowed something.

use std::collections::BTreeMap;

use crate::api::admin::ReachedLimit;
use crate::api::refusal::Refusal;

/// The name of the limited quantity, and the remedy.
pub(crate) type Description = (&'static str, &'static str);

pub(crate) const REDELIVERIES: Description = (
    "the number of delayed redeliveries in memory",
    "new messages wait for those delays: repair the consumer, and finish any upgrade",
);
pub(crate) const MARKS: Description = (
    "the number of acknowledgement gaps of a durable subscription",
    "new messages wait: let the subscriber finish its oldest message",
);
pub(crate) const COPIES: Description = (
    "the number of copies of a forwarded message that are checked for duplicates",
    "further destinations can get it twice: keep each forwarding rule on one broker",
);
pub(crate) const PRIORITIES: Description = (
    "the number of messages that higher priorities have overtaken in a durable subscription",
    "the oldest messages are delivered in between: let the subscriber catch up",
);
pub(crate) const GROUPS: Description = (
    "the number of message groups",
    "idle groups can move to other consumers: close groups, or use fewer",
);
pub(crate) const GROUP_BACKLOG: Description = (
    "the backlog of message groups with busy owners",
    "other consumers wait: find the slow owner with `replicamq queue show`",
);
pub(crate) const ORDERED_MESSAGES: Description = (
    "the number of messages that wait in ordered groups",
    "later messages wait too: find the blocked groups with `replicamq queue show`",
);
pub(crate) const REQUESTS: Description = (
    "the number of pending administrative requests",
    "send fewer requests at once",
);
pub(crate) const OVERDUE: Description = (
    "the number of full destinations with due scheduled messages",
    "all schedules wait: consume or purge those destinations",
);

#[derive(Debug, Default)]
pub(crate) struct ReachedLimits(BTreeMap<&'static str, ReachedLimit>);

impl ReachedLimits {
    #[cold]
    pub(crate) fn note(&mut self, (what, remedy): Description, now_ms: u64) {
        let reached = self.0.entry(what).or_insert_with(|| ReachedLimit {
            limit: what.trim_end_matches(','),
            remedy,
            ..ReachedLimit::default()
        });
        reached.count += 1;
        reached.last_ms = now_ms;
    }

    pub(crate) fn note_refusal(&mut self, refusal: &Refusal, now_ms: u64) {
        if let Refusal::LimitReached { what, cure, .. } = refusal {
            self.note((what, cure), now_ms);
        } else if let Refusal::QuotaExceeded { resource, .. } = refusal {
            self.note((resource.description(), resource.remedy()), now_ms);
        } else if let Refusal::InvalidMqttClientId(reason) = refusal {
            self.note_refusal(reason, now_ms);
        }
    }

    pub(crate) fn list(&self) -> Vec<ReachedLimit> {
        self.0.values().copied().collect()
    }
}
