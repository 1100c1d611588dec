//! Deliveries come back: done with, or not.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;

use crate::api::command::{Absent, Acknowledge, AcknowledgeMode, Disposition};
use crate::api::effect::Effect;
use crate::api::ids::{DeliveryId, SubscriptionId, TransactionId};
use crate::api::jms::{Details, Purpose};
use crate::api::refusal::Refusal;
use crate::broker::Broker;
use crate::broker::advisory::Fate;
use crate::broker::subscriptions::retention::Retained;
use crate::state::connection::behavior::OnLateAcknowledgement;
use crate::state::connection::ends::Candidates;
use crate::state::connection::ranges::{Claim, End};
use crate::state::connection::{Connection, Source, Subscription};
use crate::state::discard::{DiscardReason, Removal, RemovalReason};
use crate::state::entry::{Entry, Held};
use crate::state::outbox::Safe;
use crate::state::queue::feed::{Feed, Owner};
use crate::state::queue::groups;
use crate::state::queue::redelivery::Wait;
use crate::state::transaction::{Acknowledged, Transaction};
use crate::util::slab::Key;

/// Why a message was refused, as it is kept with it.
const CAUSE_BYTES_MAX: usize = 1_024;

impl Broker {
    pub(in crate::broker) fn acknowledge(
        &mut self,
        connection: Key<Connection>,
        acknowledge: &Acknowledge,
        effects: &mut Vec<Effect>,
    ) -> Result<Safe, Refusal> {
        let key = self.subscription(connection, acknowledge.subscription);
        let key = key.inspect_err(|_| self.acknowledge_adopted(connection, acknowledge))?;
        let failure = self.clients.subscriptions[key].fail_job(acknowledge);
        let acknowledge = failure.as_ref().unwrap_or(acknowledge);
        let safe = self.settle_named(key, acknowledge, effects);
        if let (Err(Refusal::DeliveryUnknown), Some(id)) = (&safe, acknowledge.transaction) {
            self.note_refused(key, id, acknowledge);
        }
        let safe = safe?;
        self.unblock(connection, effects);
        Ok(safe)
    }

    fn settle_named(
        &mut self,
        key: Key<Subscription>,
        acknowledge: &Acknowledge,
        effects: &mut Vec<Effect>,
    ) -> Result<Safe, Refusal> {
        if let Absent::Jms(details) = &acknowledge.absent {
            return self.acknowledge_jms(key, acknowledge, details, effects);
        }
        if self.is_counted_range(key, acknowledge) {
            return self.acknowledge_jms(key, acknowledge, &Details::default(), effects);
        }
        self.check_not_taken(key, acknowledge)?;
        let covered = self.clients.subscriptions[key].covered(acknowledge)?;
        match self.without_withheld(key, &covered) {
            None => self.settle_ranges(key, acknowledge, [covered], effects),
            Some(parts) => self.settle_ranges(key, acknowledge, parts, effects),
        }
    }

    /// Marks the deliveries of a transaction that fails because of a stale copy: see `ranges/refused.rs`.
    fn note_refused(&mut self, key: Key<Subscription>, id: TransactionId, refused: &Acknowledge) {
        let (claim, _) = self.match_ends(key, refused);
        let own = &mut self.clients.subscriptions[key];
        let connection = own.connection;
        if matches!(refused.absent, Absent::Jms(_)) || own.ranges.is_some() {
            let ends = claim.first.named().into_iter().chain(claim.last.named());
            own.ranges.get_or_insert_default().refused.note(id, ends);
        }
        let behavior = self.clients.connections[connection].behavior;
        let transaction = self.opened(connection, id).map(|it| &self.transactions[it]);
        let is_first =
            |it: &&Transaction| it.failed.is_none() && behavior.enforces_redelivery_limit;
        for held in transaction
            .filter(is_first)
            .iter()
            .flat_map(|it| &it.acknowledged)
        {
            if held.feed().is_some()
                && let Some(consumer) = self.clients.subscriptions.get_mut(held.subscription)
            {
                let ranges = consumer.ranges.get_or_insert_default();
                ranges.refused.note(id, [held.delivery]);
            }
        }
    }

