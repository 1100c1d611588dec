//! Subscriptions to a topic that several consumers share, and that are not durable: they begin
//! with the first consumer and end with the last. Nothing of them survives the master.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::api::address::Address;
use crate::api::effect::Effect;
use crate::api::refusal::Refusal;
use crate::broker::Broker;
use crate::keyspace::message::Log;
use crate::policy::pending_max::PendingMax;
use crate::selector::is_same_text;
use crate::selector::{Selector, wants};
use crate::state::connection::{Connection, Source};
use crate::state::discard::DiscardReason;
use crate::state::entry::{Entry, Held};
use crate::state::outbox::Safe;
use crate::state::queue::feed::{Cursors, Feed, Owner, Shared, SharedName};
use crate::state::spill::Subscriber;
use crate::state::topic::{Publication, Topic};
use crate::util::slab::Key;

/// The shared subscriptions that are not durable.
#[derive(Debug, Default)]
pub(in crate::broker) struct SharedSubscriptions {
    pub(in crate::broker) by_name: BTreeMap<SharedName, Key<Feed>>,
}

impl Broker {
    pub(in crate::broker) fn shared_source(
        &mut self,
        connection: Key<Connection>,
        address: Address<'_>,
        (client_id, name): (Option<&str>, &str),
        selector: Option<&Arc<Selector>>,
    ) -> Result<(Source, Safe), Refusal> {
        let name = self.shared_name(connection, (client_id, name))?;
        let topic = self.topic(address.name)?;
        Ok((self.join_shared(name, topic, selector)?, Safe::Now))
    }

    /// Checks the name of a shared subscription, and adds its scope.
    pub(in crate::broker) fn shared_name(
        &self,
        connection: Key<Connection>,
        (client_id, name): (Option<&str>, &str),
    ) -> Result<SharedName, Refusal> {
        self.check_name("the length of a shared subscription's name", name)?;
        let client_id = self.clients.connections[connection].scope(client_id);
        self.check_name("the length of a client id", client_id.unwrap_or_default())?;
        Ok((client_id.map(str::to_owned), name.to_owned()))
    }

    /// Finds or creates a shared subscription.
    pub(in crate::broker) fn join_shared(
        &mut self,
        name: SharedName,
        topic: Key<Topic>,
        selector: Option<&Arc<Selector>>,
    ) -> Result<Source, Refusal> {
        let feed = match self.shared.by_name.get(&name) {
            None => self.make_shared(name, topic, selector),
            Some(feed) if self.is_shared_so(*feed, topic, selector) => *feed,
            Some(_) => return Err(Refusal::SharedInUse { name: name.1 }),
        };
        Ok(Source::Feed(feed))
    }

    fn is_shared_so(
        &self,
        key: Key<Feed>,
        topic: Key<Topic>,
        selector: Option<&Arc<Selector>>,
    ) -> bool {
        match &self.feeds[key].owner {
            Owner::Queue(_) | Owner::Durable(_) => false,
            Owner::Shared(shared) => {
                shared.topic == topic && is_same_text(shared.selector.as_ref(), selector)
            }
        }
    }

    fn make_shared(
        &mut self,
        name: SharedName,
        topic: Key<Topic>,
        selector: Option<&Arc<Selector>>,
    ) -> Key<Feed> {
        let owner = Owner::Shared(Shared {
            name: name.clone(),
            topic,
            selector: selector.cloned(),
            is_slow: false,
            user: String::new(),
        });
        let number = self.topics[topic].number;
        let policy = Arc::clone(&self.topics[topic].policy);
        let nothing = Cursors {
            from: 0,
            next: 0,
            dispatched: 0,
        };
        let feed = Feed::new(Log::Topic(number), (number, owner), policy, nothing);
        let key = self.feeds.insert(feed);
        self.topics[topic].shared.push(key, selector);
        self.shared.by_name.insert(name, key);
        key
    }

    /// One of its consumers gets a copy. What waits for them is bounded as for any subscriber.
    pub(in crate::broker) fn offer_shared(
        &mut self,
        key: Key<Feed>,
        publication: &Publication,
        effects: &mut Vec<Effect>,
    ) {
        let feed = &mut self.feeds[key];
        let Owner::Shared(shared) = &feed.owner else {
            unreachable!("shared subscriptions have a list of their own")
        };
        let message = &publication.message;
        if !wants(shared.selector.as_deref(), message) {
            return;
        }
        // A retried dead letter takes a sequence of the subscription, but none of the topic.
        let (sequence, bytes) = (
            publication.sequence.max(feed.next),
            publication.encoded_bytes,
        );
        let entry = Entry::new(sequence, Arc::clone(message), bytes, Held::Copy);
        feed.enqueued += 1;
        let (subscriber, most) = (Subscriber::Shared(key), feed.policy.pending_max().buffer);
        if self.spills.contains(subscriber)
            || self.topics[publication.topic].overflows(feed.backlog.copies(), entry.bytes, most)
        {
            self.spill_copy(subscriber, publication);
        } else {
            self.buffer_shared(key, entry);
        }
        self.dispatch(key, effects);
        let feed = &mut self.feeds[key];
        if feed.backlog.ready().is_some() || self.spills.contains(subscriber) {
            self.displace(subscriber, effects);
        } else if let Owner::Shared(shared) = &mut feed.owner {
            // They have caught up when one goes out at once.
            shared.is_slow = false;
        }
    }

    /// Makes a copy available to the consumers of a shared subscription.
    pub(in crate::broker) fn buffer_shared(&mut self, key: Key<Feed>, entry: Entry) {
        let feed = &mut self.feeds[key];
        feed.next = entry.sequence + 1;
        feed.backlog.visible = feed.next;
        feed.views.put(&entry, &mut self.memory);
        feed.backlog.push_copy(entry);
    }

    /// The last consumer of a shared subscription is gone: whoever comes next begins another one.
    pub(in crate::broker) fn close_shared(&mut self, key: Key<Feed>) {
        let feed = &mut self.feeds[key];
        let Owner::Shared(shared) = &feed.owner else {
            return;
        };
        self.shared.by_name.remove(&shared.name);
        let topic = &mut self.topics[shared.topic];
        topic.shared.remove(key);
        topic.dequeued += feed.dequeued;
        topic.counters.add(&feed.counters);
        self.close_spill(Subscriber::Shared(key));
        self.discard_copies(key);
    }

    fn discard_copies(&mut self, key: Key<Feed>) {
        while let Some(copy) = self.feeds[key].backlog.shed_copy(PendingMax::default()) {
            self.count_discard(DiscardReason::SubscriberGone, &copy.message);
        }
    }

    /// Removes what is left of a closed one, unless an open transaction has something of it.
    pub(in crate::broker) fn bury_shared(&mut self, key: Key<Feed>) -> bool {
        let feed = &self.feeds[key];
        let is_over = matches!(feed.owner, Owner::Shared(_)) && feed.in_flight == 0;
        if is_over {
            self.discard_copies(key);
            self.idle.feeds.remove(&key);
            self.feeds.remove(key);
        }
        is_over
    }
}
