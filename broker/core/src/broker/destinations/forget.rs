//! Destinations that nobody uses are forgotten: names are made by use, and places for them
//! are few.
//!
//! Only what is as good as new goes: no message, no consumer who named it, no browser, no durable
//! subscription, nothing sent in a transaction and nothing uncommitted. Each destination counts who counts on it, and
//! a tick looks at some of them: what it costs does not grow with their number. Whoever names one again
//! makes it again. Its record is deleted by a batch like any other, so that after a failover
//! it is there or not, and empty either way.
//!
//! Copies of a topic's messages may outlive it, with subscribers that it did not know by name.

use crate::api::effect::Effect;
use crate::broker::Broker;
use crate::broker::advisory::Change;
use crate::broker::outbound::expiry::LOOKS_MAX;
use crate::keyspace::{failure, queue, topic};
use crate::state::connection::Subscription;
use crate::state::queue::feed::{Feed, Owner};
use crate::state::topic::Topic;
use crate::state::topic::collection::Collection;
use crate::state::transaction::{Prepared, Target};
use crate::util::slab::Key;

/// Where a look at some of each ended.
#[derive(Debug, Default)]
pub(super) struct Places {
    feeds: usize,
    topics: usize,
    collections: usize,
}

impl Broker {
    /// Looks at some destinations and durable subscriptions, each time at the next ones.
    pub(in crate::broker) fn forget_unused(&mut self, effects: &mut Vec<Effect>) {
        let feeds = self
            .feeds
            .look_on(&mut self.eviction.unused_next.feeds, LOOKS_MAX);
        for key in feeds.map(|(key, _)| key).collect::<Vec<Key<Feed>>>() {
            self.feeds[key].shrink_if_idle(self.now_ms);
            match self.feeds[key].owner {
                Owner::Queue(_) if self.feeds[key].is_mqtt() => self.delete_if_abandoned(key),
                Owner::Queue(_) => self.forget_unused_queue(key),
                Owner::Durable(_) => self.forget_unused_durable(key, effects),
                Owner::Shared(_) => {}
            }
        }
        let places = &mut self.eviction.unused_next.collections;
        let collections = self.durables.collections.look_on(places, LOOKS_MAX);
        for key in collections
            .map(|(key, _)| key)
            .collect::<Vec<Key<Collection>>>()
        {
            self.forget_unused_collection(key, effects);
        }
        let topics = self
            .topics
            .look_on(&mut self.eviction.unused_next.topics, LOOKS_MAX);
        for key in topics.map(|(key, _)| key).collect::<Vec<Key<Topic>>>() {
            self.trim_recovery(key);
            self.trim_for_room(key);
            self.schedule_sweeps(key);
            self.forget_unused_topic(key);
        }
    }

    fn forget_unused_queue(&mut self, key: Key<Feed>) {
        if self.is_temporary(Target::Queue(key)) {
            return;
        }
        let (committed, now_ms) = (self.outbox.committed(), self.now_ms);
        let feed = &mut self.feeds[key];
        let is_empty = is_empty(feed, committed);
        let counted = (feed.enqueued, feed.dequeued);
        let rest_ms = feed.rest.look(is_empty, counted, now_ms);
        if is_empty && feed.policy.forgets_after(rest_ms) && !self.is_kept(Target::Queue(key)) {
            self.forget_queue(key);
        }
    }

    fn forget_unused_topic(&mut self, key: Key<Topic>) {
        if self.is_temporary(Target::Topic(key)) {
            return;
        }
        let is_empty = self.topics[key].is_empty() && self.is_done_with(key);
        let topic = &mut self.topics[key];
        let counted = (topic.enqueued, topic.dequeued);
        let rest_ms = topic.rest.look(is_empty, counted, self.now_ms);
        if is_empty && topic.policy.forgets_after(rest_ms) && !self.is_kept(Target::Topic(key)) {
            self.forget_topic(key);
        }
    }

    /// Whether an operator created a destination, and no policy sets `forget_after` for it.
    pub(super) fn is_kept(&self, target: Target) -> bool {
        let is_provisioned = match target {
            Target::Queue(key) => {
                matches!(&self.feeds[key].owner, Owner::Queue(it) if it.record.is_provisioned)
            }
            Target::Topic(key) => self.topics[key].record.is_provisioned,
        };
        is_provisioned && !self.limits.policies.sets_forget_after(self.address(target))
    }

    /// Whether a destination is empty, and has neither users nor uncommitted changes.
    pub(in crate::broker) fn is_unused(&self, target: Target) -> bool {
        match target {
            Target::Queue(key) => is_empty(&self.feeds[key], self.outbox.committed()),
            Target::Topic(key) => {
                let topic = &self.topics[key];
                let mut feeds = topic.durables.iter();
                let next = topic.record.next_sequence;
                topic.is_empty() && feeds.all(|key| topic.lowest_of(key, &self.feeds[key]) >= next)
            }
        }
    }

    /// Somebody counts on a destination to be there.
    pub(in crate::broker) fn hold_on(&mut self, target: Target) {
        if let Some(holders) = self.holders(target) {
            *holders += 1;
        }
    }