    /// Whether it counts deliveries that could be redelivered, without naming their message ids.
    fn is_counted_range(&self, key: Key<Subscription>, acknowledge: &Acknowledge) -> bool {
        acknowledge.count.is_some() && acknowledge.absent == Absent::Settled && {
            let subscription = &self.clients.subscriptions[key];
            let last = subscription.outstanding.get(&acknowledge.delivery);
            let source = last.map_or(subscription.source, |it| subscription.source_of(it));
            matches!(source, Source::Feed(_))
        }
    }

    /// Settles the deliveries in these ranges, or adds them to the transaction. Then dispatches more.
    fn settle_ranges(
        &mut self,
        key: Key<Subscription>,
        acknowledge: &Acknowledge,
        ranges: impl IntoIterator<Item = RangeInclusive<DeliveryId>>,
        effects: &mut Vec<Effect>,
    ) -> Result<Safe, Refusal> {
        let connection = self.clients.subscriptions[key].connection;
        let cause = acknowledge.cause.as_deref().map(shortened);
        let mut safe = Safe::Now;
        let mut feeds = BTreeSet::new();
        for covered in ranges {
            if let Some(transaction) = acknowledge.transaction {
                let taken = (&covered, acknowledge.disposition);
                self.reserve_acknowledged(connection, transaction, key, taken)?;
            }
            while let Some(taken) = self.clients.take_back(key, &covered, &mut self.memory) {
                let mut acknowledged = self.acknowledged(key, taken, acknowledge.disposition);
                acknowledged.cause.clone_from(&cause);
                if self.clients.subscriptions[key].bundle.is_some() {
                    feeds.extend(acknowledged.feed());
                }
                match acknowledge.transaction {
                    Some(id) => self.hold(connection, id, acknowledged),
                    None => safe = safe.max(self.settle(acknowledged)),
                }
            }
        }
        self.refill(key, effects);
        // Others may want what came back.
        for feed in feeds {
            self.dispatch(feed, effects);
        }
        Ok(safe)
    }

    /// Settles the deliveries that a JMS client certainly means: see `state/connection/ranges.rs`.
    fn acknowledge_jms(
        &mut self,
        key: Key<Subscription>,
        acknowledge: &Acknowledge,
        details: &Details,
        effects: &mut Vec<Effect>,
    ) -> Result<Safe, Refusal> {
        let (claim, held) = self.match_ends(key, acknowledge);
        let is_accepted = acknowledge.disposition == Disposition::Accepted;
        if let (End::Current(only), 1) = (claim.last, claim.count) {
            let is_usual = is_accepted
                && details.purpose == Purpose::Settle
                && self.clients.subscriptions[key].ranges.is_none();
            if is_usual {
                return self.settle_ranges(key, acknowledge, [only..=only], effects);
            }
            if details.purpose == Purpose::Duplicate
                && let Some(safe) = self.keep_duplicate(key, only, details, effects)
            {
                return Ok(safe);
            }
        }
        let order = self.order_of(key, acknowledge.delivery);
        let (subscription, now_ms) = (&mut self.clients.subscriptions[key], self.now_ms);
        let outstanding = &subscription.outstanding;
        let ranges = subscription.ranges.get_or_insert_default();
        ranges.order = order;
        let meant = if details.purpose == Purpose::LocalRedelivery {
            ranges.note_local_redelivery(&claim, outstanding);
            return Ok(Safe::Now);
        } else if acknowledge.transaction.is_some() {
            let meant = ranges.accept_in_transaction(&claim, held, outstanding, now_ms);
            meant.ok_or(Refusal::DeliveryUnknown)?
        } else if is_accepted {
            let finished = ranges.accept(&claim, outstanding, now_ms);
            if ranges.sorts_by_priority() {
                self.redeliveries.sorting.insert(subscription.connection);
            }
            finished
        } else if acknowledge.disposition == Disposition::Expired {
            ranges.ended.expired = Some(acknowledge.delivery);
            ranges.expire(&claim, outstanding, now_ms)
        } else {
            ranges.give_up(&claim, outstanding, now_ms)
        };
        if acknowledge.disposition == Disposition::Expired && meant.is_empty() {
            self.disown_expired(key, acknowledge.delivery);
        }
        if acknowledge.disposition == Disposition::Poisoned && details.purpose == Purpose::Settle {
            self.redeliver_refused(key, &meant, effects);
        }
        let each = meant.iter().map(|one| *one..=*one);
        let safe = self.settle_ranges(key, acknowledge, each, effects)?;
        if !is_accepted {
            self.settle_remainder(key, effects)?;
        }
        self.review_doubt(key, effects);
        if details.is_stale && meant.is_empty() {
            return Err(Refusal::DeliveryUnknown);
        }
        Ok(safe)
    }

