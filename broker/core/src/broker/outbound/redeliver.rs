//! A message that a consumer gave back on purpose comes again: at once, or when its time has come.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use replicamq_proto::store::v1::Header;

use super::dead_letter::Cause;
use super::parking::{self, Parking};
use crate::api::command::Disposition;
use crate::api::effect::{Delivery, Effect};
use crate::api::ids::DeliveryId;
use crate::api::jms::KEEP_PRODUCER_ID;
use crate::broker::boot::Failures;
use crate::broker::boot::Parked;
use crate::broker::commit::read;
use crate::broker::outbound::expiry::is_due;
use crate::broker::{Broker, LoadFor};
use crate::keyspace::{NUMBER_MAX, failure};
use crate::policy::Policy;
use crate::state::connection::crashes::Culprit;
use crate::state::connection::ranges::{DOUBT_MS, Order};
use crate::state::connection::{Connection, Source, Subscription};
use crate::state::discard::RemovalReason;
use crate::state::entry::{Entry, Held};
use crate::state::outbox::Safe;
use crate::state::queue::feed::Feed;
use crate::state::queue::redelivery::{Counts, Failed, Wait};
use crate::util::slab::Key;

/// Waits that end in one tick.
const ENDED_MAX: usize = 10_000;

/// A message that a client will reject as a duplicate again is offered after this time, perhaps to another client.
const DUPLICATE_DELAY_MS: u64 = 5_000;

/// Such a message becomes a dead letter at this rejection, unless the policy sets `dead_letter_duplicates`.
const REJECTIONS_MAX: u8 = 3;

const REJECTED_AS_DUPLICATE: &str =
    "repeatedly rejected by the client's duplicate check: the application may have processed it";

/// The property by which ActiveMQ's redelivery plugin marks its redeliveries.
const REDELIVERY_DELAY: &str = "redeliveryDelay";

/// Marks a redelivery under `redeliver_rejected`. Without the mark, a transacted JMS consumer would reject a
/// message that exceeds its own redelivery limit again, unseen by the application.
pub(super) fn mark_retry(
    policy: &Policy,
    (sequence, failures): (u64, u32),
    delivery: &mut Delivery,
) {
    if policy.redeliver_rejected {
        let headers = &mut Arc::make_mut(&mut delivery.message).headers;
        headers.retain(|header| header.name != REDELIVERY_DELAY);
        headers.push(Header {
            name: REDELIVERY_DELAY.to_owned(),
            value: policy.redelivery_delay(sequence, failures).to_string(),
        });
    }
}

/// Marks a redelivery under `dead_letter_duplicates`, so that a JMS client can recognize it.
pub(super) fn keep_producer_id(connection: &Connection, delivery: &mut Delivery) {
    if connection.behavior.enforces_redelivery_limit {
        Arc::make_mut(&mut delivery.message).headers.push(Header {
            name: KEEP_PRODUCER_ID.to_owned(),
            value: String::new(),
        });
    }
}

/// The timers of delayed redeliveries.
#[derive(Debug, Default)]
pub(in crate::broker) struct Redeliveries {
    /// Failed messages that wait: until when, and which.
    pub(in crate::broker) waits: BTreeSet<(u64, Key<Feed>, u64)>,
    /// Consumers whose unidentified deliveries have a deadline.
    doubts: BTreeSet<Key<Subscription>>,
    /// Feeds with messages that a client keeps rejecting as duplicates, and until when that is reported.
    pub(in crate::broker) rejected: BTreeMap<Key<Feed>, u64>,
    /// Connections whose client was seen to sort by priority, which it then does for all of its consumers.
    pub(super) sorting: BTreeSet<Key<Connection>>,
    parking: Parking,
    /// Feeds whose due messages stay in the store until memory is free.
    unread: BTreeSet<Key<Feed>>,
}

