//! Indexes consumer queues by the virtual topics that feed them. The index depends on the policies, so it
//! is rebuilt whenever they change.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::broker::Broker;
use crate::pattern::PatternIndex;
use crate::state::queue::feed::Feed;
use crate::state::transaction::Target;
use crate::util::slab::Key;

/// The consumer queues of virtual topics.
#[derive(Debug, Default)]
pub(in crate::broker) struct ConsumerQueues {
    /// By the name of the topic that feeds them, if it is virtual.
    pub(in crate::broker) by_topic: BTreeMap<Box<str>, BTreeSet<Key<Feed>>>,
}

impl Broker {
    pub(in crate::broker) fn index_consumer_queue(&mut self, key: Key<Feed>, name: &str) {
        if self.is_hidden(Target::Queue(key)) {
            return;
        }
        for topics in self.limits.policies.collected_topics(name) {
            self.listeners.wildcard_queues.insert(&topics, key);
        }
        for topic in self.limits.policies.feeding_topics(name) {
            let queues = self.consumer_queues.by_topic.entry(topic.into());
            queues.or_default().insert(key);
        }
    }

    pub(in crate::broker) fn unindex_consumer_queue(&mut self, key: Key<Feed>, name: &str) {
        for topics in self.limits.policies.collected_topics(name) {
            self.listeners.wildcard_queues.remove(&topics, key);
        }
        for topic in self.limits.policies.feeding_topics(name) {
            if let Some(queues) = self.consumer_queues.by_topic.get_mut(topic) {
                queues.remove(&key);
                if queues.is_empty() {
                    self.consumer_queues.by_topic.remove(topic);
                }
            }
        }
    }

    pub(in crate::broker) fn reindex_consumer_queues(&mut self) {
        self.consumer_queues.by_topic.clear();
        self.listeners.wildcard_queues = PatternIndex::default();
        let queues = self.queues_by_name.after(None);
        let queues: Vec<_> = queues.map(|(name, key)| (Arc::clone(name), *key)).collect();
        for (name, key) in queues {
            self.index_consumer_queue(key, &name);
        }
    }
}