    /// Looks up the ends. Also returns how many deliveries between them the transaction already holds.
    fn match_ends(&self, key: Key<Subscription>, acknowledge: &Acknowledge) -> (Claim, usize) {
        let subscription = &self.clients.subscriptions[key];
        let first = acknowledge.first.unwrap_or(acknowledge.delivery);
        let mut held = Vec::new();
        if let Some(id) = acknowledge.transaction
            && first != DeliveryId(0)
            && !subscription.outstanding.contains_key(&first)
            && let Some(transaction) = self.opened(subscription.connection, id)
        {
            let all = self.transactions[transaction].acknowledged.iter();
            let range = first..=acknowledge.delivery;
            held.extend(all.filter(|one| one.subscription == key && range.contains(&one.delivery)));
        }
        let candidates = Candidates {
            subscription,
            in_transaction: &held,
            keeps_producer_id: !self.redelivers_duplicates(subscription.source),
        };
        (candidates.claim(acknowledge), held.len())
    }

    fn redelivers_duplicates(&self, source: Source) -> bool {
        matches!(source, Source::Feed(feed) if !self.feeds[feed].policy.dead_letter_duplicates())
    }

    /// Takes back a delivery that the client rejected as a duplicate. `None` if the policy treats that as a failure.
    fn keep_duplicate(
        &mut self,
        key: Key<Subscription>,
        delivery: DeliveryId,
        details: &Details,
        effects: &mut Vec<Effect>,
    ) -> Option<Safe> {
        let subscription = &self.clients.subscriptions[key];
        let entry = subscription.outstanding.get(&delivery);
        if let Some(source @ Source::Feed(feed)) = entry.map(|it| subscription.source_of(it))
            && self.redelivers_duplicates(source)
            && let Some((_, entry)) =
                self.clients
                    .take_back(key, &(delivery..=delivery), &mut self.memory)
        {
            let safe = self.end_duplicate(feed, key, entry, details.keeps_producer_id);
            self.refill(key, effects);
            self.dispatch(feed, effects);
            return Some(safe);
        }
        None
    }

    fn settle_remainder(
        &mut self,
        key: Key<Subscription>,
        effects: &mut Vec<Effect>,
    ) -> Result<(), Refusal> {
        let subscription = &mut self.clients.subscriptions[key];
        let ranges = subscription.ranges.get_or_insert_default();
        if let [first, .., last] | [first @ last] = ranges.remainder(&subscription.outstanding)[..]
        {
            let accepted = Acknowledge::plain(subscription.id, last, Disposition::Accepted);
            self.settle_ranges(key, &accepted, [first..=last], effects)?;
        }
        Ok(())
    }

