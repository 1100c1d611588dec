//! A checked message goes to where it belongs.

use std::collections::BTreeSet;
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;

use replicamq_proto::store::v1::Message;

use crate::api::effect::Effect;
use crate::broker::Broker;
use crate::broker::subscriptions::retention::Retained;
use crate::keyspace::message::Log;
use crate::state::connection::Connection;
use crate::state::discard::DiscardReason;
use crate::state::entry::{Entry, Held, cost, stored_cost};
use crate::state::outbox::Safe;
use crate::state::queue::feed::{Feed, Owner};
use crate::state::topic::{Publication, Topic};
use crate::state::transaction::{Copied, Prepared, Target};
use crate::util::slab::Key;

/// Feeds looked at when memory is short.
const EVICTIONS_MAX: usize = 4;

/// Feeds without a consumer that keep messages in memory: the first to
/// give them up when memory is short.
#[derive(Debug, Default)]
pub(in crate::broker) struct IdleFeeds {
    pub(in crate::broker) feeds: BTreeSet<Key<Feed>>,
    /// The one that was looked at last.
    last: Option<Key<Feed>>,
}

impl Broker {
    /// Cannot fail: whatever could be refused was checked before.
    pub(in crate::broker) fn publish(
        &mut self,
        prepared: Prepared,
        effects: &mut Vec<Effect>,
    ) -> Safe {
        let safe = self.place(prepared, effects);
        self.hand_out_fresh(effects);
        safe
    }

    /// The same, but queues keep it until [`hand_out_fresh`](Self::hand_out_fresh): of several
    /// messages, the first to be delivered may be the last to be placed.
    pub(in crate::broker) fn place(
        &mut self,
        mut prepared: Prepared,
        effects: &mut Vec<Effect>,
    ) -> Safe {
        self.resolve_id(&mut prepared);
        let (from, digest) = (prepared.from, prepared.digest);
        if digest.is_some_and(|digest| self.duplicates.contains(digest)) {
            self.count_discard(DiscardReason::Duplicate, &prepared.message);
            // Never before the first one's commit.
            return self.outbox.everything();
        }
        if let Some(plan) = &prepared.plan {
            let safe = self.put_off(Some(prepared.target), prepared.message, plan);
            self.remember(digest, safe);
            return safe;
        }
        if !self.is_known(prepared.target) {
            // It was temporary, and went while a transaction was open.
            self.count_discard(DiscardReason::TemporaryGone, &prepared.message);
            return Safe::Now;
        }
        self.count_if_unheard(&prepared);
        let mut safe = self.stage_fan_out(&mut prepared);
        for part in prepared.into_parts() {
            safe = safe.max(self.publish_to(from, part, effects));
        }
        self.remember(digest, safe);
        safe
    }

    fn remember(&mut self, digest: Option<u128>, safe: Safe) {
        match (digest, safe) {
            // What is not stored dies with its master, and so may its key.
            (Some(digest), Safe::Now | Safe::Later) => self.duplicates.remember_volatile(digest),
            (Some(digest), Safe::Committed(_)) => {
                let encoder = &mut self.outbox.encoder;
                self.duplicates.remember_stored(digest, encoder);
            }
            (None, _) => {}
        }
    }

    pub(in crate::broker) fn publish_to(
        &mut self,
        from: Option<Key<Connection>>,
        mut copy: Copied,
        effects: &mut Vec<Effect>,
    ) -> Safe {
        self.number_copy(&mut copy);
        if !self.flow.ledger.budgets.is_empty() {
            self.charge_session_copy(&mut copy);
        }
        let Copied {
            target,
            mut message,
            mut encoded_bytes,
        } = copy;
        if let Target::Queue(feed) = target
            && let Some(safe) = self.expire_on_arrival(feed, &message)
        {
            return safe;
        }
        if !message.broker_path.is_empty()
            && let Some(usage) = self.usage_mut(target)
        {
            usage.rare_mut().received += 1;
        }
        self.tell_arrival(target, from, &message);
        match target {
            // What comes there dies with this master, whatever its producer wishes.
            Target::Queue(feed) if self.is_temporary(target) => {
                self.enqueue_volatile(feed, message, encoded_bytes)
            }
            Target::Queue(feed) if message.persistent => self.enqueue(feed, message, encoded_bytes),
            Target::Queue(feed)
                if message.external_body.is_none()
                    && self.has_volatile_room(feed, cost(encoded_bytes)) =>
            {
                self.enqueue_volatile(feed, message, encoded_bytes)
            }
            Target::Queue(feed) => self.spill(feed, message, encoded_bytes),
            Target::Topic(topic) => {
                let safe = self.retain_message(topic, &mut message, &mut encoded_bytes, effects);
                safe.max(self.publish_to_topic(topic, from, (message, encoded_bytes), effects))
            }
        }
    }

