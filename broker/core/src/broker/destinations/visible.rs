//! The queues that clients, bridges and exports may see. The queues of MQTT sessions and shared
//! subscriptions are hidden from them. Operators see every queue, through `Broker::queues_by_name`.

use std::sync::Arc;

use crate::broker::Broker;
use crate::state::queue::feed::Feed;
use crate::state::transaction::Target;
use crate::util::slab::Key;

/// The named queues that are not hidden. Iterators are sorted by name.
#[derive(Clone, Copy)]
pub(in crate::broker) struct VisibleQueues<'a>(&'a Broker);

impl<'a> VisibleQueues<'a> {
    pub(in crate::broker) fn len(self) -> usize {
        self.0.queues_by_name.len() - self.0.mqtt.queues
    }

    pub(in crate::broker) fn get(self, name: &str) -> Option<Key<Feed>> {
        self.0
            .queues_by_name
            .get(name)
            .filter(|key| self.shows(*key))
    }

    pub(in crate::broker) fn keys(self) -> impl Iterator<Item = Key<Feed>> {
        self.after(None).map(|(_, key)| *key)
    }

    /// Starts after `name`, or with the first queue.
    pub(in crate::broker) fn after(
        self,
        name: Option<&str>,
    ) -> impl Iterator<Item = (&'a Arc<str>, &'a Key<Feed>)> {
        let queues = self.0.queues_by_name.after(name);
        queues.filter(move |(_, key)| self.shows(**key))
    }

    pub(in crate::broker) fn beginning_with(
        self,
        prefix: &'a str,
    ) -> impl Iterator<Item = (&'a Arc<str>, &'a Key<Feed>)> {
        let queues = self.0.queues_by_name.beginning_with(prefix);
        queues.filter(move |(_, key)| self.shows(**key))
    }

    fn shows(self, key: Key<Feed>) -> bool {
        !self.0.is_hidden(Target::Queue(key))
    }
}

impl Broker {
    pub(in crate::broker) fn visible_queues(&self) -> VisibleQueues<'_> {
        VisibleQueues(self)
    }

    /// Whether the destination exists and clients must not see it.
    pub(in crate::broker) fn is_hidden(&self, target: Target) -> bool {
        matches!(target, Target::Queue(key) if self.feeds.get(key).is_some_and(Feed::is_mqtt))
    }
}
