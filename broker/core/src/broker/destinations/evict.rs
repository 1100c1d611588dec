//! Makes room for new destinations at `destinations_max` by deleting empty, unused ones early.
//!
//! A command may hold the keys of several destinations while it creates another. So creation only
//! selects a victim, and victims are deleted once the command has finished.

use std::collections::{BTreeSet, VecDeque};

use crate::api::refusal::Refusal;
use crate::broker::Broker;
use crate::broker::destinations::forget::Places;
use crate::state::topic::Topic;
use crate::state::transaction::Target;
use crate::util::names::long_bytes;
use crate::util::slab::Key;
use crate::util::work;

/// A retained message does not need its topic, which takes several times its memory. Of the unused topics
/// that began with a retained message, only this many of the newest are kept.
const RETAINING_TOPICS_MAX: usize = 10_000;

/// The same for unused topics with long names, which would otherwise use up the limit on such names.
const LONG_NAMED_TOPICS_MAX: usize = 256;

/// The selection for the current command, and where the search for victims continues.
#[derive(Debug, Default)]
pub(in crate::broker) struct Eviction {
    victims: BTreeSet<Target>,
    /// Destinations that the command named: they may be about to get a message or a consumer.
    named: BTreeSet<Target>,
    next_queue: usize,
    next_topic: usize,
    prefers_queue: bool,
    /// Topics whose first message was retained, oldest first.
    retaining: VecDeque<Key<Topic>>,
    /// Topics with long names, oldest first.
    long_named: VecDeque<Key<Topic>>,
    /// Where the search for what nobody uses goes on.
    pub(super) unused_next: Places,
}

impl Eviction {
    pub(in crate::broker) fn note_retaining(&mut self, topic: Key<Topic>) {
        self.retaining.push_back(topic);
    }

    pub(super) fn note_name(&mut self, topic: Key<Topic>, name: &str) {
        if long_bytes(name) > 0 {
            self.long_named.push_back(topic);
        }
    }

    /// The oldest topic of a list that is above its limit.
    fn pop_surplus(&mut self) -> Option<Key<Topic>> {
        if self.retaining.len() > RETAINING_TOPICS_MAX {
            self.retaining.pop_front()
        } else if self.long_named.len() > LONG_NAMED_TOPICS_MAX {
            self.long_named.pop_front()
        } else {
            None
        }
    }
}

impl Broker {
    /// Reserves room for one more destination.
    pub(in crate::broker) fn check_destinations(&mut self) -> Result<(), Refusal> {
        self.select_victims(1)
    }

    /// Protects a destination that the current command names.
    pub(in crate::broker) fn spare(&mut self, target: Target) -> Result<(), Refusal> {
        self.eviction.named.insert(target);
        if self.eviction.victims.remove(&target) {
            self.select_victims(0)?;
        }
        Ok(())
    }

    fn destination_count(&self) -> usize {
        self.visible_queues().len() + self.topics_by_name.len()
    }

    fn select_victims(&mut self, more: usize) -> Result<(), Refusal> {
        let limit = self.limits.destinations_max;
        while self.destination_count() + more > limit + self.eviction.victims.len() {
            self.eviction.prefers_queue ^= true;
            let victim = if self.eviction.prefers_queue {
                self.next_queue_victim()
                    .or_else(|| self.next_topic_victim())
            } else {
                self.next_topic_victim()
                    .or_else(|| self.next_queue_victim())
            };
            self.eviction
                .victims
                .insert(victim.ok_or(Refusal::LimitReached {
                    what: "the number of destinations",
                    limit: limit as u64,
                    cure: "use fewer destinations, or raise destinations_max",
                })?);
        }
        Ok(())
    }

    fn next_queue_victim(&mut self) -> Option<Target> {
        if self.visible_queues().len() == 0 {
            return None;
        }
        let mut next = self.eviction.next_queue;
        let found = (self.feeds.look_on(&mut next, usize::MAX))
            .map(|(key, _)| Target::Queue(key))
            .find(|target| self.is_candidate(*target));
        self.eviction.next_queue = next;
        found
    }

    fn next_topic_victim(&mut self) -> Option<Target> {
        let mut next = self.eviction.next_topic;
        let found = (self.topics.look_on(&mut next, usize::MAX))
            .map(|(key, _)| Target::Topic(key))
            .find(|target| self.is_candidate(*target));
        self.eviction.next_topic = next;
        found
    }

    fn is_candidate(&self, target: Target) -> bool {
        work::charge(work::SCAN);
        self.is_evictable(target)
            && !self.eviction.victims.contains(&target)
            && !self.eviction.named.contains(&target)
    }

    /// Whether `forget_after` would delete the destination, and a client can create it again.
    fn is_evictable(&self, target: Target) -> bool {
        if self.is_temporary(target) || self.is_hidden(target) || !self.is_unused(target) {
            return false;
        }
        let policy = self.policy_of(target);
        !policy.is_lasting() && policy.create_destinations && !self.is_kept(target)
    }

    /// Deletes victims until the limit holds again. No caller may hold a destination's key.
    pub(in crate::broker) fn evict_destinations(&mut self) {
        self.eviction.named.clear();
        while let Some(key) = self.eviction.pop_surplus() {
            if self.is_evictable(Target::Topic(key)) {
                self.forget_topic(key);
            }
        }
        while let Some(victim) = self.eviction.victims.pop_first() {
            if self.destination_count() > self.limits.destinations_max && self.is_evictable(victim)
            {
                match victim {
                    Target::Queue(key) => self.forget_queue(key),
                    Target::Topic(key) => self.forget_topic(key),
                }
            }
        }
    }
}