    /// A persistent message into a queue: seen when it is committed.
    pub(in crate::broker) fn enqueue(
        &mut self,
        key: Key<Feed>,
        message: Message,
        encoded_bytes: usize,
    ) -> Safe {
        if self.limits.traces {
            self.spans
                .storing(&message, self.outbox.number(), self.now_ms);
        }
        let feed = &mut self.feeds[key];
        let sequence = feed.next;
        feed.next += 1;
        feed.enqueued += 1;
        let bytes = stored_cost(&message, encoded_bytes);
        feed.usage.record_size(&mut self.traffic.usage, bytes);
        self.traffic.enqueued += 1;
        feed.last_put = self.outbox.number();
        if let Owner::Queue(queue) = &mut feed.owner {
            let record = (key, feed.number, &mut queue.record);
            self.flow.add_to_queue(record, sequence, &message, bytes);
        }
        let message_key = feed.log.key(sequence);
        self.outbox
            .encoder
            .insert_encoded(&message_key, &message, encoded_bytes);
        self.outbox.encoder.refer(&message_key, &message);
        self.outbox.touch_feed(key, feed);
        self.keep(key, sequence, Arc::new(message), encoded_bytes);
        self.outbox.this_batch()
    }

    /// Keeps a stored message in memory, if consumers will want it soon.
    pub(in crate::broker) fn keep(
        &mut self,
        key: Key<Feed>,
        sequence: u64,
        message: Arc<Message>,
        encoded_bytes: usize,
    ) {
        let bytes = cost(encoded_bytes);
        if !self.feeds[key].consumers.is_empty()
            && self.memory.windows + bytes > self.limits.windows_bytes_max
        {
            self.evict_idle();
        }
        let feed = &mut self.feeds[key];
        let expires_ms = message.expires_ms;
        let mut entry = Entry::new(sequence, message, encoded_bytes, Held::Stored);
        // An imported message may have been delivered at its source.
        (entry.deliveries, entry.failures) = feed.failed.counts(sequence);
        if feed.ordered.is_some() {
            feed.index_new(&entry, self.now_ms, &self.limits, &mut self.memory);
        }
        if !feed.views.is_empty() && feed.views.offer(&entry, &self.limits, &mut self.memory) {
            feed.reached = sequence;
        }
        if feed.takes_all() && feed.backlog.has_room(bytes, &self.limits, &self.memory) {
            feed.backlog.push_stored(entry, &mut self.memory);
        } else {
            feed.backlog.skip(sequence, expires_ms, &mut self.memory);
        }
    }

    /// A non-persistent message into a queue: seen at once, unless a
    /// persistent one before it is not committed.
    pub(in crate::broker) fn enqueue_volatile(
        &mut self,
        key: Key<Feed>,
        message: Message,
        encoded_bytes: usize,
    ) -> Safe {
        let feed = &mut self.feeds[key];
        let sequence = feed.next;
        feed.next += 1;
        feed.enqueued += 1;
        let bytes = stored_cost(&message, encoded_bytes);
        feed.usage.record_size(&mut self.traffic.usage, bytes);
        self.traffic.enqueued += 1;
        if let Owner::Queue(queue) = &mut feed.owner {
            queue.volatile_depth += 1;
        }
        if feed.last_put <= self.outbox.committed() {
            feed.backlog.visible = feed.next;
        }
        let entry = Entry::new(sequence, Arc::new(message), encoded_bytes, Held::Volatile);
        self.memory.volatile += entry.bytes;
        feed.volatile_bytes += entry.bytes;
        if feed.ordered.is_some() {
            feed.index_new(&entry, self.now_ms, &self.limits, &mut self.memory);
        }
        feed.views.put(&entry, &mut self.memory);
        feed.backlog.push_volatile(entry);
        if self.dispatcher.fresh.last() != Some(&key) {
            self.dispatcher.fresh.push(key);
        }
        Safe::Now
    }