impl Broker {
    /// Redelivers a message that a client's duplicate check rejected, without counting a failure. One that cannot
    /// pass the check becomes a dead letter in the end, or a queue with only such consumers would never drain.
    pub(super) fn end_duplicate(
        &mut self,
        key: Key<Feed>,
        subscription: Key<Subscription>,
        mut entry: Entry,
        will_be_rejected: bool,
    ) -> Safe {
        if will_be_rejected
            && let Some(safe) = self.dead_letter_duplicate(key, subscription, &entry)
        {
            return safe;
        }
        entry.uncount();
        if will_be_rejected {
            let due_ms = self.now_ms + DUPLICATE_DELAY_MS;
            self.redeliveries
                .rejected
                .insert(key, due_ms + DUPLICATE_DELAY_MS);
            self.feeds[key].failed.rest(0);
            self.delay_redelivery(key, entry, due_ms);
        } else {
            self.give_back(Source::Feed(key), subscription, entry);
        }
        Safe::Now
    }

    /// Counts the rejection. `None` if the message stays: a rejection does not prove that it was processed, so it
    /// is never removed without a dead letter.
    fn dead_letter_duplicate(
        &mut self,
        key: Key<Feed>,
        subscription: Key<Subscription>,
        entry: &Entry,
    ) -> Option<Safe> {
        let feed = &mut self.feeds[key];
        if feed.policy.dead_letter_duplicates.is_some()
            || feed
                .failed
                .count_rejection(entry.sequence, self.limits.failed_max)
                < REJECTIONS_MAX
        {
            return None;
        }
        let cause = Cause::Poisoned(Some(REJECTED_AS_DUPLICATE.into()));
        self.try_dead_letter(key, subscription, entry, &cause)
    }

    /// Moves a delivery to the dead letters. Returns `None` and changes nothing if it would be discarded instead.
    fn try_dead_letter(
        &mut self,
        key: Key<Feed>,
        subscription: Key<Subscription>,
        entry: &Entry,
        cause: &Cause,
    ) -> Option<Safe> {
        if self.is_batch_full() {
            return None;
        }
        let (removal, safe) = self.bury(Source::Feed(key), entry.sequence, &entry.message, cause);
        if removal.reason != RemovalReason::DeadLettered {
            return None;
        }
        self.feeds[key].in_flight -= 1;
        self.feeds[key].dequeued += 1;
        self.traffic.dequeued += 1;
        Some(safe.max(self.consume(key, entry, removal.by(subscription))))
    }

    /// What may be assumed about the order of a JMS consumer's batch that ends at `last`.
    pub(super) fn order_of(&self, key: Key<Subscription>, last: DeliveryId) -> Order {
        let consumer = &self.clients.subscriptions[key];
        let entry = consumer.outstanding.get(&last);
        let source = entry.map_or(consumer.source, |it| consumer.source_of(it));
        let is_trusted =
            matches!(source, Source::Feed(feed) if self.feeds[feed].policy.trust_delivery_order);
        if is_trusted && !self.redeliveries.sorting.contains(&consumer.connection) {
            Order::Trusted
        } else {
            Order::MaySort
        }
    }

    /// Redelivers the deliveries that a JMS consumer's acknowledgements did not identify in time.
    pub(super) fn end_doubts(&mut self, effects: &mut Vec<Effect>) {
        let now_ms = self.now_ms;
        self.redeliveries
            .rejected
            .retain(|_, until_ms| *until_ms > now_ms);
        let connections = &self.clients.connections;
        self.redeliveries
            .sorting
            .retain(|key| connections.get(*key).is_some());
        for key in std::mem::take(&mut self.redeliveries.doubts) {
            self.review_doubt(key, effects);
        }
    }

    /// Does that for one consumer if it is due, and otherwise watches its deadline.
    pub(super) fn review_doubt(&mut self, key: Key<Subscription>, effects: &mut Vec<Effect>) {
        let Some(subscription) = self.clients.subscriptions.get_mut(key) else {
            return;
        };
        let Some(ranges) = &mut subscription.ranges else {
            return;
        };
        match ranges.due_ms() {
            Some(due_ms) if is_due(due_ms, DOUBT_MS, self.now_ms) => {}
            Some(_) => {
                self.redeliveries.doubts.insert(key);
                return;
            }
            None => return,
        }
        if let Source::Feed(feed) = subscription.source {
            self.feeds[feed].failed.avoidable_repeats += ranges.avoidable_repeats();
        }
        let withdrawn = ranges.withdraw(&subscription.outstanding);
        self.redeliver_uncounted(key, withdrawn, effects);
    }

