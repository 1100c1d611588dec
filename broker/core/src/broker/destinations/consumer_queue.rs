//! Indexes consumer queues by the virtual topics that feed them. The index depends on the policies, so it
//! is rebuilt whenever they change.

use std::sync::Arc;

use crate::broker::Broker;
use crate::pattern::PatternIndex;
use crate::state::queue::feed::Feed;
use crate::state::transaction::Target;
use crate::util::slab::Key;

impl Broker {
    pub(in crate::broker) fn index_consumer_queue(&mut self, key: Key<Feed>, name: &str) {
        if self.is_hidden(Target::Queue(key)) {
            return;
        }
        for topics in self.limits.policies.collected_topics(name) {
            self.listeners.wildcard_queues.insert(&topics, key);
        }
        for topic in self.limits.policies.feeding_topics(name) {
            let queues = self.consumer_queues.entry(topic.into());
            queues.or_default().insert(key);
        }
    }

    pub(in crate::broker) fn unindex_consumer_queue(&mut self, key: Key<Feed>, name: &str) {
        for topics in self.limits.policies.collected_topics(name) {
            self.listeners.wildcard_queues.remove(&topics, key);
        }
        for topic in self.limits.policies.feeding_topics(name) {
            if let Some(queues) = self.consumer_queues.get_mut(topic) {
                queues.remove(&key);
                if queues.is_empty() {
                    self.consumer_queues.remove(topic);
                }
            }
        }
    }

    pub(in crate::broker) fn reindex_consumer_queues(&mut self) {
        self.consumer_queues.clear();
        self.listeners.wildcard_queues = PatternIndex::default();
        let queues = self.queues_by_name.after(None);
        let queues: Vec<_> = queues.map(|(name, key)| (Arc::clone(name), *key)).collect();
        for (name, key) in queues {
            self.index_consumer_queue(key, &name);
        }
    }
}
