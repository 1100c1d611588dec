//! Deliveries of a share that cannot simply be sent to the member whose turn it is.
//!
//! - QoS 2 binds a message to one client, so it moves to that client's session queue. It does so only when the
//!   client can receive it at once: until then, another member gets it if this one leaves.
//! - A message that may exceed the member's maximum packet size goes to a member with a higher one.
//! - The last member keeps its unacknowledged messages when it unsubscribes.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use replicamq_proto::store::v1::Message;

use super::route::{mark_copy, numbered};
use super::subscribe::may_share;
use crate::api::command::{Acknowledge, Disposition};
use crate::api::effect::{Delivery, Effect};
use crate::api::ids::{DeliveryId, SubscriptionId};
use crate::api::mqtt::SESSION_QUEUE;
use crate::broker::Broker;
use crate::state::connection::{Connection, Source, Subscription};
use crate::state::discard::RemovalReason;
use crate::state::mqtt::withheld::packet_bytes;
use crate::state::mqtt::{Member, Session};
use crate::state::outbox::Safe;
use crate::state::transaction::{Copied, Target};
use crate::util::slab::Key;

/// A delivery and its consumer.
type Job = (Key<Subscription>, DeliveryId);

#[derive(Debug, Clone, Copy)]
enum Detour {
    ToSessionOf(Member),
    ToConsumer(Key<Session>, Key<Subscription>),
}

impl Broker {
    /// Returns true if the connection must not get this delivery.
    pub(in crate::broker) fn withhold_delivery(
        &mut self,
        to: Key<Subscription>,
        delivery: &Delivery,
    ) -> bool {
        if delivery.message.mqtt.is_none() {
            return false;
        }
        let consumer = &self.clients.subscriptions[to];
        let Some(session) = self.clients.connections[consumer.connection].mqtt else {
            return false;
        };
        let id = delivery.delivery;
        if delivery.subscription == SESSION_QUEUE {
            let withheld = self.mqtt.withheld.get_mut(&session);
            if !withheld.is_some_and(|it| {
                it.adopted
                    .dispatched(consumer.outstanding[&id].sequence, id)
            }) {
                return false;
            }
        } else if self.detour(session, (to, id)).is_some() {
            self.mqtt
                .withheld
                .entry(session)
                .or_default()
                .jobs
                .push_back((to, id));
        } else {
            return false;
        }
        self.mqtt.woken.insert(session);
        true
    }

    /// `None` also if the delivery has ended.
    fn detour(&self, key: Key<Session>, (consumer, id): Job) -> Option<Detour> {
        let (session, consumer) = (
            &self.mqtt.sessions[key],
            self.clients.subscriptions.get(consumer)?,
        );
        let member = (key, u32::try_from(consumer.id.0).ok()?);
        session.subscriptions.get(&member.1)?;
        let message = &consumer.outstanding.get(&id)?.message;
        let larger =
            (session.packet_bytes_max < usize::MAX).then(|| self.larger_member(member, message));
        larger
            .flatten()
            .or_else(|| (self.qos_for(member, message) == 2).then_some(Detour::ToSessionOf(member)))
    }

    fn qos_for(&self, member: Member, message: &Message) -> u32 {
        let published = message.mqtt.as_ref().map_or(0, |it| it.qos);
        published.min(self.mqtt.subscription(member).record.qos)
    }

    fn consumer_of(&self, (session, number): Member) -> Option<Key<Subscription>> {
        let connection = self.mqtt.sessions[session].connection?;
        // A closing connection is removed, and its jobs are dispatched, before its session hears of it.
        let consumers = &self.clients.connections.get(connection)?.subscriptions;
        consumers.get(&SubscriptionId(number.into())).copied()
    }

    /// An offline member gets only a message that is certainly too large for this one.
    fn larger_member(&self, member: Member, message: &Message) -> Option<Detour> {
        let limit_of = |member: &Member| self.mqtt.sessions[member.0].packet_bytes_max;
        let (limit, (least, most)) = (limit_of(&member), packet_bytes(message).into_inner());
        let group = self
            .mqtt
            .subscription(member)
            .group
            .filter(|_| most > limit)?;
        let members = self.mqtt.groups[group].members.iter().copied();
        let mut larger = members.filter(|it| limit_of(it) > limit.max(least));
        let online = larger
            .clone()
            .filter_map(|it| Some((it, self.consumer_of(it)?)));
        let best = online.max_by_key(|(it, consumer)| {
            let load = self.clients.subscriptions[*consumer].outstanding.len();
            (limit_of(it).min(most), Reverse(load))
        });
        if let Some((other, consumer)) = best {
            return Some(Detour::ToConsumer(other.0, consumer));
        }
        let offline = larger.find(|it| {
            least >= limit
                && self.mqtt.sessions[it.0].record.is_persistent
                && self.qos_for(*it, message) > 0
                && may_share(&self.mqtt, *it)
        });
        offline.map(Detour::ToSessionOf)
    }

