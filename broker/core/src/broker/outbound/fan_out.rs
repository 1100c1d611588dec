//! A message of a topic reaches everybody who listens: once it is committed, or at once.

use std::sync::Arc;

use replicamq_proto::store::v1::Message;

use crate::api::effect::Effect;
use crate::broker::Broker;
use crate::broker::deferred::{Task, TaskOwner};
use crate::selector::Selector;
use crate::state::connection::{Connection, Source, Subscription};
use crate::state::entry::{Entry, Held, stored_cost};
use crate::state::queue::feed::{Feed, Owner};
use crate::state::spill::Subscriber;
use crate::state::topic::{Publication, Topic};
use crate::state::transaction::Target;
use crate::util::slab::Key;
use crate::util::work;

/// The work of offering a message to one subscriber.
const COPY_WORK: u64 = 200;

impl Broker {
    /// Passes on the committed messages of a topic, over several steps if that is much work.
    pub(in crate::broker) fn fan_out_committed(
        &mut self,
        key: Key<Topic>,
        effects: &mut Vec<Effect>,
    ) {
        let committed = self.outbox.committed();
        while let Some(publication) =
            (self.topics.get_mut(key)).and_then(|it| it.pop_committed(committed))
        {
            self.fan_out(key, &publication, effects);
            if work::is_step_used_up() {
                return (self.dispatcher.deferred)
                    .push_once(TaskOwner::Topic(key), Task::FanOut(key));
            }
        }
        self.tell_ahead(key, effects);
    }

    /// What is committed reaches everybody who has not had it yet.
    fn fan_out(&mut self, key: Key<Topic>, publication: &Publication, effects: &mut Vec<Effect>) {
        if !publication.is_heard {
            self.tell_listeners(key, publication, effects);
        }
        self.tell_durables(key, publication, effects);
    }

    /// An estimate of the work of offering a message to the consumers of a destination.
    pub(in crate::broker) fn fan_out_work(&self, target: Target, message: &Message) -> u64 {
        let topic = match target {
            Target::Queue(key) => {
                return self.feeds.get(key).map_or(0, |it| it.views.work(message));
            }
            Target::Topic(key) => self.topics.get(key),
        };
        let Some(topic) = topic else {
            return 0;
        };
        let plain = topic.subscribers.candidates(message);
        let plain = plain.map(|key| self.clients.subscriptions[key].selector.as_deref());
        let durables = topic.durables.selective(message);
        let feeds = durables.chain(topic.shared.candidates(message));
        let selectors = plain.chain(feeds.map(|key| self.feeds[key].owner.selector()));
        selectors
            .map(|it| COPY_WORK + it.map_or(0, Selector::work))
            .sum()
    }

    /// What waits for its commit only because a durable subscription is away is heard by others as soon as
    /// nothing before it has to be safe for them.
    fn tell_ahead(&mut self, key: Key<Topic>, effects: &mut Vec<Effect>) {
        let mut index = 0;
        while let Some(topic) = self.topics.get_mut(key)
            && let Some((_, next)) = topic.uncommitted.get_mut(index)
            && !next.is_heard
            && next.batch <= self.outbox.committed()
        {
            next.is_heard = true;
            let publication = next.clone();
            self.tell_listeners(key, &publication, effects);
            index += 1;
        }
    }

    /// Those for whom nothing is stored get a copy.
    pub(in crate::broker) fn tell_listeners(
        &mut self,
        key: Key<Topic>,
        publication: &Publication,
        effects: &mut Vec<Effect>,
    ) {
        if publication.is_imported {
            return;
        }
        self.keep_for_late(key, publication);
        let mut visit = self.topics[key].subscribers.visit(&publication.message);
        while let Some(subscription) = visit.step(&self.topics[key].subscribers) {
            self.give_copy(subscription, publication, effects);
        }
        let mut visit = self.topics[key].shared.visit(&publication.message);
        while let Some(feed) = visit.step(&self.topics[key].shared) {
            self.offer_shared(feed, publication, effects);
        }
    }

    /// Those durable subscriptions that take notice get the message.
    pub(in crate::broker) fn tell_durables(
        &mut self,
        key: Key<Topic>,
        publication: &Publication,
        effects: &mut Vec<Effect>,
    ) {
        let topic = &mut self.topics[key];
        let expires_ms = publication.message.expires_ms;
        if publication.is_stored && expires_ms != 0 {
            // Not before the commit: a sweep resets this time, and reads only committed messages.
            topic.expires_first_ms = topic.expires_first_ms.min(expires_ms);
        }
        let mut visit = topic.awake.visit(&publication.message);
        if publication.is_stored
            && let skipped @ 1.. = visit.skipped()
        {
            let bytes = stored_cost(&publication.message, publication.encoded_bytes);
            topic.settled_messages += skipped as u64;
            topic.settled_bytes += skipped * bytes;
        }
        while let Some(feed) = visit.step(&self.topics[key].awake) {
            work::charge(COPY_WORK);
            self.offer_durable(feed, publication);
            self.dispatch(feed, effects);
        }
        // Not earlier, or a subscription that has yet to be visited would appear to have passed the message.
        self.topics[key].seen = publication.sequence + 1;
    }

