//! What was published before a subscriber came, for those who ask for it.

use crate::api::effect::Effect;
use crate::broker::Broker;
use crate::state::connection::{Source, Subscription};
use crate::state::queue::feed::{Feed, Owner};
use crate::state::topic::{Publication, Topic};
use crate::util::slab::Key;

impl Broker {
    /// Keeps a message that subscribers get now, if the topic's policy says so.
    pub(in crate::broker) fn keep_for_late(&mut self, key: Key<Topic>, publication: &Publication) {
        let topic = &mut self.topics[key];
        if !topic.policy.has_recovery() {
            return;
        }
        let publication = publication.clone();
        topic
            .recovery
            .push(self.now_ms, publication, &mut self.memory);
        self.trim_recovery(key);
    }

    /// Forgets what is too old, or too much.
    pub(in crate::broker) fn trim_recovery(&mut self, key: Key<Topic>) {
        let (limits, memory) = (&self.limits, &mut self.memory);
        let Topic {
            recovery, policy, ..
        } = &mut self.topics[key];
        while let Some(since_ms) = recovery.since_ms() {
            let age_ms = self.now_ms.saturating_sub(since_ms);
            let is_old = policy.recovery_ms != 0 && age_ms >= policy.recovery_ms;
            let messages_max = policy.recovery_messages as usize;
            let is_too_large = match policy.recovery_bytes {
                0 => recovery.bytes() > limits.topic_recovery_bytes_max,
                bytes_max => recovery.nominal_bytes() > bytes_max,
            };
            let is_too_much = messages_max != 0 && recovery.len() > messages_max
                || is_too_large
                || memory.recovery > limits.recovery_bytes_max;
            if !is_old && !is_too_much {
                break;
            }
            recovery.pop(memory);
        }
    }

    /// Whether a shared subscription or a queue has one consumer and was offered nothing yet.
    fn is_first(&self, feed: Key<Feed>) -> bool {
        let feed = &self.feeds[feed];
        feed.next == 0 && feed.consumers.len() == 1
    }

    /// A new subscriber gets what is kept; what comes later comes after it. To a shared
    /// subscription that brings nothing but with its first consumer.
    pub(in crate::broker) fn give_kept(
        &mut self,
        key: Key<Subscription>,
        is_requested: bool,
        effects: &mut Vec<Effect>,
    ) {
        self.give_retained(key, effects);
        let source = self.clients.subscriptions[key].source;
        let topics: Vec<Key<Topic>> = match source {
            Source::Topic(topic) => vec![topic],
            Source::Several => self.clients.bundle(key).topics.iter().copied().collect(),
            Source::Feed(feed) => match &self.feeds[feed].owner {
                Owner::Shared(shared) if self.is_first(feed) => vec![shared.topic],
                Owner::Queue(_) if self.is_first(feed) => {
                    return self.backfill_queue(feed, is_requested, effects);
                }
                Owner::Shared(_) | Owner::Queue(_) | Owner::Durable(_) => return,
            },
            Source::Browse(_) => return,
        };
        for topic in topics {
            if !is_requested && !self.topics[topic].policy.always_retroactive {
                continue;
            }
            self.trim_recovery(topic);
            for publication in self.topics[topic].recovery.all() {
                match source {
                    Source::Feed(feed) => self.offer_shared(feed, &publication, effects),
                    Source::Topic(_) | Source::Several | Source::Browse(_) => {
                        self.give_copy(key, &publication, effects);
                    }
                }
            }
        }
    }
}
