//! Explains why the groups of an ordered queue wait. The cost does not depend on the number of groups.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::api::admin::{ConsumerStatus, GroupWait, GroupWaits, QueuedMessage, WaitReason};
use crate::broker::Broker;
use crate::state::connection::Subscription;
use crate::state::connection::holder::Holder;
use crate::state::entry::{Entry, Held};
use crate::state::queue::feed::Feed;
use crate::state::queue::groups::group;
use crate::state::queue::ordered::{OrderedGroups, WaitingGroup};
use crate::state::transaction::Target;
use crate::util::slab::Key;
use crate::util::work::WorkBudget;

const LISTED_MAX: usize = 20;

/// The groups of a busy queue wait briefly all the time, so a shorter wait is listed only if it is going to last.
const LISTED_AFTER_MS: u64 = 1_000;

pub(super) struct WaitingGroups<'a> {
    broker: &'a Broker,
    key: Key<Feed>,
    feed: &'a Feed,
    ordered: &'a OrderedGroups,
}

impl<'a> WaitingGroups<'a> {
    /// `None` unless it is an ordered queue.
    pub(super) fn of(broker: &'a Broker, target: Target) -> Option<Self> {
        let Target::Queue(key) = target else {
            return None;
        };
        let feed = &broker.feeds[key];
        let ordered = feed.ordered.as_deref()?;
        Some(Self {
            broker,
            key,
            feed,
            ordered,
        })
    }

    pub(super) fn totals(&self) -> GroupWaits {
        let longest = self.ordered.waiting().next();
        GroupWaits {
            groups: self.ordered.waiting_groups(),
            messages: self.ordered.waiting_messages(),
            longest_ms: longest.map_or(0, |it| self.waited_ms(&it)),
        }
    }

    fn waited_ms(&self, group: &WaitingGroup) -> u64 {
        self.broker.now_ms.saturating_sub(group.since_ms)
    }

    pub(super) fn longest(&self) -> impl Iterator<Item = WaitingGroup> {
        self.ordered.waiting().take(LISTED_MAX).filter(|it| {
            self.waited_ms(it) >= LISTED_AFTER_MS
                || self.feed.failed.is_waiting(it.head)
                || self.feed.backlog.is_withheld(it.head)
        })
    }

    /// Those of the longest waits whose first message is among `heads`.
    pub(super) fn explain(&self, heads: &[QueuedMessage]) -> Vec<GroupWait> {
        let delivered = heads.iter().filter(|it| it.is_in_flight);
        let delivered: BTreeSet<u64> = delivered.map(|it| it.position).collect();
        let Broker {
            clients,
            transactions,
            ..
        } = self.broker;
        let holders = clients.holders((self.key, self.feed), transactions, &delivered);
        let budget = WorkBudget::default();
        let explained = self.longest().filter_map(|group| {
            let head = heads.iter().find(|it| it.position == group.head)?;
            let entry = Entry::new(group.head, Arc::clone(&head.message), 0, Held::Stored);
            Some(GroupWait {
                position: group.head,
                messages: group.messages,
                waited_ms: self.waited_ms(&group),
                reason: self.reason(&entry, holders.get(&group.head), budget),
                head: entry.message,
            })
        });
        explained.collect()
    }

    fn reason(&self, head: &Entry, holder: Option<&Holder>, budget: WorkBudget) -> WaitReason {
        let (feed, sequence) = (self.feed, head.sequence);
        if let Some((due_ms, failures)) = feed.failed.delay_of(sequence) {
            return WaitReason::Retry { due_ms, failures };
        }
        let owner = group(&head.message).and_then(|it| feed.owner_of(it));
        match (holder, owner) {
            _ if feed.failed.parked.contains(sequence) => WaitReason::ParkedRetry,
            _ if feed.backlog.is_withheld(sequence) => WaitReason::Prepared,
            (Some(holder), _) if holder.transaction.is_some() => {
                WaitReason::OpenTransaction(self.broker.clients.connections[holder.connection].id)
            }
            (Some(holder), _) => WaitReason::Unacknowledged(self.status(holder.consumer)),
            _ if feed.is_paused() => WaitReason::Paused,
            _ if feed.consumers.is_empty() => WaitReason::NoConsumer,
            (None, Some(owner)) if feed.groups.holds(head) => {
                WaitReason::LastConsumer(self.status(owner))
            }
            _ if feed.backlog.is_open(sequence) => WaitReason::InProgress,
            _ => self.undelivered(head, budget),
        }
    }

    /// Why no consumer has taken a message that is free. Selectors beyond the budget count as matching.
    fn undelivered(&self, head: &Entry, budget: WorkBudget) -> WaitReason {
        let (broker, exclusive) = (self.broker, self.feed.exclusive());
        let mut reason = WaitReason::NotSelected;
        for key in self.feed.consumers.iter().copied() {
            if exclusive.is_some_and(|it| it != key)
                || !(budget.is_used_up() || broker.clients.subscriptions[key].wants(&head.message))
            {
                continue;
            }
            if broker.head(key).can_take() && !self.feed.is_held_back() {
                return WaitReason::InProgress;
            }
            reason = WaitReason::NoCredit;
        }
        reason
    }

    fn status(&self, consumer: Key<Subscription>) -> ConsumerStatus {
        self.broker
            .named_consumer(consumer, Target::Queue(self.key))
    }
}
