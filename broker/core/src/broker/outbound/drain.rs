//! A consumer asks whether there is more for it now: JMS's `receiveNoWait`, AMQP's drain.
//!
//! It is told once it has used its credit, or nothing comes to it by itself any more: no page is read for
//! it, and no message waits for a commit that is on its way. One that reads several queues waits for
//! one after the other; what comes to those it has looked at is delivered as it comes.

use std::ops::Bound::{Excluded, Unbounded};

use crate::api::command::Credit;
use crate::api::effect::Effect;
use crate::api::ids::{Receipt, SubscriptionId};
use crate::api::refusal::Refusal;
use crate::broker::Broker;
use crate::broker::deferred::TaskOwner;
use crate::state::connection::{Connection, Room, Source, Subscription};
use crate::state::outbox::Safe;
use crate::state::queue::feed::Feed;
use crate::util::slab::Key;
use crate::util::work;

impl Broker {
    pub(in crate::broker) fn set_credit(
        &mut self,
        connection: Key<Connection>,
        (id, credit, drained): (SubscriptionId, Credit, Option<Receipt>),
        effects: &mut Vec<Effect>,
    ) -> Result<Safe, Refusal> {
        let key = self.subscription(connection, id)?;
        self.end_drain(key, effects);
        self.clients.set_credit(key, credit);
        self.clients.subscriptions[key].drained = drained;
        self.refill(key, effects);
        self.unblock(connection, effects);
        if drained.is_none() {
            return Ok(Safe::Now);
        }
        if let Some(bundle) = &mut self.clients.subscriptions[key].bundle {
            bundle.drained_to = None;
        }
        self.dispatcher.drains.insert(key);
        Ok(Safe::Later)
    }

    /// Whoever asked is answered, and asks no more.
    pub(in crate::broker) fn end_drain(
        &mut self,
        key: Key<Subscription>,
        effects: &mut Vec<Effect>,
    ) {
        let subscription = &mut self.clients.subscriptions[key];
        let Some(receipt) = subscription.drained.take() else {
            return;
        };
        match &mut subscription.credit {
            Credit::Deliveries(left) => *left = 0,
            Credit::Total(total) => *total = 0,
            Credit::Outstanding(_) | Credit::Ahead(..) => {}
        }
        effects.push(Effect::Receipt {
            connection: subscription.connection_id,
            receipt,
        });
    }

    /// Answers those who are drained by now; the others wait on.
    pub(in crate::broker) fn answer_drained(&mut self, effects: &mut Vec<Effect>) {
        let mut later = Vec::new();
        while let Some(key) = self.dispatcher.drains.pop_first() {
            let subscription = self.clients.subscriptions.get(key);
            if subscription.is_none_or(|subscription| subscription.drained.is_none()) {
                continue;
            }
            let connection = self.clients.subscriptions[key].connection;
            if self
                .dispatcher
                .deferred
                .has(TaskOwner::Connection(connection))
            {
                later.push(key);
                continue;
            }
            let room = self.clients.own_room(key, &self.limits, &self.memory);
            let browse = self.clients.subscriptions[key].browse.as_ref();
            if room == Room::Blocked && browse.is_some_and(|browse| !browse.has_ended) {
                // Its client would take the answer for the end of the queue.
                later.push(key);
                continue;
            }
            if room == Room::Free && self.awaits_spill(key) {
                continue;
            }
            match self.awaited(key).filter(|_| room == Room::Free) {
                None => self.end_drain(key, effects),
                Some(feed) => {
                    self.feeds[feed].drains.insert(key);
                    // It may wait for what nobody else does.
                    self.outbox.urge();
                }
            }
        }
        self.dispatcher.drains.extend(later);
    }

    /// A queue from which something will yet come to a consumer.
    fn awaited(&mut self, key: Key<Subscription>) -> Option<Key<Feed>> {
        let subscription = &self.clients.subscriptions[key];
        match subscription.source {
            Source::Feed(feed) => self.is_awaited(feed, key).then_some(feed),
            Source::Topic(_) => None,
            Source::Browse(feed) => {
                let browse = subscription.browse.as_ref();
                let is_read = browse.is_some_and(|browse| browse.loading.is_some());
                (is_read || self.feeds[feed].browsers.contains(&key)).then_some(feed)
            }
            Source::Several => {
                let bundle = subscription.bundle.as_ref()?;
                let from = bundle.drained_to.map_or(Unbounded, Excluded);
                let mut members = bundle.members.range((from, Unbounded));
                let awaited = members.find(|(feed, member)| {
                    work::charge(work::SCAN);
                    self.is_awaited(**feed, **member)
                });
                let awaited = awaited.map(|(feed, _)| *feed);
                let before = awaited.and_then(|feed| {
                    let mut before = bundle.members.range(..feed);
                    before.next_back().map(|(feed, _)| *feed)
                });
                self.clients.bundle(key).drained_to = before;
                awaited
            }
        }
    }

    fn is_awaited(&self, key: Key<Feed>, consumer: Key<Subscription>) -> bool {
        let feed = &self.feeds[key];
        let is_barred = feed.is_paused()
            || feed.exclusive().is_some_and(|only| only != consumer)
            || feed.waits_for_marks(self.limits.durable_marks_max);
        let Subscription {
            lane, connection, ..
        } = self.clients.subscriptions[consumer];
        // The consumer's own acknowledgement may be about to release the next message of a group.
        let own_batch = self.clients.connections[connection].last_batch;
        let is_released = feed
            .ordered
            .as_ref()
            .is_some_and(|it| it.releases_by(own_batch));
        let is_deferred = self.dispatcher.deferred.has(TaskOwner::Feed(key))
            || self.dispatcher.paced.contains(&key);
        !is_barred
            && (is_deferred
                || is_released
                || feed.gathers_until_ms.is_some()
                || feed.is_awaited(lane, self.now_ms))
    }
}
