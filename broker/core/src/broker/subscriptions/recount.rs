//! Reads a topic's stored messages in the background to restore its counts, and deletes the messages
//! that no durable subscription needs.
//!
//! That is necessary after a subscription with a backlog is deleted, and for records that release
//! 0.1.0 wrote. One page of one topic is read at a time, while the topic stays in use.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use prost::Message as _;

use crate::api::effect::{Effect, LoadRequest};
use crate::broker::commit::read_log;
use crate::broker::subscriptions::retention::Retained;
use crate::broker::{Broker, LoadFor};
use crate::keyspace::message::Log;
use crate::state::entry::stored_cost;
use crate::state::outbox::Outbox;
use crate::state::queue::feed::{Feed, Owner};
use crate::state::topic::Topic;
use crate::state::transaction::Target;
use crate::util::slab::Key;
use crate::util::work::WorkBudget;

/// The bytes of subscription records that one batch rewrites only to update their counts.
const COUNTS_BYTES_MAX: usize = 4 << 20;

/// The topics whose counts are unknown.
#[derive(Debug, Default)]
pub(in crate::broker) struct Recounts {
    queued: BTreeSet<Key<Topic>>,
    current: Option<Recount>,
    /// The last batch that stored counts of subscriptions, and the bytes of their records.
    counts_batch: u64,
    counts_bytes: usize,
    /// Topics with counts that only this master knows. Their stored records ask the next one for a recount.
    unstored: BTreeSet<Key<Topic>>,
}

#[derive(Debug)]
struct Recount {
    topic: Key<Topic>,
    /// The sequences that are not in the tally yet.
    unread: std::ops::Range<u64>,
    /// The token of the read in progress.
    reading: Option<u64>,
    tally: Tally,
}

/// The needed messages of a topic.
#[derive(Debug, Default)]
pub(in crate::broker) struct Tally {
    messages: u64,
    bytes: u64,
    non_persistent_bytes: u64,
    /// For each selective subscription.
    pending: BTreeMap<Key<Feed>, u64>,
}

impl Tally {
    pub(in crate::broker) fn add(&mut self, retained: Retained<'_>) {
        self.messages += 1;
        self.bytes += retained.bytes;
        if !retained.message.persistent {
            self.non_persistent_bytes += retained.bytes;
        }
    }

    pub(in crate::broker) fn remove(&mut self, retained: Retained<'_>) {
        self.messages = self.messages.saturating_sub(1);
        self.bytes = self.bytes.saturating_sub(retained.bytes);
        if !retained.message.persistent {
            self.non_persistent_bytes = self.non_persistent_bytes.saturating_sub(retained.bytes);
        }
    }

    pub(in crate::broker) fn add_pending(&mut self, subscription: Key<Feed>) {
        *self.pending.entry(subscription).or_default() += 1;
    }

    pub(in crate::broker) fn remove_pending(&mut self, subscription: Key<Feed>) {
        if let Some(pending) = self.pending.get_mut(&subscription) {
            *pending = pending.saturating_sub(1);
        }
    }
}

impl Recounts {
    /// Stores the changed count of a durable subscription, unless such records already fill the batch. One
    /// message can change the counts of more subscriptions than a log entry holds.
    pub(in crate::broker) fn store_count(
        &mut self,
        key: Key<Feed>,
        feed: &mut Feed,
        outbox: &mut Outbox,
    ) {
        let (Owner::Durable(durable), false) = (&feed.owner, feed.dirty) else {
            return;
        };
        if self.counts_batch != outbox.number() {
            (self.counts_batch, self.counts_bytes) = (outbox.number(), 0);
        }
        if self.counts_bytes < COUNTS_BYTES_MAX {
            self.counts_bytes += durable.record.encoded_len();
            outbox.touch_feed(key, feed);
        } else {
            self.unstored.insert(durable.topic);
        }
    }

    pub(in crate::broker) fn has_unstored(&self, topic: Key<Topic>) -> bool {
        self.unstored.contains(&topic)
    }

    pub(in crate::broker) fn remove_topic(&mut self, topic: Key<Topic>) {
        self.unstored.remove(&topic);
    }

    /// The tally that a change to this message must update, if a recount will not read the message.
    pub(in crate::broker) fn covering(
        &mut self,
        topic: Key<Topic>,
        sequence: u64,
    ) -> Option<&mut Tally> {
        let recount = self.current.as_mut()?;
        (recount.topic == topic && !recount.unread.contains(&sequence))
            .then_some(&mut recount.tally)
    }
}

impl Broker {
    /// Declares the counts of a topic unknown. A recount of it that is in progress starts again.
    pub(in crate::broker) fn request_recount(&mut self, key: Key<Topic>) {
        self.topics[key].record.messages = None;
        self.durables.recounts.queued.insert(key);
        let stale = self
            .durables
            .recounts
            .current
            .take_if(|one| one.topic == key);
        if let Some(token) = stale.and_then(|stale| stale.reading) {
            self.loads.pending.remove(&token);
        }
    }