    /// Refuses a JMS transaction's acknowledgement of a delivery that was settled elsewhere, which makes
    /// the transaction rollback-only. After a reconnect, one session of a resource adapter can have the
    /// original delivery and another the redelivery, and only one of them may commit.
    fn check_not_taken(
        &self,
        key: Key<Subscription>,
        acknowledge: &Acknowledge,
    ) -> Result<(), Refusal> {
        let subscription = &self.clients.subscriptions[key];
        let connection = subscription.connection;
        let behavior = self.clients.connections[connection].behavior;
        let applies = acknowledge.absent == Absent::Settled
            && matches!(subscription.source, Source::Feed(_) | Source::Several)
            && behavior.late_acknowledgement == OnLateAcknowledgement::Refuse;
        let id = acknowledge.transaction.filter(|_| applies);
        let Some(transaction) = id.and_then(|id| self.opened(connection, id)) else {
            return Ok(());
        };
        let is_own = |delivery: DeliveryId| {
            let mut held = self.transactions[transaction].acknowledged.iter();
            subscription.outstanding.contains_key(&delivery)
                || held.any(|one| one.delivery == delivery)
        };
        let first = acknowledge.first.filter(|first| *first != DeliveryId(0));
        if is_own(acknowledge.delivery) && first.is_none_or(is_own) {
            return Ok(());
        }
        Err(Refusal::DeliveryUnknown)
    }

    pub(in crate::broker) fn acknowledged(
        &self,
        key: Key<Subscription>,
        (delivery, entry): (DeliveryId, Entry),
        disposition: Disposition,
    ) -> Acknowledged {
        let subscription = &self.clients.subscriptions[key];
        Acknowledged {
            source: subscription.source_of(&entry),
            subscription: key,
            delivery,
            entry,
            disposition,
            cause: None,
            is_kept: subscription.keeps_aborted,
        }
    }

    /// Deliveries that were written to the socket of their client, which may acknowledge nothing.
    pub(in crate::broker) fn written(
        &mut self,
        connection: Key<Connection>,
        id: SubscriptionId,
        last: DeliveryId,
        effects: &mut Vec<Effect>,
    ) -> Safe {
        let Ok(key) = self.subscription(connection, id) else {
            // It ended while the deliveries were on their way.
            return Safe::Now;
        };
        if self.clients.subscriptions[key].mode != AcknowledgeMode::Auto {
            self.clients.written(key, last, &mut self.memory);
            self.unblock(connection, effects);
            return Safe::Now;
        }
        let mut safe = Safe::Now;
        let covered = DeliveryId(0)..=last;
        while let Some(taken) = self.clients.take_back(key, &covered, &mut self.memory) {
            let acknowledged = self.acknowledged(key, taken, Disposition::Accepted);
            safe = safe.max(self.settle(acknowledged));
        }
        self.refill(key, effects);
        self.unblock(connection, effects);
        safe
    }

    pub(in crate::broker) fn subscription(
        &self,
        connection: Key<Connection>,
        id: SubscriptionId,
    ) -> Result<Key<Subscription>, Refusal> {
        let subscriptions = &self.clients.connections[connection].subscriptions;
        subscriptions
            .get(&id)
            .copied()
            .ok_or(Refusal::SubscriptionUnknown)
    }

    /// A delivery ends. The caller dispatches its source afterwards.
    pub(in crate::broker) fn settle(&mut self, acknowledged: Acknowledged) -> Safe {
        self.settle_as(acknowledged, RemovalReason::Acknowledged)
    }