    /// Not any more.
    pub(in crate::broker) fn let_go(&mut self, target: Target) {
        if let Some(holders) = self.holders(target) {
            *holders -= 1;
        }
    }

    /// None if it was temporary, and went with its owner.
    fn holders(&mut self, target: Target) -> Option<&mut usize> {
        match target {
            Target::Queue(key) => self.feeds.get_mut(key).map(|feed| &mut feed.holders),
            Target::Topic(key) => self.topics.get_mut(key).map(|topic| &mut topic.holders),
        }
    }

    /// Where a send in a transaction will go is there until then.
    pub(in crate::broker) fn hold_targets(&mut self, prepared: &Prepared) {
        for (target, _) in prepared.targets() {
            self.hold_on(target);
        }
    }

    /// What a subscription names, it counts on.
    pub(in crate::broker) fn hold_named(&mut self, subscription: Key<Subscription>) {
        for target in self.named_by(&self.clients.subscriptions[subscription]) {
            self.hold_on(target);
        }
    }

    pub(in crate::broker) fn named_by(&self, subscription: &Subscription) -> Vec<Target> {
        let sources = subscription.named().into_iter();
        sources
            .filter_map(|source| self.target_of(source))
            .collect()
    }

    /// Whether a client counts on a queue.
    pub(in crate::broker) fn is_held(&self, queue: Key<Feed>) -> bool {
        self.feeds[queue].holders > 0
    }

    pub(in crate::broker) fn forget_queue(&mut self, key: Key<Feed>) {
        self.tell_destination(Target::Queue(key), Change::Gone);
        self.end_forwarding(Target::Queue(key));
        self.dismiss_members(key);
        let feed = self.feeds.remove(key).expect("a named feed exists");
        if let Some(ordered) = &feed.ordered {
            ordered.drop_from(&mut self.memory);
        }
        let Owner::Queue(owner) = feed.owner else {
            unreachable!("durable subscriptions have a map of their own")
        };
        self.dispatcher.drains.extend(feed.drains);
        self.flow.ledger.budgets.leave(Target::Queue(key), 0);
        self.mqtt.queues -= usize::from(owner.record.is_mqtt);
        self.quotas.remove_destination(&owner.record.quota_accounts);
        let name = owner.record.name.as_str();
        self.queues_by_name.remove(name);
        self.unindex_consumer_queue(key, name);
        self.idle.feeds.remove(&key);
        self.outbox.encoder.delete(&queue::key(feed.number));
        self.drop_failures(failure::Of::Queue(feed.number), &feed.failed);
    }

    pub(in crate::broker) fn forget_topic(&mut self, key: Key<Topic>) {
        self.tell_destination(Target::Topic(key), Change::Gone);
        self.end_forwarding(Target::Topic(key));
        self.dismiss_subscribers(key);
        let parts: Vec<Key<Feed>> = self.topics[key].durables.iter().collect();
        for part in parts {
            self.dismiss_members(part);
            self.remove_durable(part);
        }
        let topic = &self.topics[key];
        let (number, next) = (topic.number, topic.record.next_sequence);
        if topic.is_stored || topic.dirty {
            self.trim(key, next);
            self.outbox.encoder.delete(&topic::key(number));
        } else {
            self.numbers.free_topics.push(number);
        }
        self.wake_spill_producers(key);
        let topic = self.topics.remove(key).expect("a named topic exists");
        let budgets = &mut self.flow.ledger.budgets;
        budgets.leave(Target::Topic(key), topic.stored_bytes());
        self.quotas.remove_destination(&topic.record.quota_accounts);
        self.topics_by_name.remove(topic.record.name.as_str());
        self.durables.recounts.remove_topic(key);
        self.advisories.topic_gone(&topic.record.name);
    }

    /// Whether no durable subscription has anything of a topic.
    pub(in crate::broker) fn is_done_with(&mut self, key: Key<Topic>) -> bool {
        let next = self.topics[key].record.next_sequence;
        self.slowest(key).is_none_or(|lowest| lowest >= next)
    }

    /// Whether the target of an earlier send still exists.
    pub(in crate::broker) fn is_known(&self, target: Target) -> bool {
        match target {
            Target::Queue(key) => self.feeds.get(key).is_some(),
            Target::Topic(key) => self.topics.get(key).is_some(),
        }
    }
}

fn is_empty(feed: &Feed, committed: u64) -> bool {
    let Owner::Queue(queue) = &feed.owner else {
        return false;
    };
    let messages = queue.record.depth + queue.volatile_depth + feed.in_flight;
    let is_clean = !feed.dirty && feed.last_batch <= committed;
    let is_new = messages == 0 && feed.holders == 0 && !feed.is_paused();
    is_new && is_clean && feed.backlog.loading().is_none()
}

impl Topic {
    fn is_empty(&self) -> bool {
        let is_new = self.shared.is_empty() && self.holders == 0 && self.recovery.is_empty();
        is_new && self.uncommitted.is_empty() && !self.dirty && self.spilled_bytes == 0
    }
}