    /// Requests the next page, and completes the recounts that have none left.
    pub(in crate::broker) fn continue_recount(&mut self, effects: &mut Vec<Effect>) {
        while !self.is_batch_full() {
            let Some(recount) = &mut self.durables.recounts.current else {
                let Some(key) = self.durables.recounts.queued.pop_first() else {
                    return;
                };
                self.start_recount(key);
                continue;
            };
            if recount.reading.is_some() {
                return;
            }
            let topic = self.topics.get(recount.topic);
            let Some(topic) = topic.filter(|_| !recount.unread.is_empty()) else {
                self.complete_recount();
                continue;
            };
            let log = Log::Topic(topic.number);
            self.loads.last_token += 1;
            recount.reading = Some(self.loads.last_token);
            self.loads
                .pending
                .insert(self.loads.last_token, LoadFor::Recount);
            effects.push(Effect::Load(LoadRequest {
                token: self.loads.last_token,
                from: log.key_bytes(recount.unread.start),
                to: log.key_bytes(recount.unread.end),
                pairs_max: self.limits.sweep_page_messages,
                bytes_max: self.limits.sweep_page_bytes,
            }));
        }
    }

    fn start_recount(&mut self, key: Key<Topic>) {
        if self.topics.get(key).is_none() {
            return;
        }
        // What every subscription has passed is deleted unread.
        let next = self.topics[key].record.next_sequence;
        let lowest = self.slowest(key).unwrap_or(next);
        self.trim(key, lowest);
        self.outbox.touch_topic(key, &mut self.topics);
        let topic = &self.topics[key];
        let mut tally = Tally::default();
        for (_, publication) in topic.uncommitted.iter().filter(|(_, one)| one.is_stored) {
            let retained = Retained {
                sequence: publication.sequence,
                message: &publication.message,
                bytes: stored_cost(&publication.message, publication.encoded_bytes) as u64,
            };
            if !self.count_if_needed(key, retained, &mut tally) {
                let message_key = Log::Topic(topic.number).key(publication.sequence);
                self.outbox.encoder.delete(&message_key);
            }
        }
        self.durables.recounts.current = Some(Recount {
            topic: key,
            unread: lowest..topic.seen,
            reading: None,
            tally,
        });
    }

    /// Returns whether a subscription needs the message.
    fn count_if_needed(&self, key: Key<Topic>, retained: Retained<'_>, tally: &mut Tally) -> bool {
        let durables = &self.topics[key].durables;
        let needs = |feed: &Key<Feed>| self.feeds[*feed].needs(retained);
        if !durables
            .candidates(retained.message)
            .any(|feed| needs(&feed))
        {
            return false;
        }
        tally.add(retained);
        for feed in durables.selective(retained.message).filter(needs) {
            tally.add_pending(feed);
        }
        true
    }

    pub(in crate::broker) fn recount_loaded(
        &mut self,
        (pairs, mut more): (Vec<(Bytes, Bytes)>, bool),
        effects: &mut Vec<Effect>,
    ) {
        if let Some(mut recount) = self.durables.recounts.current.take()
            && let Some(topic) = self.topics.get(recount.topic)
        {
            let (log, budget) = (Log::Topic(topic.number), WorkBudget::default());
            for (sequence, encoded_bytes, message) in
                read_log(log, pairs, &self.outbox.encoder.bodies)
            {
                let retained = Retained {
                    sequence,
                    message: &message,
                    bytes: stored_cost(&message, encoded_bytes) as u64,
                };
                if !self.count_if_needed(recount.topic, retained, &mut recount.tally) {
                    self.outbox.encoder.delete(&log.key(sequence));
                }
                recount.unread.start = sequence + 1;
                if budget.is_used_up() {
                    more = true;
                    break;
                }
            }
            if !more {
                recount.unread.start = recount.unread.end;
            }
            recount.reading = None;
            self.durables.recounts.current = Some(recount);
        }
        self.continue_recount(effects);
    }

    fn complete_recount(&mut self) {
        let Some(Recount {
            topic: key, tally, ..
        }) = self.durables.recounts.current.take()
        else {
            return;
        };
        let Some(topic) = self.topics.get_mut(key) else {
            return;
        };
        topic.record.messages = Some(tally.messages);
        let estimate = std::mem::replace(&mut topic.record.bytes, tally.bytes);
        self.flow.add_stored(Target::Topic(key), tally.bytes);
        self.flow.free_of_topic(key, estimate);
        self.flow
            .temp
            .truncate(Target::Topic(key), tally.non_persistent_bytes);
        for subscription in topic.durables.iter() {
            let pending = Some(tally.pending.get(&subscription).copied().unwrap_or(0));
            let feed = &mut self.feeds[subscription];
            if let Owner::Durable(durable) = &mut feed.owner
                && durable.record.pending != pending
            {
                durable.record.pending = pending;
                self.durables
                    .recounts
                    .store_count(subscription, feed, &mut self.outbox);
            }
        }
        self.outbox.touch_topic(key, &mut self.topics);
    }
}
