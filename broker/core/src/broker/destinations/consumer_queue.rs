//! Finds the consumer queues of virtual topics. Their index depends on the policies, so it is rebuilt whenever they change.
//!
//! The first subscription to a wildcard, such as `Consumer.a.VirtualTopic.shop.>`, stores the pattern as an empty queue
//! of that name. As long as this queue exists, a send to a matching virtual topic creates the application's queue for
//! that topic. The wildcard queue itself never has messages or consumers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::api::address::{Address, DestinationKind};
use crate::api::refusal::Refusal;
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

    fn is_wildcard_queue(&self, address: Address<'_>) -> bool {
        address.kind == DestinationKind::Queue
            && self.limits.policies.is_wildcard_queue(address.name)
    }

    /// Finds or creates the wildcard consumer queues among a subscription's addresses.
    pub(in crate::broker) fn wildcard_queues(
        &mut self,
        addresses: &[Address<'_>],
    ) -> Result<Vec<Key<Feed>>, Refusal> {
        let mut queues = Vec::new();
        for address in addresses {
            if self.is_wildcard_queue(*address) {
                queues.extend(self.queue_if_permitted(address.name)?);
            }
        }
        Ok(queues)
    }

    /// Creates the queues that wildcard consumer queues need for a virtual topic. Fails if a limit
    /// prevents that: the send would be confirmed and never arrive.
    pub(in crate::broker) fn expand_wildcard_queues(
        &mut self,
        topic: Target,
    ) -> Result<(), Refusal> {
        let (policy, topic) = (self.policy_of(topic), self.address(topic).name);
        let wildcards = self.listeners.wildcard_queues.find(topic).into_iter();
        let wildcards = wildcards.map(|key| self.address(Target::Queue(key)).name);
        let names: Vec<String> = wildcards
            .flat_map(|wildcard| policy.collecting_queues(wildcard, topic))
            .collect();
        for name in names {
            self.queue_if_permitted(&name)?;
        }
        Ok(())
    }

    /// `None` if the queue does not exist and its policy forbids creating it.
    fn queue_if_permitted(&mut self, name: &str) -> Result<Option<Key<Feed>>, Refusal> {
        let kind = DestinationKind::Queue;
        let is_permitted = self.queues_by_name.get(name).is_some()
            || (self.limits.policies.of(Address { kind, name })).create_destinations;
        is_permitted.then(|| self.queue(name)).transpose()
    }

    /// Parses the address of an existing destination, which may be a wildcard consumer queue.
    pub(in crate::broker) fn parse_existing<'a>(
        &self,
        text: &'a str,
    ) -> Result<Address<'a>, Refusal> {
        match Address::parse_all(text, self.limits.name_bytes_max).as_deref() {
            Ok(&[one])
                if self.is_wildcard_queue(one)
                    || self.named_target(one.kind, one.name).is_some() =>
            {
                Ok(one)
            }
            _ => self.parse(text),
        }
    }
}