    /// The same, with the reason for which an accepted delivery is removed.
    pub(in crate::broker) fn settle_as(
        &mut self,
        acknowledged: Acknowledged,
        reason: RemovalReason,
    ) -> Safe {
        if self.limits.traces {
            self.spans
                .settled(acknowledged.delivery, acknowledged.disposition, self.now_ms);
        }
        let entry = &acknowledged.entry;
        let removal = Removal::new(reason).by(acknowledged.subscription);
        match (acknowledged.source, acknowledged.disposition) {
            (Source::Feed(feed), Disposition::Accepted) => {
                self.tell_message(Fate::Consumed, acknowledged.source, &entry.message);
                let source = &mut self.feeds[feed];
                source.failed.awaits_acknowledgement = false;
                source.in_flight -= 1;
                source.dequeued += 1;
                if source.ordered.is_some() {
                    self.note_last_consumer(feed, &acknowledged);
                }
                self.traffic.dequeued += 1;
                self.consume(feed, entry, removal)
            }
            (Source::Topic(topic), Disposition::Accepted | Disposition::Expired) => {
                if acknowledged.disposition == Disposition::Expired {
                    self.tell_message(Fate::Expired, acknowledged.source, &entry.message);
                    self.count_discard(DiscardReason::Expired, &entry.message);
                } else {
                    self.count_fate(Fate::Consumed, acknowledged.source, &entry.message);
                    self.count_removal(removal, acknowledged.source, &entry.message);
                }
                // It may be forgotten, and its copy not.
                if let Some(topic) = self.topics.get_mut(topic) {
                    topic.dequeued += 1;
                    self.traffic.dequeued += 1;
                }
                Safe::Now
            }
            (source @ Source::Feed(_), Disposition::Expired) if self.is_batch_full() => {
                // It is found to have expired when there is room for its dead letter.
                self.give_back(source, acknowledged.subscription, acknowledged.entry);
                Safe::Now
            }
            (Source::Feed(feed), Disposition::Expired) => {
                self.feeds[feed].in_flight -= 1;
                self.feeds[feed].dequeued += 1;
                self.traffic.dequeued += 1;
                self.expire(feed, entry)
            }
            (Source::Browse(_) | Source::Several, _) => Safe::Now,
            (source @ (Source::Feed(_) | Source::Topic(_)), Disposition::Released) => {
                let mut entry = acknowledged.entry;
                entry.deliveries -= 1;
                self.give_back(source, acknowledged.subscription, entry);
                Safe::Now
            }
            (source @ (Source::Feed(_) | Source::Topic(_)), Disposition::ReleasedUntil(time)) => {
                if let Source::Feed(feed) = source {
                    self.note_last_consumer(feed, &acknowledged);
                }
                let mut entry = acknowledged.entry;
                entry.deliveries -= 1;
                self.redeliver(source, acknowledged.subscription, entry, Wait::Chosen(time))
            }
            // Clients of JMS give up a copy that only one application missed. Its message is no dead letter.
            (Source::Topic(_), Disposition::Poisoned) if acknowledged.is_kept => {
                self.count_discard(DiscardReason::Rejected, &entry.message);
                Safe::Now
            }
            (
                Source::Feed(_) | Source::Topic(_),
                Disposition::Rejected | Disposition::RejectedUntil(_) | Disposition::Poisoned,
            ) => self.fail(acknowledged),
        }
    }

