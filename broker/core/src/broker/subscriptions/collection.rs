//! Durable subscriptions to several topics: made, read, and deleted.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use prost::Message as _;

use crate::api::address::{Address, DestinationKind};
use crate::api::command::Subscribe;
use crate::api::effect::Effect;
use crate::api::refusal::Refusal;
use crate::broker::Broker;
use crate::broker::advisory::is_meant;
use crate::broker::subscriptions::durable::Terms;
use crate::keyspace::collection::{self, Record};
use crate::keyspace::{Damage, durable};
use crate::selector::{Selector, is_same_text};
use crate::state::connection::{Connection, NewSubscription, Subscription};
use crate::state::outbox::Safe;
use crate::state::queue::feed::Feed;
use crate::state::topic::Topic;
use crate::state::topic::collection::{Collection, DurableKey, Topics, written};
use crate::util::slab::Key;

impl Broker {
    pub(in crate::broker) fn subscribe_to_collection(
        &mut self,
        connection: Key<Connection>,
        (subscribe, selector): (&Subscribe, Option<Arc<Selector>>),
        (name, addresses): (&str, &[Address<'_>]),
        effects: &mut Vec<Effect>,
    ) -> Result<Safe, Refusal> {
        let terms = Terms {
            selector: selector.as_ref(),
            no_local: subscribe.no_local,
            shared: subscribe.shared.is_some(),
            client_id: subscribe.client_id.as_deref(),
        };
        let first_new = self.numbers.durable;
        let (key, safe) = self.collection(connection, addresses, (name, terms))?;
        let new = NewSubscription {
            selector: self.durables.collections[key].selector.clone(),
            ..NewSubscription::new(connection, subscribe)
        };
        let head = self.clients.subscribe(new, &mut self.memory);
        self.apply_prefetch(head, subscribe);
        self.clients.bundle_up(head);
        self.clients.bundle(head).collection = Some(key);
        let collection = &mut self.durables.collections[key];
        collection.consumers.push(head);
        let parts: BTreeSet<Key<Feed>> = collection.parts.values().copied().collect();
        if collection.record.left_ms != 0 {
            collection.record.left_ms = 0;
            self.put_collection(key);
        }
        for part in &parts {
            self.backfill_durable(*part, first_new, subscribe.retroactive);
        }
        self.join_all(head, BTreeSet::new(), parts);
        self.refill(head, effects);
        Ok(safe)
    }

    /// The one with this name; a new one, if it is to other topics or on other terms.
    fn collection(
        &mut self,
        connection: Key<Connection>,
        addresses: &[Address<'_>],
        (name, terms): (&str, Terms<'_>),
    ) -> Result<(Key<Collection>, Safe), Refusal> {
        let (name, known) = self.durable_named(connection, name, terms)?;
        let topics = written(addresses);
        if let Some(DurableKey::ToSeveral(key)) = known
            && self.durables.collections[key].is_same(&topics, terms)
        {
            let collection = &self.durables.collections[key];
            self.check_joins(collection.parts.len())?;
            // Its first consumer is never refused, or its messages could not be consumed at all.
            if !collection.consumers.is_empty() {
                self.check_new_members(collection.parts.len(), terms.selector)?;
            }
            // A new one may still be waiting for its commit.
            return Ok((key, self.outbox.everything()));
        }
        let key = self.make_collection(addresses, (name, known), terms)?;
        Ok((key, self.outbox.this_batch()))
    }

    /// Creates a subscription under a client id and name, in place of the one that is `known` there.
    pub(in crate::broker) fn make_collection(
        &mut self,
        addresses: &[Address<'_>],
        (name, known): ((String, String), Option<DurableKey>),
        terms: Terms<'_>,
    ) -> Result<Key<Collection>, Refusal> {
        let named = self.named(addresses)?;
        // One for each part, and one for its consumer.
        self.check_joins(2 * named.topics.len())?;
        self.make_way(known, &name.1, terms)?;
        let record = Record {
            client_id: name.0,
            name: name.1,
            topics: written(addresses),
            selector: terms.selector_text(),
            activemq_selector: terms.has_activemq_selector(),
            no_local: terms.no_local,
            shared: terms.shared,
            left_ms: 0,
            owner: String::new(),
        };
        let number = self.numbers.collection;
        self.numbers.collection += 1;
        let key = self.add_collection(number, record, terms.selector.cloned());
        let key = key.expect("its addresses were just read");
        for topic in named.topics {
            self.collect(key, topic);
        }
        self.put_collection(key);
        Ok(key)
    }

    /// It has no parts yet.
    pub(in crate::broker) fn add_collection(
        &mut self,
        number: u32,
        record: Record,
        selector: Option<Arc<Selector>>,
    ) -> Result<Key<Collection>, Damage> {
        let addresses = Address::parse_all(&record.topics, usize::MAX);
        let addresses = addresses.map_err(|_| Damage::Value)?;
        let topics = Topics::of(&addresses).ok_or(Damage::Value)?;
        let forget_after_ms = self.forget_collection_after(&addresses);
        let name = (record.client_id.clone(), record.name.clone());
        if self.durables.by_name.contains_key(&name) {
            return Err(Damage::Value);
        }
        self.memory.selectors += Selector::bytes(selector.as_ref());
        let key = self.durables.collections.insert(Collection {
            number,
            record,
            selector,
            topics,
            parts: BTreeMap::new(),
            consumers: Vec::new(),
            forget_after_ms,
        });
        for pattern in &self.durables.collections[key].topics.patterns {
            self.listeners.collections.insert(pattern, key);
            self.advisories.pattern_made(pattern);
        }
        self.durables
            .by_name
            .insert(name.clone(), DurableKey::ToSeveral(key));
        self.announce_durable(&name);
        Ok(key)
    }

    /// Policies are for names: they take an address with a wildcard for one. The longest counts.
    pub(in crate::broker) fn forget_collection_after(&self, addresses: &[Address<'_>]) -> u64 {
        let policies = addresses.iter().map(|one| self.limits.policies.of(*one));
        let after_ms = policies.map(|policy| policy.forget_durable_after_ms);
        let longest = after_ms.max_by_key(|after_ms| after_ms.wrapping_sub(1));
        longest.unwrap_or_default()
    }

    pub(in crate::broker) fn put_collection(&mut self, key: Key<Collection>) {
        let collection = &self.durables.collections[key];
        let (number, record) = (collection.number, &collection.record);
        let encoder = &mut self.outbox.encoder;
        encoder.put_encoded(&collection::key(number), record, record.encoded_len());
    }

    /// A topic gets a part in it, and with that its consumers.
    fn collect(&mut self, key: Key<Collection>, topic: Key<Topic>) {
        let Collection {
            number,
            record,
            selector,
            consumers,
            ..
        } = &self.durables.collections[key];
        let part = durable::Record {
            client_id: record.client_id.clone(),
            name: record.name.clone(),
            no_local: record.no_local,
            shared: record.shared,
            collection: Some(*number),
            ..durable::Record::default()
        };
        let (selector, consumers) = (selector.clone(), consumers.clone());
        let feed = self.make_durable(part, topic, (selector.as_ref(), Some(key)));
        for head in consumers {
            self.join_feed(head, feed);
        }
    }

    /// Those who want to hear of a topic with this name.
    pub(in crate::broker) fn collectors(&self, name: &str) -> Vec<Key<Collection>> {
        let mut collectors = self.listeners.collections.find(name);
        collectors.retain(|key| {
            let mut patterns = self.durables.collections[*key].topics.patterns.iter();
            patterns.any(|pattern| is_meant(pattern, name))
        });
        collectors
    }

    /// Whoever collects names like this one gets what comes to the new topic.
    pub(in crate::broker) fn collect_new(&mut self, topic: Key<Topic>, name: &str) {
        for key in self.collectors(name) {
            self.collect(key, topic);
        }
    }

    /// How many more joins a new destination makes with them.
    pub(in crate::broker) fn collections_joined(&self, address: Address<'_>) -> usize {
        if address.kind == DestinationKind::Queue {
            return 0;
        }
        let collectors = self.collectors(address.name).into_iter();
        let joins = collectors.map(|key| 1 + self.durables.collections[key].consumers.len());
        joins.sum()
    }

    pub(in crate::broker) fn leave_collection(
        &mut self,
        key: Key<Collection>,
        head: Key<Subscription>,
    ) {
        let collection = &mut self.durables.collections[key];
        collection.consumers.retain(|consumer| *consumer != head);
        if collection.consumers.is_empty() {
            collection.record.left_ms = self.now_ms;
            self.put_collection(key);
        }
    }

    pub(in crate::broker) fn remove_collection(&mut self, key: Key<Collection>) {
        let parts: Vec<Key<Feed>> = self.durables.collections[key]
            .parts
            .values()
            .copied()
            .collect();
        for part in parts {
            self.remove_durable(part);
        }
        let collection = self.durables.collections.remove(key);
        let collection = collection.expect("a named collection exists");
        for pattern in &collection.topics.patterns {
            self.listeners.collections.remove(pattern, key);
            self.advisories.pattern_gone(pattern);
        }
        self.memory.selectors -= Selector::bytes(collection.selector.as_ref());
        let name = (collection.record.client_id, collection.record.name);
        self.durables.by_name.remove(&name);
        let encoder = &mut self.outbox.encoder;
        encoder.delete(&collection::key(collection.number));
        self.announce_durable(&name);
    }
}

impl Collection {
    fn is_same(&self, topics: &str, terms: Terms<'_>) -> bool {
        self.record.topics == topics
            && is_same_text(self.selector.as_ref(), terms.selector)
            && self.record.no_local == terms.no_local
    }
}
