//! Tells a subscriber that has stopped reading from one that is only behind.

use std::collections::BTreeMap;

use super::limits::droppable_bytes_max;
use crate::api::command::AcknowledgeMode;
use crate::api::effect::Effect;
use crate::broker::Broker;
use crate::policy::pending_max::PendingMax;
use crate::state::connection::{Source, Subscription};
use crate::state::entry::{cost, stored_cost};
use crate::state::queue::feed::Feed;
use crate::state::spill::{Activity, Class, Subscriber};
use crate::state::topic::Topic;
use crate::state::transaction::Prepared;
use crate::state::transaction::{Staged, Target};
use crate::util::slab::Key;

/// Extends the timeout for each unacknowledged delivery. A JMS client may process half its prefetch without a sign.
const DELIVERY_MS: u64 = 5;

/// A large commit is published faster than a client reads, so a pending limit applies only this long after it.
const COMMIT_GRACE_MS: u64 = 2_000;

/// A transaction reaches the subscribers within this time.
const BURST_MS: u64 = 5_000;

/// The messages that one periodic check drops, over all subscribers.
const DROPS_MAX: usize = 25_000;

#[derive(Debug, Default)]
pub(super) struct Watch {
    checked_ms: u64,
    /// The batch that was to be committed next at the last check.
    awaited: Option<u64>,
    /// The MQTT queues that are beyond their share of memory.
    mqtt_queues: BTreeMap<Key<Feed>, Activity>,
}

/// For how much longer a large commit suspends the pending limits of a topic.
pub(super) fn grace_ms(topic: &Topic, now_ms: u64) -> u64 {
    topic.large_commit_ms.map_or(0, |commit_ms| {
        COMMIT_GRACE_MS.saturating_sub(now_ms.abs_diff(commit_ms))
    })
}

pub(super) fn recent_burst(topic: &Topic, now_ms: u64) -> PendingMax {
    let (commit_ms, size) = topic.burst;
    if now_ms.abs_diff(commit_ms) < BURST_MS {
        size
    } else {
        PendingMax::default()
    }
}

impl Broker {
    /// Called before each page of a staged transaction is published.
    pub(in crate::broker) fn note_large_commit(&mut self, staged: &Staged) {
        for target in staged.targets.keys() {
            if let Target::Topic(key) = target
                && let Some(topic) = self.topics.get_mut(*key)
            {
                topic.large_commit_ms = Some(self.now_ms);
                let [messages, bytes] = [staged.sends, staged.bytes]
                    .map(|it| usize::try_from(it).unwrap_or(usize::MAX));
                let bytes = bytes.saturating_add(messages.saturating_mul(cost(0)));
                topic.burst = (self.now_ms, PendingMax { messages, bytes });
            }
        }
    }

    /// Notes how much a transaction gives each topic at once. A single message is no burst.
    pub(in crate::broker) fn note_commit(&mut self, sends: &[Prepared]) {
        let mut sizes: BTreeMap<Key<Topic>, PendingMax> = BTreeMap::new();
        for prepared in sends {
            for (target, _) in prepared.targets() {
                if let Target::Topic(key) = target {
                    let size = sizes.entry(key).or_default();
                    size.messages += 1;
                    size.bytes += stored_cost(&prepared.message, prepared.encoded_bytes);
                }
            }
        }
        for (key, size) in sizes.into_iter().filter(|(_, size)| size.messages > 1) {
            if let Some(topic) = self.topics.get_mut(key) {
                topic.burst = (self.now_ms, recent_burst(topic, self.now_ms).or(size));
            }
        }
    }

    pub(super) fn burst_allowance(&self, subscriber: Subscriber) -> PendingMax {
        let spill = self.spills.by_subscriber.get(&subscriber);
        spill
            .filter(|_| !self.is_idle_for(subscriber, COMMIT_GRACE_MS))
            .map(|it| it.burst)
            .unwrap_or_default()
    }

    /// Continues the work on spills that is done a part at a time.
    pub(in crate::broker) fn spills_tick(&mut self, effects: &mut Vec<Effect>) {
        for key in std::mem::take(&mut self.spills.deferred) {
            self.refill(key, effects);
        }
        self.release_abandoned();
        self.flush_spills(effects);
    }

    /// The periodic check: measures idle times, and applies the limits that depend on them.
    pub(in crate::broker) fn check_spills(&mut self, effects: &mut Vec<Effect>) {
        let elapsed_ms = self.responsive_ms();
        let subscribers: Vec<Subscriber> = self.spills.by_subscriber.keys().copied().collect();
        let mut drops_max = DROPS_MAX;
        for subscriber in subscribers {
            let (progress, is_held) = (self.progress(subscriber), self.is_held_up(subscriber));
            if let Some(spill) = self.spills.by_subscriber.get_mut(&subscriber) {
                let is_excused = is_held || spill.is_loading;
                let idle_ms = if is_excused { 0 } else { elapsed_ms };
                spill.activity.observe(progress, idle_ms);
                spill.grace_ms = spill.grace_ms.saturating_sub(elapsed_ms);
            }
            if let Subscriber::Plain(key) = subscriber {
                self.mark_if_slow(key);
            }
            drops_max -= self.drop_excess(subscriber, drops_max, effects);
        }
        let share = self.limits.volatile_queue_bytes_max as u64;
        self.spills.watch.mqtt_queues.retain(|key, activity| {
            let Some(feed) = self.feeds.get(*key) else {
                return false;
            };
            activity.observe(feed.dequeued, elapsed_ms);
            feed.bytes() >= share
        });
    }

