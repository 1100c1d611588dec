//! Spills the topic messages that a non-durable subscriber cannot take yet, and delivers them from there.
//!
//! A subscriber that keeps up never gets here. `limits` decides what is dropped and when producers block, and
//! `store` moves messages to the store and back.

mod evict;
mod limits;
mod stall;
mod store;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::api::effect::Effect;
use crate::broker::Broker;
use crate::state::connection::flow::Place;
use crate::state::connection::{Room, Source, Subscription};
use crate::state::discard::DiscardReason;
use crate::state::entry::{Entry, Held};
use crate::state::queue::feed::Feed;
use crate::state::spill::log::{Record, SpillLog};
use crate::state::spill::positions::Positions;
use crate::state::spill::{Class, Spill, Subscriber, Track};
use crate::state::topic::{Publication, Topic};
use crate::state::transaction::Target;
use crate::util::slab::Key;

/// The messages of ended subscriptions that are released at a time.
const RELEASES_MAX: usize = 10_000;

#[derive(Debug, Default)]
pub(in crate::broker) struct Spills {
    log: SpillLog,
    /// No spill is empty.
    by_subscriber: BTreeMap<Subscriber, Spill>,
    /// The positions that ended subscriptions still hold.
    abandoned: VecDeque<Positions>,
    /// The positions that were added to spills since the last check for space.
    added: usize,
    reads: store::Reads,
    watch: stall::Watch,
    /// Subscribers whose expired messages wait for a batch with space for their dead letters.
    pub(super) deferred: BTreeSet<Key<Subscription>>,
}

impl Spills {
    /// The stored size of the messages that do not block producers.
    pub(in crate::broker) fn droppable_bytes(&self) -> u64 {
        self.log.droppable_bytes
    }

    pub(in crate::broker) fn contains(&self, subscriber: Subscriber) -> bool {
        self.by_subscriber.contains_key(&subscriber)
    }

    /// The number of a subscriber's spilled messages.
    pub(in crate::broker) fn messages(&self, subscriber: Subscriber) -> usize {
        let spill = self.by_subscriber.get(&subscriber);
        spill.map_or(0, |spill| spill.amount(Class::Lossless).messages)
    }

    #[cfg(test)]
    pub(in crate::broker) fn log(&self) -> &SpillLog {
        &self.log
    }

    fn load(&mut self, subscriber: Subscriber, position: u64) {
        if let Some(spill) = self.by_subscriber.get_mut(&subscriber)
            && !std::mem::replace(&mut spill.is_loading, true)
        {
            self.reads.request(position, subscriber);
        }
    }
}

impl Broker {
    /// Appends a message to a subscriber's spill.
    pub(in crate::broker) fn spill_copy(
        &mut self,
        subscriber: Subscriber,
        publication: &Publication,
    ) {
        let class = self.class_of(subscriber, publication.topic);
        let (topic, spills) = (&mut self.topics[publication.topic], &mut self.spills);
        let position = spills.log.share(&publication.message).unwrap_or_else(|| {
            let (position, record) = spills.log.append(publication, topic.policy.blocks());
            if record.is_blocking {
                topic.spilled_bytes += u64::from(record.stored_bytes);
                self.flow
                    .add_stored(Target::Topic(publication.topic), record.stored_bytes.into());
                self.flow.temp.spilled_bytes += u64::from(record.stored_bytes);
            }
            position
        });
        let spill = spills.by_subscriber.entry(subscriber);
        let spill = spill.or_insert_with(|| Spill::new(publication.topic));
        let level = topic.level_of(&publication.message);
        spill.push(Track { level, class }, position, &mut spills.log);
        spill.topic = publication.topic;
        spill.timeout_ms = spill.timeout_ms.max(topic.policy.stall_timeout_ms());
        spill.grace_ms = spill.grace_ms.max(stall::grace_ms(topic, self.now_ms));
        spill.burst = spill.burst.or(stall::recent_burst(topic, self.now_ms));
        if class == Class::Droppable {
            let bytes_max = limits::droppable_bytes_max(&topic.policy, &self.limits);
            spill.bytes_max = spill.bytes_max.max(bytes_max);
        }
        spills.added += 1;
        if let Subscriber::Plain(key) = subscriber {
            self.clients.subscriptions[key].pending.spilled += 1;
        }
    }

    /// Makes sure that the next message of a subscriber with a spill is first in its buffer. Returns false if the
    /// subscriber has to wait for credit or for the store.
    pub(in crate::broker) fn unspill(&mut self, key: Key<Subscription>) -> bool {
        let subscriber = Subscriber::Plain(key);
        if let Some(buffered) = self.clients.subscriptions[key].pending.first()
            && let Some((track, _)) = self.spills.by_subscriber[&subscriber].first()
            && buffered.level <= track.level
        {
            return true;
        }
        if self.clients.room(key, &self.limits, &self.memory) != Room::Free {
            return false;
        }
        self.buffer_spilled(key)
    }

    /// Moves a subscriber's next spilled message to its buffer. Returns false if that has to be read first.
    fn buffer_spilled(&mut self, key: Key<Subscription>) -> bool {
        let Some(mut entry) = self.take_spilled(Subscriber::Plain(key)) else {
            return false;
        };
        let subscription = &mut self.clients.subscriptions[key];
        subscription.arrived += 1;
        entry.sequence = subscription.arrived;
        subscription.pending.insert(entry);
        true
    }

