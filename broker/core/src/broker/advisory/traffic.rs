//! The advisories for a message's arrival at a destination and its dispatch to a consumer.

use replicamq_proto::store::v1::Message;

use super::Fate;
use crate::broker::Broker;
use crate::message::view::MessageView;
use crate::policy::advisories::Optional;
use crate::selector::wants;
use crate::state::connection::{Connection, Source, Subscription};
use crate::state::queue::feed::{Feed, Owner};
use crate::state::transaction::Target;
use crate::util::slab::Key;

impl Broker {
    pub(in crate::broker) fn tell_arrival(
        &mut self,
        target: Target,
        from: Option<Key<Connection>>,
        message: &Message,
    ) {
        let source = match target {
            Target::Queue(key) => Source::Feed(key),
            Target::Topic(key) => Source::Topic(key),
        };
        let Some(enabled) = self.advised_policy(source).map(|it| it.advisories) else {
            return;
        };
        if matches!(target, Target::Queue(_)) || enabled.lists(Optional::Delivered) {
            self.tell_message(Fate::Delivered, source, message);
        }
        if enabled.lists(Optional::NoConsumer)
            && !MessageView::new(message).is_declared_persistent()
            && !self.has_receiver(target, from, message)
        {
            self.tell_message(Fate::NoConsumer, source, message);
        }
    }

    #[inline]
    pub(in crate::broker) fn tell_dispatched(
        &mut self,
        consumer: Key<Subscription>,
        source: Source,
        message: &Message,
    ) {
        let policy = self.advised_policy(source);
        if policy.is_some_and(|it| it.advisories.lists(Optional::Dispatched)) {
            self.tell_message(Fate::Dispatched(consumer), source, message);
        }
    }

    /// Reports a consumer whose prefetch the last delivery has filled.
    pub(in crate::broker) fn tell_if_full(&mut self, feed: Key<Feed>, key: Key<Subscription>) {
        let consumer = &mut self.clients.subscriptions[key];
        let is_full = (1..=consumer.outstanding.len()).contains(&(consumer.prefetch() as usize));
        if is_full && !std::mem::replace(&mut consumer.usage.is_reported_slow, true) {
            self.tell_slow_consumer(Source::Feed(feed), key);
        } else if !is_full && consumer.outstanding.len() == 1 {
            consumer.usage.is_reported_slow = false;
        }
    }

    /// As in ActiveMQ, selectors count for a topic, but not for a queue.
    fn has_receiver(
        &self,
        target: Target,
        from: Option<Key<Connection>>,
        message: &Message,
    ) -> bool {
        let key = match target {
            Target::Queue(key) => return !self.feeds[key].consumers.is_empty(),
            Target::Topic(key) => key,
        };
        let takes = |key: Key<Feed>| {
            let feed = &self.feeds[key];
            let is_selected = match &feed.owner {
                Owner::Shared(shared) => wants(shared.selector.as_deref(), message),
                Owner::Durable(_) | Owner::Queue(_) => self.is_for(key, message),
            };
            is_selected && !feed.is_withheld(message, &self.topics)
        };
        let topic = &self.topics[key];
        (topic.subscribers.candidates(message)).any(|it| self.takes_copy(it, key, from, message))
            || topic.durables.candidates(message).any(takes)
            || topic.shared.candidates(message).any(takes)
            || self.has_mqtt_subscription(&topic.record.name)
    }
}