    /// A taken message of a feed is done with, for good.
    pub(in crate::broker) fn consume(
        &mut self,
        key: Key<Feed>,
        entry: &Entry,
        removal: Removal,
    ) -> Safe {
        self.count_removal(removal, Source::Feed(key), &entry.message);
        if self.is_recorded(key, removal.reason) {
            self.add_to_history(key, entry, removal);
        }
        self.clients.crashes.forget(key, entry.sequence);
        let feed = &mut self.feeds[key];
        feed.last_removal_ms = self.now_ms;
        feed.backlog.settle(entry.sequence);
        feed.failed.forget_rejections(entry.sequence);
        if feed.ordered.is_some() {
            let finished = (entry.sequence, &*entry.message, entry.held);
            feed.finish_in_order(finished, &mut self.outbox, &mut self.memory);
        }
        if matches!(feed.owner, Owner::Durable(_)) {
            feed.pass_skipped(key, &self.topics);
            // Marks are for what is ahead of others.
            feed.pass_delivered();
        }
        match entry.held {
            Held::Copy => return Safe::Now,
            Held::Volatile => {
                self.memory.volatile -= entry.bytes;
                feed.volatile_bytes -= entry.bytes;
                self.flow.free_volatile(key);
                match &mut feed.owner {
                    Owner::Queue(queue) => queue.volatile_depth -= 1,
                    Owner::Durable(durable) => {
                        durable.volatile_depth -= 1;
                        if !durable.marks.is_empty() {
                            // The watermark may pass its marks now.
                            self.outbox.touch_feed(key, feed);
                        }
                    }
                    Owner::Shared(_) => {}
                }
                return Safe::Now;
            }
            Held::Stored => self.forget_failure(key, entry.sequence),
        }
        let feed = &mut self.feeds[key];
        match &mut feed.owner {
            Owner::Queue(queue) => {
                let (record, bytes) = ((key, feed.number, &mut queue.record), entry.stored_bytes());
                self.flow
                    .remove_from_queue(record, entry.sequence, &entry.message, bytes);
                self.outbox.encoder.delete(&feed.log.key(entry.sequence));
                feed.delete(entry.sequence, self.outbox.number());
            }
            Owner::Durable(durable) => {
                let topic = &mut self.topics[durable.topic];
                topic.settled_messages += 1;
                topic.settled_bytes += entry.stored_bytes();
                let finished = feed.backlog.finished_around(entry.sequence, feed.next);
                self.mark(key, entry.sequence, &finished);
                let retained = Retained {
                    sequence: entry.sequence,
                    message: &entry.message,
                    bytes: entry.stored_bytes() as u64,
                };
                self.release(key, retained);
            }
            Owner::Shared(_) => unreachable!("nothing of it is stored"),
        }
        self.outbox.touch_feed(key, &mut self.feeds[key]);
        self.outbox.this_batch()
    }

    /// A delivery goes back to where it came from. A copy for a subscriber who
    /// is gone goes nowhere.
    pub(in crate::broker) fn give_back(
        &mut self,
        source: Source,
        key: Key<Subscription>,
        entry: Entry,
    ) {
        match source {
            Source::Feed(key) => {
                self.feeds[key].in_flight -= 1;
                if entry.held == Held::Stored {
                    // Its application may not have seen it.
                    let counts = (entry.deliveries, entry.failures);
                    self.note_deliveries(key, entry.sequence, counts);
                }
                self.put_back(key, entry);
            }
            Source::Topic(_) => {
                if let Some(subscription) = self.clients.subscriptions.get_mut(key) {
                    subscription.pending.insert(entry);
                } else {
                    self.count_discard(DiscardReason::SubscriberGone, &entry.message);
                }
            }
            Source::Browse(_) | Source::Several => {}
        }
    }

    /// A taken message that nobody has any more comes back to its place.
    pub(in crate::broker) fn put_back(&mut self, key: Key<Feed>, entry: Entry) {
        let feed = &mut self.feeds[key];
        if entry.held == Held::Stored && !feed.takes_all() {
            self.idle.feeds.insert(key);
        }
        let owner = groups::group(&entry.message).and_then(|group| feed.groups.owner(group));
        let subscriptions = &self.clients.subscriptions;
        let waiting = owner.filter(|_| feed.ordered.is_none()).filter(|owner| {
            let owns = subscriptions.get(*owner);
            feed.groups.is_waiting(*owner) && owns.is_some_and(|owner| owner.wants(&entry.message))
        });
        match waiting {
            // It comes before what waits for that one already.
            Some(owner) => feed.groups.hold(owner, entry, &mut self.memory),
            None => feed.give_back(entry, &mut self.memory),
        }
    }
}

/// Clients may tell as much as they like; a dead letter has the beginning of it.
fn shortened(cause: &str) -> Arc<str> {
    cause[..cause.floor_char_boundary(CAUSE_BYTES_MAX)].into()
}
