//! Applies an eviction strategy that compares messages to a subscriber that exceeds its pending limit.

use crate::api::effect::Effect;
use crate::broker::Broker;
use crate::policy::eviction::EvictionStrategy;
use crate::state::connection::{Source, Subscription};
use crate::state::entry::Entry;
use crate::state::spill::{Class, Subscriber};
use crate::util::slab::Key;

/// The messages that a strategy compares, as in ActiveMQ.
const CANDIDATES_MAX: usize = 1_000;

impl Broker {
    /// Returns the number of evicted messages, which is 0 if the oldest is to go. `None` if nothing was compared.
    pub(super) fn evict_by_strategy(
        &mut self,
        subscriber: Subscriber,
        effects: &mut Vec<Effect>,
    ) -> Option<usize> {
        let Subscriber::Plain(key) = subscriber else {
            return None;
        };
        let topic = match self.spills.by_subscriber.get(&subscriber) {
            Some(spill) => spill.topic,
            None => self.buffered_topic(subscriber, Class::Limited)?,
        };
        let strategy = self.topics.get(topic)?.policy.pending_eviction.clone();
        if strategy == EvictionStrategy::Oldest {
            return None;
        }
        while self.needs_candidate(key) && self.buffer_spilled(key) {}
        // A wildcard subscriber may also have messages of topics with other policies.
        let is_candidate = |entry: &&Entry| {
            matches!(entry.source, Some(Source::Topic(topic))
                if self.class_of(subscriber, topic) <= Class::Limited
                    && self.topics.get(topic).is_some_and(|it| it.policy.pending_eviction == strategy))
        };
        let buffered = self.clients.subscriptions[key].pending.iter();
        let candidates = buffered.take(CANDIDATES_MAX).filter(is_candidate);
        let candidates: Vec<_> = candidates.map(|it| (it.sequence, &*it.message)).collect();
        let victims = strategy.victims(&candidates);
        for sequence in &victims {
            if let Some(entry) = self.clients.subscriptions[key].pending.remove(*sequence)
                && let Some(Source::Topic(topic)) = entry.source
            {
                self.report_drop(subscriber, topic, &entry.message, effects);
            }
        }
        Some(victims.len())
    }

    /// Whether the next spilled message may join the buffer. Lossless messages and others must not share it.
    fn needs_candidate(&self, key: Key<Subscription>) -> bool {
        let (subscriber, subscription) = (Subscriber::Plain(key), &self.clients.subscriptions[key]);
        let size = subscription.pending.size();
        let spill = self.spills.by_subscriber.get(&subscriber);
        size.messages < CANDIDATES_MAX
            && size.bytes < subscription.pending_max.buffer.bytes
            && (size.messages == 0 || self.buffered_topic(subscriber, Class::Limited).is_some())
            && spill.is_some_and(|it| {
                it.first()
                    .is_some_and(|(track, _)| track.class <= Class::Limited)
            })
    }
}
