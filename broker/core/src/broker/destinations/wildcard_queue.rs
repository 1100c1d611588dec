//! Wildcard consumer queues of virtual topics, such as `Consumer.a.VirtualTopic.shop.>`.
//!
//! The first subscription stores the pattern as an empty queue of that name. As long as this queue
//! exists, a send to a matching virtual topic creates the application's queue for that topic. The
//! wildcard queue itself never has messages or consumers.

use crate::api::address::{Address, DestinationKind};
use crate::api::refusal::Refusal;
use crate::broker::Broker;
use crate::state::queue::feed::Feed;
use crate::state::transaction::Target;
use crate::util::slab::Key;

impl Broker {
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