    /// Continues with the withheld deliveries of the sessions that were woken.
    pub(in crate::broker) fn continue_shares(&mut self, effects: &mut Vec<Effect>) {
        while !self.mqtt.woken.is_empty()
            && !self.is_batch_full()
            && let Some(key) = self.mqtt.woken.pop_first()
        {
            let Some(withheld) = self.mqtt.withheld.get_mut(&key) else {
                continue;
            };
            if let Some(id) = withheld.adopted.finished.pop() {
                self.end_delivery(
                    key,
                    (SESSION_QUEUE, id),
                    RemovalReason::Acknowledged,
                    effects,
                );
            } else if let Some(job) = withheld.jobs.front().copied()
                && self.try_detour(key, job, effects)
            {
                self.mqtt.withheld.entry(key).or_default().jobs.pop_front();
            } else {
                continue;
            }
            self.mqtt.wake(key);
        }
    }

    /// Returns false if the job has to wait.
    fn try_detour(&mut self, key: Key<Session>, job: Job, effects: &mut Vec<Effect>) -> bool {
        match self.detour(key, job) {
            Some(Detour::ToSessionOf(member)) => {
                let session = &self.mqtt.sessions[key];
                let queued = session.queue.map_or(0, |queue| self.feeds[queue].depth());
                if member.0 == key
                    && queued + session.released.len() as u64 >= session.window.into()
                {
                    return false;
                }
                self.move_to_session(job, member, effects);
            }
            Some(Detour::ToConsumer(other, to)) => {
                // One above its credit, or it would always take the queue's next message instead.
                if self.clients.subscriptions[to].outstanding.len()
                    > self.mqtt.sessions[other].credit as usize
                {
                    self.mqtt
                        .withheld
                        .entry(other)
                        .or_default()
                        .waiters
                        .insert(key);
                    return false;
                }
                self.reassign(job, Some(to), effects);
            }
            None => self.reassign(job, None, effects),
        }
        if let Some(connection) = self.mqtt.sessions[key].connection {
            self.refill(job.0, effects);
            self.unblock(connection, effects);
        }
        true
    }

    /// Gives an unsent delivery to another consumer, or back to its queue.
    fn reassign(
        &mut self,
        (from, id): Job,
        to: Option<Key<Subscription>>,
        effects: &mut Vec<Effect>,
    ) {
        if let Some(source @ Source::Feed(feed)) =
            self.clients.subscriptions.get(from).map(|it| it.source)
            && let Some((_, mut entry)) = self.clients.take_back(from, &(id..=id), &mut self.memory)
        {
            entry.uncount();
            if let Some(to) = to {
                self.feeds[feed].in_flight -= 1;
                self.deliver(feed, to, entry, effects);
            } else {
                self.give_back(source, from, entry);
            }
        }
    }

    /// Returns the sequence of the copy. It is stored even for a clean session, which therefore gets it only after
    /// its removal from the share is committed.
    fn move_to_session(
        &mut self,
        (from, id): Job,
        member: Member,
        effects: &mut Vec<Effect>,
    ) -> u64 {
        let queue = self.ensure_session_queue(member.0, effects);
        let taken = self.clients.take_back(from, &(id..=id), &mut self.memory);
        let taken = self.acknowledged(
            from,
            taken.expect("the job is outstanding"),
            Disposition::Accepted,
        );
        let mut message = Message::clone(&taken.entry.message);
        let published = message.mqtt.take().unwrap_or_default();
        let fields = self
            .mqtt
            .subscription(member)
            .record
            .fields(published.qos, published.retain);
        // Only an UNSUBSCRIBE can move more than a batch holds.
        let fits = !self.is_batch_full()
            || self.outbox.encoder.bytes() + taken.entry.bytes < self.limits.transaction_bytes_max;
        let is_stored = message.persistent && fits;
        mark_copy(&mut message, numbered(fields), is_stored);
        let mut copy = Copied::new(Target::Queue(queue), message);
        let sequence = self.feeds[queue].next;
        if fits {
            self.publish_to(None, copy, effects);
            self.outbox.urge();
        } else {
            self.number_copy(&mut copy);
            self.enqueue_volatile(queue, copy.message, copy.encoded_bytes);
        }
        self.settle_as(taken, RemovalReason::Moved);
        sequence
    }

