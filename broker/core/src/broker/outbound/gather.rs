//! Delays dispatching for a while, so that consumers which arrive one by one share a queue's messages and groups,
//! or can finish their work before a handover.

use std::collections::{BTreeMap, BTreeSet};

use crate::api::effect::Effect;
use crate::api::handover::{DrainStep, Unfinished};
use crate::api::ids::ConnectionId;
use crate::broker::Broker;
use crate::broker::outbound::expiry::is_due;
use crate::state::connection::Subscription;
use crate::state::connection::pacing::Supply;
use crate::state::queue::feed::{Feed, Owner};
use crate::util::slab::Key;
use crate::util::work::{self, WorkBudget};

/// The records that one batch rewrites only to lower their watermarks.
pub(in crate::broker) const LOWERED_MAX: usize = 10_000;

/// Queues that wait: until when.
pub(in crate::broker) type Gathering = BTreeSet<(u64, Key<Feed>)>;

/// The time that the other consumers of a recovered backlog have to reconnect after the first.
const SPREADING_MS: u64 = 1_000;

/// The backlogs that this master has inherited.
#[derive(Debug, Default)]
pub(in crate::broker) struct Spreading {
    /// They have had no consumer yet.
    waiting: BTreeSet<Key<Feed>>,
    ends_ms: BTreeMap<Key<Feed>, u64>,
}

impl Spreading {
    /// Returns the limit for a new consumer of a feed.
    pub(in crate::broker) fn admit(&mut self, key: Key<Feed>, now_ms: u64) -> Supply {
        if self.waiting.remove(&key) {
            self.ends_ms
                .insert(key, now_ms.saturating_add(SPREADING_MS));
        }
        if self.ends_ms.contains_key(&key) {
            Supply::Spreading
        } else {
            Supply::Unlimited
        }
    }

    fn ended(&self, now_ms: u64) -> Vec<Key<Feed>> {
        let ended = self
            .ends_ms
            .iter()
            .filter(|(_, end_ms)| is_due(**end_ms, SPREADING_MS, now_ms));
        ended.map(|(key, _)| *key).collect()
    }
}

impl Broker {
    /// One more consumer has come.
    pub(in crate::broker) fn gather(&mut self, key: Key<Feed>) {
        let feed = &mut self.feeds[key];
        let consumers = feed.consumers.len();
        let until_ms = match feed.gathers_until_ms {
            None => {
                let wait_ms = feed.policy.gathering_ms();
                let begins = consumers == 1 && wait_ms > 0 && matches!(feed.owner, Owner::Queue(_));
                begins.then(|| self.now_ms.saturating_add(wait_ms))
            }
            Some(_) => {
                (consumers == feed.policy.consumers_before_dispatch as usize).then_some(self.now_ms)
            }
        };
        if let Some(until_ms) = until_ms {
            feed.gathers_until_ms = Some(until_ms);
            self.dispatcher.gathering.insert((until_ms, key));
        }
    }

    /// Those that have waited long enough, or for enough consumers, deliver. Costs nothing while none waits.
    pub(in crate::broker) fn end_gathering(&mut self, effects: &mut Vec<Effect>) {
        while let Some((until_ms, key)) = self.dispatcher.gathering.first().copied() {
            let feed = self.feeds.get_mut(key);
            let Some(feed) = feed.filter(|feed| feed.gathers_until_ms == Some(until_ms)) else {
                self.dispatcher.gathering.pop_first();
                continue;
            };
            if !is_due(until_ms, feed.policy.gathering_ms(), self.now_ms) {
                break;
            }
            self.dispatcher.gathering.pop_first();
            feed.gathers_until_ms = None;
            self.serve_all(key, effects);
        }
    }

    /// Whoever reads it was held back, and goes on.
    pub(in crate::broker) fn serve_all(&mut self, key: Key<Feed>, effects: &mut Vec<Effect>) {
        let feed = &mut self.feeds[key];
        feed.views.stir_all();
        self.dispatcher.drains.append(&mut feed.drains);
        let consumers: Vec<Key<Subscription>> = feed.consumers.iter().copied().collect();
        for consumer in consumers {
            work::charge(work::SCAN);
            self.refill(consumer, effects);
        }
    }

    /// Keeps the first consumer that reconnects from prefetching a whole recovered backlog.
    pub fn spread_backlogs(&mut self) {
        let queues = self.queues_by_name.keys().copied();
        self.dispatcher.spreading.waiting =
            queues.filter(|key| self.feeds[*key].depth() > 0).collect();
    }

    pub(in crate::broker) fn end_spreading(&mut self, effects: &mut Vec<Effect>) {
        let budget = WorkBudget::of(3 * work::STEP);
        for key in self.dispatcher.spreading.ended(self.now_ms) {
            if budget.is_used_up() {
                // The next tick continues.
                break;
            }
            self.dispatcher.spreading.ends_ms.remove(&key);
            self.serve_evenly(key, effects);
        }
    }

    /// Lifts the limits of a feed's consumers. All rejoin the rotation before any gets a message.
    fn serve_evenly(&mut self, key: Key<Feed>, effects: &mut Vec<Effect>) {
        let Some(feed) = self
            .feeds
            .get_mut(key)
            .filter(|it| !it.consumers.is_empty())
        else {
            return;
        };
        for consumer in &feed.consumers {
            self.clients.subscriptions[*consumer].supply = Supply::Unlimited;
        }
        let until_ms = *feed.gathers_until_ms.get_or_insert(self.now_ms);
        self.dispatcher.gathering.insert((until_ms, key));
        self.serve_all(key, effects);
    }

    /// After [`DrainStep::Off`], the next tick resumes dispatching.
    pub fn set_drain_step(&mut self, step: DrainStep) {
        if self.clients.drain.step == step {
            return;
        }
        self.clients.set_drain_step(step, &self.queues_by_name);
        self.clients.drain.unlowered.clear();
        if step == DrainStep::Stopped {
            self.clients.drain.unlowered = self.feeds.iter().map(|(key, _)| key).collect();
            self.lower_next_watermarks();
        } else if step == DrainStep::Off {
            let consumed = self.feeds.iter().filter(|(_, it)| !it.consumers.is_empty());
            self.dispatcher
                .spreading
                .ends_ms
                .extend(consumed.map(|(key, _)| (key, 0)));
        }
    }

    /// Whether [`DrainStep::Stopped`] has left watermarks that did not fit into one batch.
    #[must_use]
    pub fn has_watermarks_to_lower(&self) -> bool {
        !self.clients.drain.unlowered.is_empty()
    }

    /// Lowers as many of those as fit into a batch. The caller takes the previous batch first.
    pub fn lower_next_watermarks(&mut self) {
        let all = &mut self.clients.drain.unlowered;
        let keys = all.split_off(all.len().saturating_sub(LOWERED_MAX));
        self.lower_watermarks(keys);
        self.outbox.urge();
    }

    /// Keeps the next master from flagging messages as redelivered that nobody has received.
    pub(in crate::broker) fn lower_watermarks(&mut self, keys: Vec<Key<Feed>>) {
        for key in keys {
            if let Some(feed) = self.feeds.get_mut(key)
                && feed.lower_watermark()
            {
                self.outbox.touch_feed(key, feed);
            }
        }
    }

    #[must_use]
    pub fn unfinished(&self) -> Unfinished {
        self.clients.unfinished(&self.transactions)
    }

    pub fn connection_ids(&self) -> impl Iterator<Item = ConnectionId> {
        self.clients.by_id.keys().copied()
    }
}
