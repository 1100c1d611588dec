//! Predicts how much of a purge or deletion history will keep. The result is a lower bound.
//!
//! History keeps the newest bytes, and the messages are not read, so each counts as the largest that may be among them.

use crate::broker::Broker;
use crate::history::Restorable;
use crate::state::connection::Source;
use crate::state::entry::cost;
use crate::state::history::ENTRY_OVERHEAD_BYTES;
use crate::state::queue::feed::{Feed, Owner};
use crate::state::transaction::Target;
use crate::util::slab::Key;

const BLOCKED_PRODUCERS: &str = "the producers that are waiting for this space";

pub(super) struct Prediction<'a> {
    broker: &'a Broker,
    whole: Restorable,
    /// Space that history must keep for interrupted replays, and for the earlier parts of this prediction.
    reserved_bytes: u64,
}

/// Bounds on the sizes of the messages of a queue, or of a durable subscription on one topic.
struct Sizes {
    depth: u64,
    /// The most that history needs for all of them, and for one.
    all: u64,
    largest: u64,
    /// The bytes that deleting all of them frees in the store.
    freed: u64,
}

impl<'a> Prediction<'a> {
    /// `selected` is the number of messages, unless they are all to go.
    pub(super) fn of(broker: &'a Broker, feeds: &[Key<Feed>], selected: Option<u64>) -> Restorable {
        let mut prediction = Self {
            broker,
            whole: Restorable::default(),
            reserved_bytes: broker.history.pinned_bytes(broker.now_ms),
        };
        for &key in feeds {
            let waiting = prediction
                .depth(key)
                .saturating_sub(broker.feeds[key].in_flight);
            let left = selected.map_or(waiting, |it| it.saturating_sub(prediction.whole.messages));
            prediction.add(key, left.min(waiting));
        }
        prediction.whole
    }

    fn depth(&self, key: Key<Feed>) -> u64 {
        match &self.broker.feeds[key] {
            feed if matches!(feed.owner, Owner::Queue(_)) => feed.depth(),
            _ => self.broker.depth_of(key),
        }
    }

    fn sizes(&self, key: Key<Feed>, target: Target) -> Sizes {
        let (feed, depth) = (&self.broker.feeds[key], self.depth(key));
        let volatile = feed.volatile_bytes as u64;
        let (stored, is_freed, usage, first_recorded) = match target {
            Target::Queue(_) => {
                let first = feed.next.saturating_sub(feed.enqueued);
                (
                    feed.bytes().saturating_sub(volatile),
                    true,
                    &feed.usage,
                    first,
                )
            }
            Target::Topic(topic) => {
                let topic = &self.broker.topics[topic];
                let first = topic.record.next_sequence.saturating_sub(topic.enqueued);
                (
                    topic.record.bytes,
                    topic.durables.len() == 1,
                    &topic.usage,
                    first,
                )
            }
        };
        // A dead letter counts for less than its entry in history, and any other message for more.
        let has_dead_letters =
            matches!(&feed.owner, Owner::Queue(it) if it.record.charged_bytes > 0);
        let in_history = |bytes: u64, messages: u64| {
            let overhead = if has_dead_letters { 0 } else { cost(0) as u64 };
            (bytes + messages * ENTRY_OVERHEAD_BYTES as u64).saturating_sub(messages * overhead)
        };
        let all = in_history(stored + volatile, depth);
        // The sizes of the messages that an earlier master stored are unknown.
        let is_known = feed.backlog.lowest(feed.next) >= first_recorded;
        let largest = if is_known {
            in_history(usage.largest_bytes, 1)
        } else {
            all
        };
        Sizes {
            depth,
            all,
            largest: largest.min(all).max(1),
            freed: if is_freed { stored } else { 0 },
        }
    }

    fn add(&mut self, key: Key<Feed>, messages: u64) {
        let (broker, feed) = (self.broker, &self.broker.feeds[key]);
        self.whole.messages += messages;
        let obstacle = broker.obstacle_to_recording(key).or_else(|| {
            (!feed.policy.history_bodies).then_some("the policy, which keeps no bodies in history")
        });
        if let Some(obstacle) = obstacle {
            self.whole.limit = obstacle;
            return;
        }
        let target = broker.target_of(Source::Feed(key));
        let target = target.expect("a feed with history has a destination");
        self.whole.retention_ms = self.whole.retention_ms.max(feed.policy.retention_ms(true));
        let sizes = self.sizes(key, target);
        let bytes = sizes.all.min(sizes.largest.saturating_mul(messages));
        let destination = broker.address(target).to_string();
        let shortfall = |freed| {
            let free = broker
                .history_space(freed)
                .saturating_sub(self.reserved_bytes);
            broker
                .history
                .shortfall((&destination, &feed.policy), bytes, free)
        };
        // Whatever the selected messages weigh, those in the store free as much as history needs for them.
        let freed_if_largest = sizes.freed.saturating_sub(sizes.all - bytes);
        let staying = sizes.depth.saturating_sub(messages);
        let freed_min = sizes
            .freed
            .saturating_sub(staying.saturating_mul(sizes.largest + cost(0) as u64));
        let mut found = shortfall(freed_if_largest).and_then(|_| shortfall(freed_min));
        if broker.flow.waiting().next().is_some() && shortfall(0) != found {
            found = shortfall(0).map(|(kept, _)| (kept, BLOCKED_PRODUCERS));
        }
        self.reserved_bytes += bytes;
        let Some((kept, limit)) = found.filter(|_| messages > 0) else {
            self.whole.restorable += messages;
            return;
        };
        // The last segment that history deletes may end with the largest message.
        self.whole.restorable += messages.min((kept / sizes.largest).saturating_sub(1));
        self.whole.limit = limit;
    }
}