    /// A copy for one subscriber.
    pub(in crate::broker) fn give_copy(
        &mut self,
        key: Key<Subscription>,
        publication: &Publication,
        effects: &mut Vec<Effect>,
    ) {
        work::charge(COPY_WORK);
        self.offer_copy(key, publication);
        self.dispatch_pending(key, effects);
        self.shed(key, effects);
        if self.topics[publication.topic].subscribers.has_indexed() {
            self.pin_if_behind(key, publication);
        }
    }

    /// Every message of a topic, selected or not, expires a subscriber's pending copies and applies its
    /// limits. The index must not skip a subscriber on which that can have an effect.
    fn pin_if_behind(&mut self, key: Key<Subscription>, publication: &Publication) {
        let subscription = &self.clients.subscriptions[key];
        let pending = &subscription.pending;
        let subscribers = &mut self.topics[publication.topic].subscribers;
        if publication.message.expires_ms != 0 && !pending.is_empty()
            || pending.spilled > 0
            || pending.exceeds(subscription.pending_max.explicit)
        {
            subscribers.pin(key);
        } else if pending.is_empty() {
            subscribers.unpin(key);
        }
    }

    /// The same, of which nothing is delivered yet.
    pub(in crate::broker) fn offer_copy(
        &mut self,
        key: Key<Subscription>,
        publication: &Publication,
    ) {
        let message = &publication.message;
        if !self.takes_copy(key, publication.topic, publication.from, message) {
            return;
        }
        let subscription = &mut self.clients.subscriptions[key];
        // Of several topics, too, in the order in which they came.
        subscription.arrived += 1;
        let bytes = publication.encoded_bytes;
        let mut entry = Entry::new(subscription.arrived, Arc::clone(message), bytes, Held::Copy);
        entry.source = Some(Source::Topic(publication.topic));
        let (topic, pending) = (&self.topics[publication.topic], &subscription.pending);
        if pending.spilled > 0
            || topic.overflows(pending.size(), entry.bytes, subscription.pending_max.buffer)
        {
            return self.spill_copy(Subscriber::Plain(key), publication);
        }
        entry.level = topic.level_of(message);
        subscription.pending.insert(entry);
    }

    /// Whether a non-durable subscriber gets a message that the connection `from` published to `topic`.
    #[inline]
    pub(in crate::broker) fn takes_copy(
        &self,
        key: Key<Subscription>,
        topic: Key<Topic>,
        from: Option<Key<Connection>>,
        message: &Message,
    ) -> bool {
        let subscription = &self.clients.subscriptions[key];
        let is_left_out = from.is_some() && from == subscription.leaves_out;
        let client_id = || {
            self.clients.connections[subscription.connection]
                .client_id
                .as_deref()
        };
        !is_left_out
            && subscription.wants(message)
            && !self.topics[topic].withholds(message, client_id)
    }

    fn offer_durable(&mut self, key: Key<Feed>, publication: &Publication) {
        let sequence = publication.sequence;
        let feed = &mut self.feeds[key];
        if sequence < feed.next {
            // It was published before this subscription was made.
            return;
        }
        let topic = &mut self.topics[publication.topic];
        topic.awake.unpin(key);
        feed.next = sequence + 1;
        feed.backlog.visible = feed.next;
        if let Owner::Durable(durable) = &feed.owner
            && (publication.is_imported && durable.marks.contains(sequence)
                || !durable.wants(&publication.message))
        {
            // It is done with this one.
            if publication.is_stored {
                topic.settled_messages += 1;
                topic.settled_bytes += stored_cost(&publication.message, publication.encoded_bytes);
            }
            return;
        }
        topic.durables.fall_behind(key, sequence);
        let message = Arc::clone(&publication.message);
        if publication.is_stored {
            feed.enqueued += 1;
            self.keep(key, sequence, message, publication.encoded_bytes);
            self.rest_selective(key);
            return;
        }
        // There was room for it when it was published: see `is_for_store`.
        let entry = Entry::new(sequence, message, publication.encoded_bytes, Held::Volatile);
        feed.enqueued += 1;
        if let Owner::Durable(durable) = &mut feed.owner {
            durable.volatile_depth += 1;
        }
        self.memory.volatile += entry.bytes;
        feed.volatile_bytes += entry.bytes;
        feed.views.put(&entry, &mut self.memory);
        feed.backlog.push_volatile(entry);
    }
}