    /// Consumers get what waits for no commit.
    pub(in crate::broker) fn hand_out_fresh(&mut self, effects: &mut Vec<Effect>) {
        let mut fresh = std::mem::take(&mut self.dispatcher.fresh);
        for key in fresh.drain(..) {
            self.dispatch(key, effects);
        }
        self.dispatcher.fresh = fresh;
    }

    /// A non-persistent message for which memory is short: the store keeps it as long as this master
    /// lives, and its producer waits for no disk.
    fn spill(&mut self, key: Key<Feed>, message: Message, encoded_bytes: usize) -> Safe {
        self.enqueue(key, message, encoded_bytes);
        Safe::Now
    }

    pub(in crate::broker) fn has_volatile_room(&self, key: Key<Feed>, bytes: usize) -> bool {
        let limits = &self.limits;
        self.memory.volatile + bytes <= limits.volatile_bytes_max
            && self.feeds[key].has_volatile_room(bytes, limits.volatile_queue_bytes_max)
    }

    /// Stored only if a durable subscription will ask for it.
    pub(in crate::broker) fn publish_to_topic(
        &mut self,
        key: Key<Topic>,
        from: Option<Key<Connection>>,
        (message, encoded_bytes): (Message, usize),
        effects: &mut Vec<Effect>,
    ) -> Safe {
        self.complete_joins(key);
        let topic = &self.topics[key];
        // What waits for a slow commit fills no batch that would hold its producers back.
        let is_much = !topic.uncommitted.is_empty()
            && !topic.durables.is_empty()
            && topic.unstored_bytes + encoded_bytes > self.limits.volatile_queue_bytes_max;
        let is_stored = is_much || self.is_for_store(key, &message, encoded_bytes);
        let is_awaited = is_stored && message.persistent;
        // Plain subscribers wait for the commit only if the sender asked for persistence.
        let is_withheld = is_awaited && !message.implicitly_persistent;
        let topic = &mut self.topics[key];
        topic.enqueued += 1;
        let bytes = stored_cost(&message, encoded_bytes);
        topic.usage.record_size(&mut self.traffic.usage, bytes);
        self.traffic.enqueued += 1;
        let sequence = topic.record.next_sequence;
        topic.record.next_sequence += 1;
        let mut publication = Publication {
            topic: key,
            sequence,
            from,
            message: Arc::new(message),
            encoded_bytes,
            is_stored,
            batch: if is_withheld { self.outbox.number() } else { 0 },
            is_heard: false,
            is_imported: false,
        };
        // Nothing overtakes a message that waits for its commit.
        let last = topic.uncommitted.back();
        let last_batch = last.map(|(batch, _)| *batch);
        if !is_withheld && last.is_none_or(|(_, last)| last.is_heard) {
            self.tell_listeners(key, &publication, effects);
            publication.is_heard = true;
        }
        let batch = if is_stored {
            self.store(&publication);
            Some(self.outbox.number())
        } else {
            last_batch
        };
        match batch {
            Some(batch) => {
                let topic = &mut self.topics[key];
                topic.unstored_bytes += if is_stored { 0 } else { encoded_bytes };
                topic.uncommitted.push_back((batch, publication));
            }
            None => self.tell_durables(key, &publication, effects),
        }
        if is_awaited {
            self.outbox.this_batch()
        } else {
            Safe::Now
        }
    }