    /// Redelivers those of the poisoned deliveries whose count in the client was raised by the broker's refusals.
    pub(super) fn redeliver_refused(
        &mut self,
        key: Key<Subscription>,
        poisoned: &[DeliveryId],
        effects: &mut Vec<Effect>,
    ) {
        let ranges = self.clients.subscriptions[key].ranges.as_ref();
        let mut refused = poisoned.to_vec();
        refused.retain(|delivery| ranges.is_some_and(|it| it.refused.includes(*delivery)));
        if !refused.is_empty() {
            self.redeliver_uncounted(key, refused, effects);
        }
    }

    fn redeliver_uncounted(
        &mut self,
        key: Key<Subscription>,
        deliveries: Vec<DeliveryId>,
        effects: &mut Vec<Effect>,
    ) {
        let connection = self.clients.subscriptions[key].connection;
        let mut feeds = BTreeSet::new();
        for delivery in deliveries {
            let taken = self
                .clients
                .take_back(key, &(delivery..=delivery), &mut self.memory);
            // A topic's copy is never delivered twice.
            if let Some((_, mut entry)) = taken
                && let source @ Source::Feed(feed) =
                    self.clients.subscriptions[key].source_of(&entry)
            {
                let ranges = self.clients.subscriptions[key]
                    .ranges
                    .get_or_insert_default();
                ranges.ended.note_withdrawn(delivery, entry.sequence);
                entry.uncount();
                self.give_back(source, key, entry);
                feeds.insert(feed);
            }
        }
        self.resume(&feeds, &BTreeSet::from([key]), effects);
        self.unblock(connection, effects);
    }

    /// A failed message is to be delivered again. What fails beside too many others comes back at
    /// once, and is not counted on by a new master.
    pub(in crate::broker) fn redeliver(
        &mut self,
        source: Source,
        subscription: Key<Subscription>,
        entry: Entry,
        wait: Wait,
    ) -> Safe {
        let key = match source {
            Source::Feed(key) if entry.held != Held::Copy => Some(key),
            // A copy dies with its master, and few others could have it meanwhile.
            Source::Feed(_) | Source::Topic(_) | Source::Browse(_) | Source::Several => None,
        };
        let Some(key) = key else {
            self.give_back(source, subscription, entry);
            return Safe::Now;
        };
        let feed = &mut self.feeds[key];
        let delay_ms = feed.failed.delay(&feed.policy, &entry, wait, self.now_ms);
        let due_ms = match (delay_ms, entry.message.expires_ms) {
            (0, _) => 0,
            (_, 0) => self.now_ms.saturating_add(delay_ms).min(NUMBER_MAX),
            // It is a dead letter then, and need not wait for that.
            (_, expires_ms) => self.now_ms.saturating_add(delay_ms).min(expires_ms),
        };
        if due_ms > 0 {
            return self.delay_redelivery(key, entry, due_ms);
        }
        let safe = self.note_failure(key, &entry, 0);
        self.give_back(source, subscription, entry);
        safe
    }

    fn delay_redelivery(&mut self, key: Key<Feed>, entry: Entry, due_ms: u64) -> Safe {
        self.feeds[key].in_flight -= 1;
        if entry.held == Held::Stored
            && self.feeds[key].failed.is_full(self.limits.failed_max)
            && self.feeds[key].failed.can_park(self.limits.failed_max)
        {
            self.forget_failure(key, entry.sequence);
            let feed = (key, &mut self.feeds[key]);
            self.redeliveries
                .parking
                .park(feed, &entry, due_ms, &mut self.outbox);
            return self.outbox.this_batch();
        }
        let safe = self.note_failure(key, &entry, due_ms);
        self.redeliveries
            .waits
            .insert((due_ms, key, entry.sequence));
        self.feeds[key].failed.hold(entry, due_ms);
        safe
    }

    pub(in crate::broker) fn parked_loaded(
        &mut self,
        key: Key<Feed>,
        page: (Vec<(Bytes, Bytes)>, bool),
        effects: &mut Vec<Effect>,
    ) {
        let Some(feed) = self.feeds.get_mut(key) else {
            return;
        };
        let parking = &mut self.redeliveries.parking;
        for (sequence, record) in parking.loaded((key, feed), page, self.now_ms, &mut self.outbox) {
            self.put_counts(key, sequence, (record.deliveries, record.failures), 0);
            self.feeds[key].failed.fall_due(sequence);
        }
        self.read_failed(key, effects);
    }