    /// The time since the last check, without pauses of the broker or its log and without jumps of the clock.
    fn responsive_ms(&mut self) -> u64 {
        let (watch, awaited) = (&mut self.spills.watch, self.outbox.awaited());
        let checked_ms = std::mem::replace(&mut watch.checked_ms, self.now_ms);
        if std::mem::replace(&mut watch.awaited, awaited) == awaited && awaited.is_some() {
            return 0;
        }
        let elapsed_ms = self.now_ms.saturating_sub(checked_ms);
        elapsed_ms.min(2 * self.limits.expiry_interval_ms)
    }

    /// A number that grows with each delivery and each acknowledgement.
    fn progress(&self, subscriber: Subscriber) -> u64 {
        match subscriber {
            Subscriber::Plain(key) => {
                let subscription = &self.clients.subscriptions[key];
                (2 * subscription.dispatched).saturating_sub(subscription.outstanding.len() as u64)
            }
            Subscriber::Shared(key) => 2 * self.feeds[key].dequeued + self.feeds[key].in_flight,
        }
    }

    /// Whether the broker is the cause of a subscriber's silence: it does not read the connection, or lacks the
    /// memory for a delivery.
    fn is_held_up(&self, subscriber: Subscriber) -> bool {
        let is_held_up = |key: &Key<Subscription>| {
            let consumer = &self.clients.subscriptions[*key];
            self.clients.connections[consumer.connection].is_held
                || (consumer.outstanding.is_empty()
                    && consumer.has_credit()
                    && !consumer.can_take())
        };
        match subscriber {
            Subscriber::Plain(key) => is_held_up(&key),
            Subscriber::Shared(key) => self.feeds[key].consumers.iter().any(is_held_up),
        }
    }

    /// For how long a subscriber with a spill has not read.
    pub(super) fn idle_ms(&self, subscriber: Subscriber) -> u64 {
        let spill = self.spills.by_subscriber.get(&subscriber);
        spill.map_or(0, |spill| spill.activity.idle_ms(self.progress(subscriber)))
    }

    pub(super) fn has_stalled(&self, subscriber: Subscriber) -> bool {
        let spill = self.spills.by_subscriber.get(&subscriber);
        // The oldest message is dropped first, and its topic may have none in the spill.
        let is_oldest_due = || {
            let topic = self.buffered_topic(subscriber, Class::Droppable);
            let topic = topic.and_then(|key| self.topics.get(key));
            topic.is_none_or(|it| self.is_idle_for(subscriber, it.policy.stall_timeout_ms()))
        };
        spill.is_some_and(|it| self.is_idle_for(subscriber, it.timeout_ms)) && is_oldest_due()
    }

    fn is_idle_for(&self, subscriber: Subscriber, timeout_ms: u64) -> bool {
        let unacknowledged = match subscriber {
            Subscriber::Plain(key) => match &self.clients.subscriptions[key] {
                subscription if subscription.mode == AcknowledgeMode::Auto => 0,
                subscription => subscription.outstanding.len() as u64,
            },
            Subscriber::Shared(key) => self.feeds[key].in_flight,
        };
        self.idle_ms(subscriber)
            .saturating_sub(unacknowledged * DELIVERY_MS)
            >= timeout_ms
    }

    /// Starts the clock of `abort_slow_after_ms` for a subscriber that is far behind, even if it loses nothing.
    fn mark_if_slow(&mut self, key: Key<Subscription>) {
        let spill = &self.spills.by_subscriber[&Subscriber::Plain(key)];
        let (topic, amount) = (spill.topic, spill.amount(Class::Lossless));
        let Some(policy) = self.topics.get(topic).map(|topic| &topic.policy) else {
            return;
        };
        let subscription = &self.clients.subscriptions[key];
        let is_slow = !policy.blocks()
            || amount.messages > subscription.prefetch() as usize
            || (subscription.pending_max.buffer).is_exceeded(amount.messages, amount.memory_bytes)
            || self.spill_full(topic).is_some();
        if is_slow {
            self.mark_slow(key, topic);
        }
    }

    pub(super) fn mark_slow(&mut self, key: Key<Subscription>, topic: Key<Topic>) {
        if !self.slow.subscribers.contains_key(&key) {
            self.tell_slow_consumer(Source::Topic(topic), key);
            self.slow.subscribers.insert(key, (self.now_ms, topic));
        }
    }

    /// Whether an MQTT queue beyond its share of memory may take another QoS 0 message of a topic that drops.
    ///
    /// The queue counts towards the store's limits, so it leaves half of them to producers that would block.
    pub(in crate::broker) fn mqtt_queue_may_spill(
        &mut self,
        queue: Key<Feed>,
        topic: Key<Topic>,
    ) -> bool {
        let (used, limit, _) = self.overflow_usage();
        let (feed, policy) = (&self.feeds[queue], &self.topics[topic].policy);
        let activity = self.spills.watch.mqtt_queues.entry(queue).or_default();
        activity.idle_ms(feed.dequeued) < policy.qos_0_stall_timeout_ms()
            && feed.bytes() < droppable_bytes_max(policy, &self.limits)
            && self.flow.disk_shortage.is_none()
            && used < limit / 2
    }
}