    /// Whether durable subscriptions will look for a message of a topic in the store. What is not persistent
    /// need not be there as long as all who want it listen, and have room in memory.
    pub(in crate::broker) fn is_for_store(
        &self,
        key: Key<Topic>,
        message: &Message,
        encoded_bytes: usize,
    ) -> bool {
        let topic = &self.topics[key];
        if topic.durables.is_empty() {
            return false;
        }
        if message.persistent || message.external_body.is_some() {
            return self.is_wanted(key, message);
        }
        let is_missed = |feed| !topic.awake.contains(feed) && self.is_for(feed, message);
        if topic.awake.len() < topic.durables.len()
            && topic.durables.candidates(message).any(is_missed)
        {
            return true;
        }
        topic.awake.candidates(message).any(|key| {
            let feed = &self.feeds[key];
            let is_here = !feed.consumers.is_empty();
            let has_place = is_here && self.has_volatile_room(key, cost(encoded_bytes));
            !has_place
                && match &feed.owner {
                    Owner::Durable(durable) => durable.wants(message),
                    Owner::Queue(_) | Owner::Shared(_) => false,
                }
        })
    }

    pub(in crate::broker) fn store(&mut self, publication: &Publication) {
        let Publication {
            topic: key,
            sequence,
            message,
            encoded_bytes,
            ..
        } = publication;
        if self.limits.traces {
            self.spans
                .storing(message, self.outbox.number(), self.now_ms);
        }
        let topic = &mut self.topics[*key];
        let bytes = stored_cost(message, *encoded_bytes) as u64;
        topic.record.bytes += bytes;
        topic.is_mortal |= message.expires_ms != 0;
        self.flow.add_stored(Target::Topic(*key), bytes);
        self.flow
            .temp
            .add(Target::Topic(*key), *sequence, message, bytes);
        let message_key = Log::Topic(topic.number).key(*sequence);
        self.outbox
            .encoder
            .insert_encoded(&message_key, &**message, *encoded_bytes);
        self.outbox.encoder.refer(&message_key, message);
        self.outbox.touch_topic(*key, &mut self.topics);
        let retained = Retained {
            sequence: *sequence,
            message,
            bytes,
        };
        self.retain(*key, retained);
    }

    /// The last consumer of a durable subscription is gone. What waits behind a commit, to come to it in
    /// memory, is for the store now.
    pub(in crate::broker) fn store_waiting(&mut self, key: Key<Topic>, from: u64) {
        let mut uncommitted = std::mem::take(&mut self.topics[key].uncommitted);
        let is_late = |one: &Publication| !one.is_stored && one.sequence >= from;
        let first = uncommitted.iter().position(|(_, one)| is_late(one));
        for (batch, publication) in uncommitted.range_mut(first.unwrap_or(uncommitted.len())..) {
            *batch = self.outbox.number();
            if !publication.is_stored {
                self.store(publication);
                publication.is_stored = true;
                self.topics[key].unstored_bytes -= publication.encoded_bytes;
            }
        }
        self.topics[key].uncommitted = uncommitted;
    }

    /// Frees the memory of a few feeds without consumers, each time of others.
    pub(in crate::broker) fn evict_idle(&mut self) {
        for _ in 0..EVICTIONS_MAX.min(self.idle.feeds.len()) {
            let last = self.idle.last.take();
            let next =
                last.and_then(|last| self.idle.feeds.range((Excluded(last), Unbounded)).next());
            let Some(key) = next.or_else(|| self.idle.feeds.first()).copied() else {
                break;
            };
            self.idle.last = Some(key);
            let feed = &mut self.feeds[key];
            let is_clean = feed.last_batch <= self.outbox.committed();
            if is_clean && feed.backlog.loading().is_none() && !feed.views.is_scanning() {
                feed.backlog.evict(&mut self.memory);
                self.idle.feeds.remove(&key);
            }
        }
    }

    /// A feed without consumers who take everything may have got something to keep.
    pub(in crate::broker) fn note_idle(&mut self, key: Key<Feed>) {
        let feed = &self.feeds[key];
        if !feed.takes_all() && feed.backlog.is_keeping() {
            self.idle.feeds.insert(key);
        }
    }
}
