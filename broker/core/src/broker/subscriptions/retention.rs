//! Keeps a topic's message in the store exactly as long as a durable subscription needs it.
//!
//! A message is stored only if a subscription wants it, and the last subscription to finish it
//! deletes it, whatever is pending before it. The topic's size and the backlog of each selective
//! subscription are counted along the way; `recount.rs` restores these counts when they are unknown.

use std::ops::Range;

use replicamq_proto::store::v1::Message;

use crate::broker::Broker;
use crate::keyspace::mark;
use crate::keyspace::message::Log;
use crate::state::queue::feed::{Feed, Owner};
use crate::state::topic::Topic;
use crate::state::topic::durables::Search;
use crate::state::transaction::Target;
use crate::util::slab::Key;

/// A stored message of a topic.
#[derive(Debug, Clone, Copy)]
pub(in crate::broker) struct Retained<'a> {
    pub(in crate::broker) sequence: u64,
    pub(in crate::broker) message: &'a Message,
    /// What it counts for in the store's size.
    pub(in crate::broker) bytes: u64,
}

impl Feed {
    /// Whether this is a durable subscription that has yet to finish the stored message.
    pub(in crate::broker) fn needs(&self, retained: Retained<'_>) -> bool {
        let Owner::Durable(durable) = &self.owner else {
            return false;
        };
        retained.sequence >= self.backlog.lowest(self.next)
            && !durable.marks.contains(retained.sequence)
            && durable.wants(retained.message)
    }
}

impl Broker {
    /// Whether any durable subscription of the topic wants a new message.
    pub(in crate::broker) fn is_wanted(&self, key: Key<Topic>, message: &Message) -> bool {
        let durables = &self.topics[key].durables;
        durables.has_unselective()
            || durables
                .selective(message)
                .any(|feed| self.is_for(feed, message))
    }

    pub(in crate::broker) fn is_for(&self, key: Key<Feed>, message: &Message) -> bool {
        matches!(&self.feeds[key].owner, Owner::Durable(durable) if durable.wants(message))
    }

    /// Counts a message that was just written to the batch. Its bytes are already in the topic's size.
    pub(in crate::broker) fn retain(&mut self, key: Key<Topic>, retained: Retained<'_>) {
        let topic = &mut self.topics[key];
        if let Some(messages) = &mut topic.record.messages {
            *messages += 1;
        }
        if let Some(tally) = self.durables.recounts.covering(key, retained.sequence) {
            tally.add(retained);
        }
        let candidates = topic.durables.selective(retained.message);
        let mut needing: Vec<_> = candidates
            .filter(|key| self.feeds[*key].needs(retained))
            .collect();
        // The order of records in the batch must not depend on the index.
        needing.sort_unstable();
        for &subscription in &needing {
            let feed = &mut self.feeds[subscription];
            if let Owner::Durable(durable) = &mut feed.owner
                && let Some(pending) = &mut durable.record.pending
            {
                *pending += 1;
            }
            if let Some(tally) = self.durables.recounts.covering(key, retained.sequence) {
                tally.add_pending(subscription);
            }
            self.durables
                .recounts
                .store_count(subscription, feed, &mut self.outbox);
        }
        // A message is also written to make its producer wait for the log.
        if needing.is_empty() {
            self.delete_unless_needed(key, retained, None);
        }
    }

    /// Records that a subscription has finished `sequence`, unless its cursor has passed it.
    /// `finished` is an interval around the sequence in which it has no pending stored message.
    pub(in crate::broker) fn mark(&mut self, key: Key<Feed>, sequence: u64, finished: &Range<u64>) {
        let feed = &mut self.feeds[key];
        feed.pass_skipped(key, &self.topics);
        // It may be the lowest itself: a new master has yet to read what was in a transaction.
        let is_passed = sequence < feed.backlog.lowest(feed.next);
        let (Owner::Durable(durable), false) = (&mut feed.owner, is_passed) else {
            return;
        };
        let (marks, encoder) = (&mut durable.marks, &mut self.outbox.encoder);
        let (merged, replaced) = marks.merge(sequence, finished);
        for start in replaced {
            encoder.delete(&mark::key(feed.number, start));
        }
        let value = mark::value(merged.end);
        encoder.put(&mark::key(feed.number, merged.start), &value);
    }

    /// A subscription has finished a stored message. Deletes the message unless another needs it.
    pub(in crate::broker) fn release(&mut self, key: Key<Feed>, retained: Retained<'_>) {
        let Owner::Durable(durable) = &mut self.feeds[key].owner else {
            return;
        };
        let topic = durable.topic;
        if let Some(pending) = &mut durable.record.pending {
            *pending = pending.saturating_sub(1);
        }
        if let Some(tally) = self.durables.recounts.covering(topic, retained.sequence) {
            tally.remove_pending(key);
        }
        self.delete_unless_needed(topic, retained, Some(key));
    }

    fn delete_unless_needed(
        &mut self,
        key: Key<Topic>,
        retained: Retained<'_>,
        finished_by: Option<Key<Feed>>,
    ) {
        let (topic, feeds) = (&mut self.topics[key], &self.feeds);
        let cursor = |key: Key<Feed>| feeds[key].cursor(key, &topic.awake, topic.seen);
        let needs = |key| Some(key) != finished_by && feeds[key].needs(retained);
        let search = Search {
            sequence: retained.sequence,
            message: retained.message,
            is_seen: retained.sequence < topic.seen,
        };
        if topic.durables.any_behind(search, cursor, needs) {
            return;
        }
        let message_key = Log::Topic(topic.number).key(retained.sequence);
        self.outbox.encoder.delete(&message_key);
        let freed = topic.record.remove(retained.bytes);
        self.flow.free_of_topic(key, freed);
        self.flow.temp.remove(
            Target::Topic(key),
            retained.sequence,
            retained.message,
            freed,
        );
        if let Some(tally) = self.durables.recounts.covering(key, retained.sequence) {
            tally.remove(retained);
        }
        self.outbox.touch_topic(key, &mut self.topics);
    }

    /// Makes the offline subscriptions of a topic look for expired messages once one is due.
    pub(in crate::broker) fn schedule_sweeps(&mut self, key: Key<Topic>) {
        let topic = &mut self.topics[key];
        if topic.expires_first_ms > self.now_ms {
            return;
        }
        let due_ms = std::mem::replace(&mut topic.expires_first_ms, u64::MAX);
        for feed in topic.durables.iter() {
            self.feeds[feed].backlog.note_sweep(due_ms);
        }
    }
}
