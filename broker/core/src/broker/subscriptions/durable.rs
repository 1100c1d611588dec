//! Durable subscriptions: made, found again and deleted.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::api::address::Address;
use crate::api::command::DurableRequest;
use crate::api::effect::{DurableTerms, Effect, Note};
use crate::api::refusal::Refusal;
use crate::broker::Broker;
use crate::broker::boot::Beside;
use crate::broker::subscriptions::recount::Recounts;
use crate::keyspace::{durable, failure, mark};
use crate::selector::{Selector, is_same_text};
use crate::state::connection::{Connection, Source};
use crate::state::discard::DiscardReason;
use crate::state::outbox::Safe;
use crate::state::queue::feed::{Durable, Feed, Owner};
use crate::state::queue::marks::Marks;
use crate::state::topic::Topic;
use crate::state::topic::collection::{Collection, DurableKey};
use crate::util::slab::{Key, Slab};

/// What makes it another one if it changes, besides its topics.
#[derive(Clone, Copy)]
pub(in crate::broker) struct Terms<'a> {
    pub(in crate::broker) selector: Option<&'a Arc<Selector>>,
    pub(in crate::broker) no_local: bool,
    pub(in crate::broker) shared: bool,
    /// See [`Subscribe::client_id`](crate::Subscribe::client_id).
    pub(in crate::broker) client_id: Option<&'a str>,
}

impl Terms<'_> {
    pub(in crate::broker) fn selector_text(self) -> String {
        let text = self.selector.map(|selector| selector.as_str());
        text.unwrap_or_default().to_owned()
    }

    pub(in crate::broker) fn has_activemq_selector(self) -> bool {
        self.selector.is_some_and(|selector| selector.is_activemq())
    }
}

/// The durable subscriptions of all topics.
#[derive(Debug, Default)]
pub(in crate::broker) struct DurableSubscriptions {
    /// By client id and name.
    pub(in crate::broker) by_name: BTreeMap<(String, String), DurableKey>,
    /// Those of them that are to several topics.
    pub(in crate::broker) collections: Slab<Collection>,
    pub(in crate::broker) recounts: Recounts,
    /// Durable subscriptions whose consumers were there when an earlier master died: their records are too far ahead.
    pub(in crate::broker) listened: Vec<Key<Feed>>,
}