    /// Moves the unacknowledged messages of a share's last member to its persistent session.
    pub(super) fn adopt_deliveries(&mut self, member: Member, effects: &mut Vec<Effect>) {
        let group = self.mqtt.subscription(member).group;
        let keeps = group.is_some_and(|group| self.mqtt.groups[group].members.len() == 1)
            && self.mqtt.sessions[member.0].record.is_persistent;
        let Some(key) = self.consumer_of(member).filter(|_| keeps) else {
            return;
        };
        let jobs = &self.mqtt.withheld.entry(member.0).or_default().jobs;
        let unsent: BTreeSet<DeliveryId> = jobs.iter().map(|(_, id)| *id).collect();
        let consumer = &self.clients.subscriptions[key];
        let (share, outstanding) = (consumer.id, consumer.outstanding.iter());
        let sent = outstanding
            .filter(|(id, entry)| !unsent.contains(id) && self.qos_for(member, &entry.message) > 0);
        for id in sent.map(|(id, _)| *id).collect::<Vec<_>>() {
            let sequence = self.move_to_session((key, id), member, effects);
            self.mqtt
                .withheld
                .entry(member.0)
                .or_default()
                .adopted
                .insert(share, id, sequence);
        }
        self.hand_out_fresh(effects);
    }

    /// The parts of an acknowledged range that the client was given; `None` if that is all of it.
    pub(in crate::broker) fn without_withheld(
        &self,
        key: Key<Subscription>,
        covered: &RangeInclusive<DeliveryId>,
    ) -> Option<Vec<RangeInclusive<DeliveryId>>> {
        if self.mqtt.withheld.is_empty() {
            return None;
        }
        let consumer = &self.clients.subscriptions[key];
        let session = self.clients.connections[consumer.connection].mqtt?;
        let withheld = self.mqtt.withheld.get(&session)?;
        let is_withheld = |id: &DeliveryId, sequence| {
            if consumer.id == SESSION_QUEUE {
                withheld.adopted.contains(sequence)
            } else {
                withheld.jobs.binary_search_by_key(id, |job| job.1).is_ok()
            }
        };
        let all = consumer.outstanding.range(covered.clone());
        let given = all.filter(|(id, entry)| !is_withheld(id, entry.sequence));
        Some(given.map(|(id, _)| *id..=*id).collect())
    }

    /// Handles an acknowledgement for a subscription that has ended.
    pub(in crate::broker) fn acknowledge_adopted(
        &mut self,
        connection: Key<Connection>,
        acknowledge: &Acknowledge,
    ) {
        if let Some(session) = self.clients.connections[connection].mqtt
            && let Some(withheld) = self.mqtt.withheld.get_mut(&session)
            && acknowledge.disposition == Disposition::Accepted
        {
            let last = acknowledge.delivery;
            withheld.adopted.acknowledged(
                acknowledge.subscription,
                acknowledge.first.unwrap_or(last),
                last,
            );
            self.mqtt.wake(session);
        }
    }

    /// Removes the message of a delivery, unless the delivery has already ended.
    pub(super) fn end_delivery(
        &mut self,
        key: Key<Session>,
        (subscription, id): (SubscriptionId, DeliveryId),
        reason: RemovalReason,
        effects: &mut Vec<Effect>,
    ) -> Safe {
        if let Some(connection) = self.mqtt.sessions[key].connection
            && let Ok(consumer) = self.subscription(connection, subscription)
            && let Some(taken) = self
                .clients
                .take_back(consumer, &(id..=id), &mut self.memory)
        {
            let safe = self.settle_as(
                self.acknowledged(consumer, taken, Disposition::Accepted),
                reason,
            );
            self.refill(consumer, effects);
            self.unblock(connection, effects);
            return safe;
        }
        Safe::Now
    }
}