    fn note_failure(&mut self, key: Key<Feed>, entry: &Entry, due_ms: u64) -> Safe {
        if entry.held != Held::Stored {
            return Safe::Now;
        }
        let counts = (entry.deliveries, entry.failures);
        self.put_counts(key, entry.sequence, counts, due_ms);
        self.outbox.this_batch()
    }

    /// A stored message comes back: a new master counts on from here. That it was delivered once, the
    /// watermark tells. Nobody waits for this to be committed.
    pub(in crate::broker) fn note_deliveries(
        &mut self,
        key: Key<Feed>,
        sequence: u64,
        counts: Counts,
    ) {
        let failed = &self.feeds[key].failed;
        let (known, _) = failed.counts(sequence);
        // The others are for those that were given back on purpose: they may have to wait.
        let counted_max = self.limits.failed_max / 2;
        if counts.0.max(1) != known.max(1) && failed.has_room(sequence, counted_max) {
            self.put_counts(key, sequence, counts, 0);
        }
    }

    pub(in crate::broker) fn put_counts(
        &mut self,
        key: Key<Feed>,
        sequence: u64,
        counts: Counts,
        due_ms: u64,
    ) {
        let (deliveries, failures) = counts;
        let record = failure::Record {
            deliveries,
            failures,
            due_ms,
        };
        let feed = &mut self.feeds[key];
        feed.failed.note(sequence, counts);
        let key = feed.failures().key(sequence);
        self.outbox.encoder.put(&key, &record.encode_to_vec());
    }

    /// What an earlier master knew of failed messages.
    pub(in crate::broker) fn restore_failures(
        &mut self,
        mut failures: Failures,
        mut parked: Parked,
    ) {
        let feeds = self.feeds.iter();
        let known: Vec<_> = feeds.map(|(key, feed)| (key, feed.failures())).collect();
        for (key, of) in known {
            let feed = &mut self.feeds[key];
            for word in parked.remove(&of).unwrap_or_default() {
                self.redeliveries.parking.restore(key, feed, word);
            }
            for (sequence, record) in failures.remove(&of).unwrap_or_default() {
                if !feed.is_alive(sequence) {
                    continue;
                }
                let counts = (record.deliveries, record.failures);
                feed.failed.note(sequence, counts);
                // It may have come back, and a prepared transaction has it.
                if record.due_ms != 0 && !feed.backlog.is_withheld(sequence) {
                    feed.backlog.hold(sequence);
                    feed.failed.rest(0);
                    feed.failed.wait(sequence, record.due_ms);
                    self.redeliveries
                        .waits
                        .insert((record.due_ms, key, sequence));
                }
            }
        }
    }

    /// Messages whose time has come are there again. Costs nothing while none waits.
    pub(in crate::broker) fn end_waits(&mut self, effects: &mut Vec<Effect>) {
        let mut feeds = std::mem::take(&mut self.redeliveries.unread);
        feeds.retain(|key| self.feeds.get(*key).is_some());
        for _ in 0..ENDED_MAX {
            let Some((due_ms, key, sequence)) = self.redeliveries.waits.first().copied() else {
                break;
            };
            let Some(feed) = self.feeds.get_mut(key) else {
                self.redeliveries.waits.pop_first();
                continue;
            };
            let longest_ms = feed.failed.delay_longest(&feed.policy);
            if !is_due(due_ms, longest_ms, self.now_ms) {
                break;
            }
            self.redeliveries.waits.pop_first();
            if let Some(entry) = feed.failed.fall_due(sequence) {
                self.put_back(key, entry);
            }
            feeds.insert(key);
        }
        for key in feeds {
            self.read_failed(key, effects);
            self.dispatch(key, effects);
        }
        let state = (self.now_ms, self.outbox.committed(), self.limits.failed_max);
        self.redeliveries
            .parking
            .read(&self.feeds, state, &mut self.loads, effects);
    }

    fn read_failed(&mut self, key: Key<Feed>, effects: &mut Vec<Effect>) {
        let token = self.loads.next_token();
        let feed = &mut self.feeds[key];
        if feed.failed.due_count() > 0 && feed.has_enough_returned(&self.limits, &self.memory) {
            self.redeliveries.unread.insert(key);
            return;
        }
        let Some(page) = feed.failed.page(token, &self.limits, &mut self.memory) else {
            return;
        };
        effects.push(self.loads.begin(LoadFor::Failed(key), feed.log, &page));
    }

