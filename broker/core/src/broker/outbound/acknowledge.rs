//! Deliveries come back: done with, or not.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;

use crate::api::command::{Absent, Acknowledge, AcknowledgeMode, Disposition};
use crate::api::effect::Effect;
use crate::api::ids::{DeliveryId, SubscriptionId};
use crate::api::refusal::Refusal;
use crate::broker::Broker;
use crate::broker::advisory::Fate;
use crate::broker::subscriptions::retention::Retained;
use crate::message::priority::level;
use crate::state::connection::behavior::OnLateAcknowledgement;
use crate::state::connection::{Connection, Source, Subscription};
use crate::state::discard::DiscardReason;
use crate::state::entry::{Entry, Held};
use crate::state::outbox::Safe;
use crate::state::queue::feed::{Feed, Owner};
use crate::state::queue::groups;
use crate::state::transaction::{Acknowledged, Target};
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
        let key = self.subscription(connection, acknowledge.subscription)?;
        if let Some(meant) = self.meant(key, acknowledge) {
            return self.acknowledge_each(connection, acknowledge, meant, effects);
        }
        self.check_not_taken(key, acknowledge)?;
        let covered = self.covered(key, acknowledge)?;
        if let Some(transaction) = acknowledge.transaction {
            let taken = (&covered, acknowledge.disposition);
            self.reserve_acknowledged(connection, transaction, key, taken)?;
        }
        let cause = acknowledge.cause.as_deref().map(shortened);
        let mut safe = Safe::Now;
        let mut feeds = BTreeSet::new();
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
        self.refill(key, effects);
        // Others may want what came back.
        for feed in feeds {
            self.dispatch(feed, effects);
        }
        self.unblock(connection, effects);
        Ok(safe)
    }

    /// The deliveries that a client means which takes urgent messages first, whatever came between them.
    /// None if there is no doubt.
    fn meant(&self, key: Key<Subscription>, acknowledge: &Acknowledge) -> Option<Vec<DeliveryId>> {
        let count = usize::try_from(acknowledge.count?).ok()?;
        let (first, last) = (acknowledge.first?, acknowledge.delivery);
        let outstanding = &self.clients.subscriptions[key].outstanding;
        let is_there = |delivery| outstanding.contains_key(delivery);
        let is_clear = first <= last && outstanding.range(first..=last).nth(count).is_none();
        if is_clear || acknowledge.absent != Absent::Settled || ![first, last].iter().all(is_there)
        {
            return None;
        }
        // Those at both ends for certain, the others in the order in which it takes them.
        let order = |(delivery, entry): (&DeliveryId, &Entry)| {
            let is_between = ![first, last].contains(delivery);
            (is_between, level(&entry.message), *delivery)
        };
        let those = outstanding.range(..=first.max(last));
        let mut meant: Vec<_> = those.map(order).collect();
        meant.sort_unstable();
        let left = meant.split_off(count.min(meant.len()));
        // Another client takes them as they came, and tells no number for those that its listener failed at.
        let urgency = level(&outstanding[&last].message);
        let is_left_out = |(_, level, delivery): &(bool, usize, DeliveryId)| {
            (first..=last).contains(delivery) && *level <= urgency
        };
        if left.iter().any(is_left_out) {
            return None;
        }
        Some(meant.into_iter().map(|(.., delivery)| delivery).collect())
    }

    fn acknowledge_each(
        &mut self,
        connection: Key<Connection>,
        acknowledge: &Acknowledge,
        deliveries: Vec<DeliveryId>,
        effects: &mut Vec<Effect>,
    ) -> Result<Safe, Refusal> {
        let mut safe = Safe::Now;
        for delivery in deliveries {
            let one = Acknowledge {
                first: Some(delivery),
                delivery,
                count: None,
                ..acknowledge.clone()
            };
            safe = safe.max(self.acknowledge(connection, &one, effects)?);
        }
        Ok(safe)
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

    /// Which deliveries an acknowledgement is for.
    fn covered(
        &self,
        key: Key<Subscription>,
        acknowledge: &Acknowledge,
    ) -> Result<RangeInclusive<DeliveryId>, Refusal> {
        let subscription = &self.clients.subscriptions[key];
        let outstanding = &subscription.outstanding;
        let of_message = |id: &str| {
            let mut those = outstanding.iter();
            let found = those.find(|(_, entry)| *entry.message.id == *id);
            found.map(|(delivery, _)| *delivery)
        };
        let (first, last) = match &acknowledge.absent {
            Absent::Recovered(first, last) => {
                let all = Some(DeliveryId(0));
                let first = first.as_ref().map_or(all, |id| of_message(id));
                let found = first.zip(of_message(last));
                let (first, last) = found.ok_or(Refusal::DeliveryUnknown)?;
                (Some(first), last)
            }
            Absent::Refused if !outstanding.contains_key(&acknowledge.delivery) => {
                return Err(Refusal::DeliveryUnknown);
            }
            Absent::Refused | Absent::Settled => (acknowledge.first, acknowledge.delivery),
        };
        let first = first.unwrap_or(match subscription.mode {
            AcknowledgeMode::Cumulative => DeliveryId(0),
            AcknowledgeMode::Individual | AcknowledgeMode::Auto => last,
        });
        if first > last {
            return Err(Refusal::DeliveryUnknown);
        }
        let is_batch = acknowledge.count.is_some_and(|count| count > 1);
        let is_copied = matches!(subscription.source, Source::Topic(_));
        if is_batch && is_copied && acknowledge.transaction.is_none() {
            // What its listener failed at before this batch its client has dropped without a word.
            return Ok(DeliveryId(0)..=last);
        }
        Ok(first..=last)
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
        let entry = &acknowledged.entry;
        match (acknowledged.source, acknowledged.disposition) {
            (Source::Feed(feed), Disposition::Accepted) => {
                self.tell_message(Fate::Consumed, acknowledged.source, &entry.message);
                self.count_consumed(acknowledged.subscription);
                self.feeds[feed].in_flight -= 1;
                self.feeds[feed].dequeued += 1;
                self.traffic.dequeued += 1;
                self.consume(feed, entry)
            }
            (Source::Topic(topic), Disposition::Accepted | Disposition::Expired) => {
                if acknowledged.disposition == Disposition::Expired {
                    self.tell_message(Fate::Expired, acknowledged.source, &entry.message);
                    self.count_discard(DiscardReason::Expired, &entry.message);
                } else {
                    self.count_fate(Fate::Consumed, acknowledged.source, &entry.message);
                    self.count_consumed(acknowledged.subscription);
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
            // Clients of JMS give up a copy that only one application missed. Its message is no dead letter.
            (Source::Topic(_), Disposition::Poisoned) if acknowledged.is_kept => {
                self.count_discard(DiscardReason::Rejected, &entry.message);
                Safe::Now
            }
            (Source::Feed(_) | Source::Topic(_), Disposition::Rejected | Disposition::Poisoned) => {
                self.fail(acknowledged)
            }
        }
    }

    /// A taken message of a feed is done with, for good.
    pub(in crate::broker) fn consume(&mut self, key: Key<Feed>, entry: &Entry) -> Safe {
        let feed = &mut self.feeds[key];
        feed.backlog.settle(entry.sequence);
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
                let bytes = queue.record.remove(entry.sequence, entry.stored_bytes());
                queue.record.displace(level(&entry.message));
                self.flow.free_of(key, bytes);
                let cost = entry.stored_bytes() as u64;
                self.flow
                    .temp
                    .remove(Target::Queue(key), entry.sequence, &entry.message, cost);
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
        let waiting = owner.filter(|owner| {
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