    /// Moves the next spilled message of a shared subscription to its buffer, if that is empty. Returns whether it did.
    pub(in crate::broker) fn unspill_shared(&mut self, key: Key<Feed>) -> bool {
        let subscriber = Subscriber::Shared(key);
        if !self.spills.contains(subscriber) || self.feeds[key].backlog.copies().messages > 0 {
            return false;
        }
        let Some(entry) = self.take_spilled(subscriber) else {
            return false;
        };
        let entry = Entry {
            sequence: self.feeds[key].next,
            level: 0,
            source: None,
            ..entry
        };
        self.buffer_shared(key, entry);
        true
    }

    /// Takes a subscriber's next message, without a sequence. If it is only in the store, requests it instead.
    fn take_spilled(&mut self, subscriber: Subscriber) -> Option<Entry> {
        let spill = self.spills.by_subscriber.get_mut(&subscriber)?;
        let (track, position) = spill.first()?;
        let Some(message) = self.spills.log.message(position) else {
            self.spills.load(subscriber, position);
            return None;
        };
        let record = self.pop_spilled(subscriber, track);
        Some(Entry {
            bytes: record.memory_bytes as usize,
            level: track.level,
            source: Some(Source::Topic(record.topic)),
            ..Entry::new(0, message, 0, Held::Copy)
        })
    }

    /// Removes the first message of a track, and the spill with its last message.
    fn pop_spilled(&mut self, subscriber: Subscriber, track: Track) -> Record {
        let spill = self.spills.by_subscriber.get_mut(&subscriber);
        let spill = spill.expect("the track is from this spill");
        let (position, record) = spill.pop(track, &mut self.spills.log);
        if spill.is_empty() {
            self.spills.by_subscriber.remove(&subscriber);
        }
        if let Subscriber::Plain(key) = subscriber {
            self.clients.subscriptions[key].pending.spilled -= 1;
        }
        self.release_position(position);
        record
    }

    fn release_position(&mut self, position: u64) {
        let released = self.spills.log.release(position);
        if let Some(record) = released.filter(|record| record.is_blocking) {
            self.flow
                .free_stored(Target::Topic(record.topic), record.stored_bytes.into());
            self.flow.temp.spilled_bytes -= u64::from(record.stored_bytes);
            self.wake_spill_producers(record.topic);
            if let Some(topic) = self.topics.get_mut(record.topic) {
                topic.spilled_bytes -= u64::from(record.stored_bytes);
            }
        }
    }

    /// Makes the producers that wait for a topic's subscribers check their limits again.
    pub(in crate::broker) fn wake_spill_producers(&mut self, topic: Key<Topic>) {
        self.flow.free(Place::Spill(topic));
        self.flow.free(Place::SpillSpace(topic));
    }

    /// Discards the spill of a subscription that has ended.
    pub(in crate::broker) fn close_spill(&mut self, subscriber: Subscriber) {
        let Some(spill) = self.spills.by_subscriber.remove(&subscriber) else {
            return;
        };
        let count = spill.amount(Class::Lossless).messages as u64;
        let address = self.address_if_known(spill.topic);
        self.count_discards_at(DiscardReason::SubscriberGone, count, &address);
        let is_first = self.spills.abandoned.is_empty();
        self.spills.abandoned.extend(spill.into_positions());
        if is_first {
            self.release_abandoned();
        }
    }

    fn release_abandoned(&mut self) {
        for _ in 0..RELEASES_MAX {
            let Some(positions) = self.spills.abandoned.front_mut() else {
                return;
            };
            if let Some(position) = positions.pop(&mut self.spills.log.index_bytes) {
                self.release_position(position);
            } else {
                self.spills.abandoned.pop_front();
            }
        }
    }

    /// Empty if the topic has been deleted, which a wildcard subscriber does not prevent.
    fn address_if_known(&self, topic: Key<Topic>) -> String {
        let target = Some(Target::Topic(topic)).filter(|target| self.is_known(*target));
        target.map_or_else(String::new, |target| self.address(target).to_string())
    }

    /// Whether a message for this consumer is being read from the store.
    pub(in crate::broker) fn awaits_spill(&self, key: Key<Subscription>) -> bool {
        let subscriber = match self.clients.subscriptions[key].source {
            Source::Feed(feed) => Subscriber::Shared(feed),
            Source::Topic(_) | Source::Several | Source::Browse(_) => Subscriber::Plain(key),
        };
        let spill = self.spills.by_subscriber.get(&subscriber);
        spill.is_some_and(|spill| spill.is_loading)
    }

    /// Continues the deliveries to a subscriber whose read has completed. It may have ended meanwhile.
    fn resume_subscriber(&mut self, subscriber: Subscriber, effects: &mut Vec<Effect>) {
        if let Some(spill) = self.spills.by_subscriber.get_mut(&subscriber) {
            spill.is_loading = false;
        }
        match subscriber {
            Subscriber::Plain(key) => {
                self.dispatcher.drains.insert(key);
                self.refill(key, effects);
            }
            Subscriber::Shared(key) => {
                if let Some(feed) = self.feeds.get(key) {
                    self.dispatcher
                        .drains
                        .extend(feed.consumers.iter().copied());
                    self.dispatch(key, effects);
                }
            }
        }
        if self.spills.contains(subscriber) {
            self.displace(subscriber, effects);
        }
    }
}