    pub(in crate::broker) fn failed_loaded(
        &mut self,
        key: Key<Feed>,
        (pairs, more): (Vec<(Bytes, Bytes)>, bool),
        effects: &mut Vec<Effect>,
    ) {
        let feed = &mut self.feeds[key];
        let loaded = read(feed, pairs, &self.outbox.encoder.bodies);
        let end = loaded.last().map(|(sequence, ..)| *sequence + 1);
        let more = more.then(|| end.expect("the store says there is more but gives nothing"));
        let mut due = feed.failed.read_ends(more, &mut self.memory);
        for (sequence, encoded_bytes, message) in loaded {
            if due.remove(&sequence) {
                let mut entry = Entry::new(sequence, message.into(), encoded_bytes, Held::Stored);
                (entry.deliveries, entry.failures) = self.feeds[key].failed.counts(sequence);
                self.put_back(key, entry);
            }
        }
        for gone in due {
            self.feeds[key].backlog.settle(gone);
            self.forget_failure(key, gone);
        }
        self.read_failed(key, effects);
        self.dispatcher.drains.append(&mut self.feeds[key].drains);
        self.dispatch(key, effects);
    }

    /// A stored message is done with.
    pub(in crate::broker) fn forget_failure(&mut self, key: Key<Feed>, sequence: u64) {
        let feed = &mut self.feeds[key];
        if feed.failed.forget(sequence) {
            self.outbox.encoder.delete(&feed.failures().key(sequence));
        }
    }

    /// The feed is no more.
    pub(in crate::broker) fn drop_failures(&mut self, of: failure::Of, failed: &Failed) {
        if let Some(token) = failed.drop_from(&mut self.memory) {
            self.loads.pending.remove(&token);
        }
        if !failed.is_empty() {
            let encoder = &mut self.outbox.encoder;
            encoder.delete_range(&of.key(0), &of.key(u64::MAX));
        }
        if !failed.parked.is_empty() {
            parking::delete_records(of, &mut self.outbox.encoder);
        }
    }

    /// Ends a lost connection, and rejects the messages that have crashed as many consumers as their policies allow.
    pub(in crate::broker) fn lose(
        &mut self,
        connection: Key<Connection>,
        effects: &mut Vec<Effect>,
    ) -> Safe {
        for culprit in self.clients.note_crash(connection, &self.transactions) {
            self.reject_culprit(&culprit);
        }
        self.disconnect(connection, effects)
    }

    fn reject_culprit(&mut self, culprit: &Culprit) {
        let (key, consumer) = (culprit.feed, culprit.consumer);
        let Some(feed) = self.feeds.get(key) else {
            return;
        };
        let is_default = feed.policy.consumer_crashes_max.is_none();
        let limit = feed.policy.crash_limit(self.limits.compatibility);
        if !(1..=culprit.crashes).contains(&limit)
            || (is_default && feed.failed.awaits_acknowledgement)
        {
            return;
        }
        let Some(entry) = (self.clients).take_delivery(
            (consumer, culprit.delivery),
            &mut self.transactions,
            &mut self.memory,
        ) else {
            return;
        };
        let cause = Cause::Crashed(culprit.crashes);
        if !is_default {
            let taken = (culprit.delivery, entry);
            let mut rejected = self.acknowledged(consumer, taken, Disposition::Poisoned);
            rejected.cause = Some(cause.to_string().into());
            self.settle(rejected);
        } else if self
            .try_dead_letter(key, consumer, &entry, &cause)
            .is_some()
        {
            self.feeds[key].failed.awaits_acknowledgement = true;
        } else {
            self.give_back(Source::Feed(key), consumer, entry);
        }
    }

    pub(super) fn end_isolations(&mut self, effects: &mut Vec<Effect>) {
        let (feeds, consumers) = self.clients.end_isolations(&self.transactions, self.now_ms);
        for key in consumers {
            self.refill(key, effects);
        }
        for key in feeds {
            if self.feeds.get(key).is_some() {
                self.serve_all(key, effects);
            }
        }
    }
}