impl Broker {
    pub(in crate::broker) fn durable_source(
        &mut self,
        connection: Key<Connection>,
        address: Address<'_>,
        (name, terms): (&str, Terms<'_>),
    ) -> Result<(Source, Safe), Refusal> {
        let (name, known) = self.durable_named(connection, name, terms)?;
        let topic = self.topic(address.name)?;
        if let Some(DurableKey::ToOne(feed)) = known
            && self.is_same(feed, topic, terms)
        {
            // A new one may still be waiting for its commit.
            return Ok((Source::Feed(feed), self.outbox.everything()));
        }
        // Clients' names are trimmed, so this client has not asked for another topic, which would delete the backlog.
        if let Some(DurableKey::ToOne(feed)) = known
            && let Owner::Durable(durable) = &self.feeds[feed].owner
            && durable.topic != topic
            && self.topics[durable.topic].record.name.trim() == address.name
            && self.depth_of(feed) > 0
        {
            return Err(Refusal::WrongKind {
                address: address.to_string(),
                reason: "the durable subscription has messages from a topic with blanks around this name: export them, then delete the subscription",
            });
        }
        self.make_way(known, &name.1, terms)?;
        let record = durable::Record {
            client_id: name.0,
            name: name.1,
            selector: terms.selector_text(),
            activemq_selector: terms.has_activemq_selector(),
            no_local: terms.no_local,
            shared: terms.shared,
            ..durable::Record::default()
        };
        let feed = self.make_durable(record, topic, (terms.selector, None));
        Ok((Source::Feed(feed), self.outbox.this_batch()))
    }

    /// Under which name a durable subscription is found, and what is there already, if it may be
    /// used so.
    pub(in crate::broker) fn durable_named(
        &self,
        connection: Key<Connection>,
        name: &str,
        terms: Terms<'_>,
    ) -> Result<((String, String), Option<DurableKey>), Refusal> {
        let key = self.durable_name(connection, (terms.client_id, name), terms.shared)?;
        self.check_name("the length of a durable subscription's name", name)?;
        let known = self.durables.by_name.get(&key).copied();
        if let Some(known) = known {
            self.check_sharing(known, name, terms)?;
        }
        Ok((key, known))
    }

    /// A durable subscription has one consumer at a time, or is shared for good.
    fn check_sharing(
        &self,
        known: DurableKey,
        name: &str,
        terms: Terms<'_>,
    ) -> Result<(), Refusal> {
        let (is_shared, is_read) = match known {
            DurableKey::ToSeveral(key) => {
                let collection = &self.durables.collections[key];
                (collection.record.shared, !collection.consumers.is_empty())
            }
            DurableKey::ToOne(key) => {
                let feed = &self.feeds[key];
                let is_shared = match &feed.owner {
                    Owner::Durable(durable) => durable.record.shared,
                    Owner::Queue(_) | Owner::Shared(_) => false,
                };
                (is_shared, !feed.consumers.is_empty())
            }
        };
        let name = || name.to_owned();
        if is_shared != terms.shared {
            return Err(Refusal::SharingDiffers {
                name: name(),
                is_shared,
            });
        }
        if !is_shared && is_read {
            return Err(Refusal::DurableInUse { name: name() });
        }
        Ok(())
    }

    /// A new one takes the name of this one, or needs room.
    pub(in crate::broker) fn make_way(
        &mut self,
        known: Option<DurableKey>,
        name: &str,
        terms: Terms<'_>,
    ) -> Result<(), Refusal> {
        match known {
            Some(known) if self.is_in_use(known) => {
                let name = name.to_owned();
                return Err(if terms.shared {
                    Refusal::SharedInUse { name }
                } else {
                    Refusal::DurableInUse { name }
                });
            }
            Some(known) => self.remove_named(known),
            None if self.durables.by_name.len() >= self.limits.durables_max => {
                return Err(Refusal::LimitReached {
                    what: "the number of durable subscriptions",
                    limit: self.limits.durables_max as u64,
                    cure: "delete unused ones, or raise durables_max",
                });
            }
            None => {}
        }
        Ok(())
    }

    /// An open transaction may have something of it when no consumer has.
    pub(in crate::broker) fn is_in_use(&self, key: DurableKey) -> bool {
        let is_used = |key: &Key<Feed>| {
            let feed = &self.feeds[*key];
            !feed.consumers.is_empty() || feed.in_flight > 0
        };
        match key {
            DurableKey::ToOne(key) => is_used(&key),
            DurableKey::ToSeveral(key) => {
                let collection = &self.durables.collections[key];
                !collection.consumers.is_empty() || collection.parts.values().any(is_used)
            }
        }
    }

    /// It gets what is published from now on. `record`: what its client wants.
    pub(in crate::broker) fn make_durable(
        &mut self,
        record: durable::Record,
        topic: Key<Topic>,
        (selector, collection): (Option<&Arc<Selector>>, Option<Key<Collection>>),
    ) -> Key<Feed> {
        let number = self.numbers.durable;
        self.numbers.durable += 1;
        let next = self.topics[topic].record.next_sequence;
        let record = durable::Record {
            topic: self.topics[topic].number,
            acknowledged: next,
            dispatched: next,
            pending: Some(0),
            ..record
        };
        let beside = Beside {
            marks: Marks::default(),
            selector: selector.cloned(),
            collection,
        };
        let feed = self.add_durable(number, record, topic, beside);
        self.outbox.touch_feed(feed, &mut self.feeds[feed]);
        self.outbox.touch_topic(topic, &mut self.topics);
        feed
    }

    /// A shared one may do without a client id.
    fn durable_name(
        &self,
        connection: Key<Connection>,
        (client_id, name): (Option<&str>, &str),
        is_shared: bool,
    ) -> Result<(String, String), Refusal> {
        let client_id = self.clients.connections[connection].scope(client_id);
        let client_id = client_id.map(str::to_owned);
        self.check_name(
            "the length of a client id",
            client_id.as_deref().unwrap_or_default(),
        )?;
        let client_id = client_id.or_else(|| is_shared.then(String::new));
        Ok((client_id.ok_or(Refusal::ClientIdMissing)?, name.to_owned()))
    }

    /// Whether a durable subscription is to this topic, on these terms.
    pub(in crate::broker) fn is_same(
        &self,
        key: Key<Feed>,
        topic: Key<Topic>,
        terms: Terms<'_>,
    ) -> bool {
        match &self.feeds[key].owner {
            Owner::Queue(_) | Owner::Shared(_) => false,
            Owner::Durable(durable) => {
                durable.topic == topic
                    && is_same_text(durable.selector.as_ref(), terms.selector)
                    && durable.record.no_local == terms.no_local
            }
        }
    }

    /// With its first consumer it takes notice of what comes.
    pub(in crate::broker) fn wake_durable(&mut self, key: Key<Feed>) {
        let feed = &mut self.feeds[key];
        let Owner::Durable(durable) = &mut feed.owner else {
            return;
        };
        if feed.consumers.len() > 1 {
            return;
        }
        feed.was_resumed |= durable.record.left_ms != 0 || feed.backlog.recovered_below > 0;
        durable.record.left_ms = 0;
        let topic = &mut self.topics[durable.topic];
        if !topic.awake.contains(key) {
            topic.awake.push(key, durable.selector.as_ref());
            feed.catch_up(topic.seen, &mut self.memory);
        }
        // Its watermark has to be ahead of what comes.
        self.outbox.touch_feed(key, feed);
    }

    /// With its last consumer gone, what comes costs it nothing. Only one that does not want everything
    /// looks at it until something is there for it: up to that, it is done with what its topic has.
    pub(in crate::broker) fn rest_durable(&mut self, key: Key<Feed>) {
        let feed = &mut self.feeds[key];
        feed.pass_skipped(key, &self.topics);
        let is_waited_for = feed.backlog.lowest_waiting(feed.next) < feed.next;
        let Owner::Durable(durable) = &mut feed.owner else {
            return;
        };
        durable.record.left_ms = self.now_ms;
        let (topic, next) = (durable.topic, feed.next);
        if is_waited_for || !durable.is_selective() {
            self.topics[topic].awake.remove(key);
        }
        feed.lower_watermark();
        feed.backlog.sweep_due_ms = 0;
        self.outbox.touch_feed(key, feed);
        self.store_waiting(topic, next);
    }

    /// Something is there for one that nobody reads now: what comes after it, it finds in the store.
    pub(in crate::broker) fn rest_selective(&mut self, key: Key<Feed>) {
        let feed = &self.feeds[key];
        if let Owner::Durable(durable) = &feed.owner
            && feed.consumers.is_empty()
        {
            self.topics[durable.topic].awake.remove(key);
        }
    }

    /// Deletes one that nobody has used for longer than its topic's policy allows.
    pub(in crate::broker) fn forget_unused_durable(
        &mut self,
        key: Key<Feed>,
        effects: &mut Vec<Effect>,
    ) {
        let is_in_use = self.is_in_use(DurableKey::ToOne(key));
        let (feed, now_ms) = (&mut self.feeds[key], self.now_ms);
        let after_ms = feed.policy.forget_durable_after_ms;
        let Owner::Durable(Durable {
            record,
            collection: None,
            ..
        }) = &mut feed.owner
        else {
            return;
        };
        if is_in_use || after_ms == 0 {
            return;
        }
        if start_absence(&mut record.left_ms, now_ms) {
            self.outbox.touch_feed(key, feed);
        } else if now_ms - record.left_ms >= after_ms {
            effects.push(Effect::Note(Note::DurableForgotten {
                client_id: record.client_id.clone(),
                name: record.name.clone(),
            }));
            self.remove_durable(key);
        }
    }

    /// The same of one to several topics.
    pub(in crate::broker) fn forget_unused_collection(
        &mut self,
        key: Key<Collection>,
        effects: &mut Vec<Effect>,
    ) {
        let is_in_use = self.is_in_use(DurableKey::ToSeveral(key));
        let (collection, now_ms) = (&mut self.durables.collections[key], self.now_ms);
        let (record, after_ms) = (&mut collection.record, collection.forget_after_ms);
        if is_in_use || after_ms == 0 {
            return;
        }
        if start_absence(&mut record.left_ms, now_ms) {
            self.put_collection(key);
        } else if now_ms - record.left_ms >= after_ms {
            effects.push(Effect::Note(Note::DurableForgotten {
                client_id: record.client_id.clone(),
                name: record.name.clone(),
            }));
            self.remove_collection(key);
        }
    }

    pub(in crate::broker) fn durable_request(
        &mut self,
        connection: Key<Connection>,
        request: DurableRequest,
        effects: &mut Vec<Effect>,
    ) -> Result<Safe, Refusal> {
        if request.deletes {
            return self.delete_durable(
                connection,
                Some(&request.client_id),
                request.name,
                effects,
            );
        }
        let key = (request.client_id, request.name);
        let known = self.durables.by_name.get(&key);
        let terms = known.and_then(|known| self.durable_terms(*known));
        effects.push(Effect::Durable {
            connection: self.clients.connections[connection].id,
            receipt: request.receipt,
            terms: Box::new(terms.ok_or(Refusal::DurableUnknown { name: key.1 })?),
        });
        Ok(Safe::Later)
    }

    pub(in crate::broker) fn durable_terms(&self, key: DurableKey) -> Option<DurableTerms> {
        let (destination, selector, no_local, is_shared) = match key {
            DurableKey::ToSeveral(key) => {
                let record = &self.durables.collections[key].record;
                (
                    record.topics.clone(),
                    &record.selector,
                    record.no_local,
                    record.shared,
                )
            }
            DurableKey::ToOne(key) => {
                let Owner::Durable(Durable { record, .. }) = &self.feeds[key].owner else {
                    return None;
                };
                let topic = self.address(self.target_of(Source::Feed(key))?);
                (
                    topic.to_string(),
                    &record.selector,
                    record.no_local,
                    record.shared,
                )
            }
        };
        Some(DurableTerms {
            destination,
            selector: selector.clone(),
            no_local,
            is_shared,
        })
    }

    pub(in crate::broker) fn delete_durable(
        &mut self,
        connection: Key<Connection>,
        client_id: Option<&str>,
        name: String,
        effects: &mut Vec<Effect>,
    ) -> Result<Safe, Refusal> {
        let key = self.durable_name(connection, (client_id, &name), true)?;
        let Some(known) = self.durables.by_name.get(&key).copied() else {
            return Err(Refusal::DurableUnknown { name });
        };
        if self.is_in_use(known) {
            return Err(Refusal::DurableInUse { name });
        }
        effects.push(self.deletion(connection, known, (client_id, &name)));
        self.remove_named(known);
        Ok(self.outbox.this_batch())
    }

    pub(in crate::broker) fn remove_named(&mut self, key: DurableKey) {
        match key {
            DurableKey::ToOne(key) => self.remove_durable(key),
            DurableKey::ToSeveral(key) => self.remove_collection(key),
        }
    }

    pub(in crate::broker) fn remove_durable(&mut self, key: Key<Feed>) {
        if let Some(topic) = self.target_of(Source::Feed(key)) {
            self.count_discards(DiscardReason::DurableDeleted, self.depth_of(key), topic);
        }
        self.feeds[key].pass_skipped(key, &self.topics);
        self.keep_backlog(key, DiscardReason::DurableDeleted);
        let feed = self.feeds.remove(key).expect("a named feed exists");
        let Owner::Durable(durable) = feed.owner else {
            unreachable!("durable subscriptions have a map of their own")
        };
        self.idle.feeds.remove(&key);
        if let Some(token) = feed.backlog.loading() {
            self.loads.pending.remove(&token);
        }
        feed.backlog.drop_from(&mut self.memory);
        self.flow.free_volatile(key);
        self.drop_failures(failure::Of::Durable(feed.number), &feed.failed);
        if self.names_topic(&durable) {
            self.topics[durable.topic].holders -= 1;
        }
        let mut removed = None;
        if let Some(collection) = durable.collection {
            self.durables.collections[collection]
                .parts
                .remove(&durable.topic);
            self.listeners.joined -= 1;
        } else {
            self.memory.selectors -= Selector::bytes(durable.selector.as_ref());
            let name = (durable.record.client_id, durable.record.name);
            self.durables.by_name.remove(&name);
            removed = Some(name);
        }
        let topic = &mut self.topics[durable.topic];
        topic.durables.remove(key);
        topic.dequeued += feed.dequeued;
        topic.counters.add(&feed.counters);
        topic.awake.remove(key);
        topic.wants_trim = true;
        if feed.backlog.lowest(feed.next) < topic.record.next_sequence {
            // It may have been the only one to need some messages.
            self.request_recount(durable.topic);
        }
        let encoder = &mut self.outbox.encoder;
        encoder.delete(&durable::key(feed.number));
        if !durable.marks.is_empty() {
            let from = mark::key(feed.number, 0);
            encoder.delete_range(&from, &mark::key(feed.number, u64::MAX));
        }
        self.outbox.touch_topic(durable.topic, &mut self.topics);
        if let Some(name) = removed {
            self.announce_durable(&name);
        }
    }

    /// Whether its client named its topic in full, and so counts on that to be there.
    pub(in crate::broker) fn names_topic(&self, durable: &Durable) -> bool {
        let name = &*self.topics[durable.topic].record.name;
        let collection = durable
            .collection
            .map(|key| &self.durables.collections[key]);
        !durable.record.is_proxy
            && collection.is_none_or(|collection| collection.topics.named.contains(name))
    }
}

/// Sets the time at which a subscription's consumer left, if its master died or the clock was put back. Returns whether
/// it did. The caller stores the time, so that the next master does not start again.
fn start_absence(left_ms: &mut u64, now_ms: u64) -> bool {
    let is_unknown = *left_ms == 0 || *left_ms > now_ms;
    if is_unknown {
        *left_ms = now_ms;
    }
    is_unknown
}
