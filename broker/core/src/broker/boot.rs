//! A broker from what an earlier one left in the store, read a page at a time.
//!
//! Each page is worked on as it comes: a node that stood still for all of them would not be
//! heard, and be taken for dead.

mod records;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use thiserror::Error;

use crate::api::address::{Address, DestinationKind};
use crate::api::admin::StoredDefinitions;
use crate::broker::admin::Admin;
use crate::broker::advisory::Advisories;
use crate::broker::body::Transfers;
use crate::broker::destinations::consumer_queue::ConsumerQueues;
use crate::broker::destinations::evict::Eviction;
use crate::broker::destinations::temporary::Temporaries;
use crate::broker::identity::Ids;
use crate::broker::inbound::produce::Producers;
use crate::broker::inbound::publish::IdleFeeds;
use crate::broker::outbound::dispatch::Dispatcher;
use crate::broker::outbound::expiry::Expiry;
use crate::broker::outbound::redeliver::Redeliveries;
use crate::broker::outbound::slow::SlowConsumers;
use crate::broker::outbound::spill::Spills;
use crate::broker::outbound::sweep::Sweeps;
use crate::broker::quota::QuotaUsage;
use crate::broker::subscriptions::durable::DurableSubscriptions;
use crate::broker::subscriptions::several::Listeners;
use crate::broker::subscriptions::share::SharedSubscriptions;
use crate::broker::transactions::staging::Staging;
use crate::broker::upgrade::Formats;
use crate::broker::{Broker, Loads};
use crate::compatibility::Compatibility;
use crate::keyspace::message::Log;
use crate::keyspace::{
    Damage, account, collection, definitions, duplicate, durable, format, queue, topic,
};
use crate::limits::Limits;
use crate::policy::Policy;
use crate::selector::{Selector, StringNumbers};
use crate::state::agenda::Agenda;
use crate::state::connection::Clients;
use crate::state::connection::flow::Flow;
use crate::state::discard::Discards;
use crate::state::duplicate::Duplicates;
use crate::state::entry::Memory;
use crate::state::mqtt::Mqtt;
use crate::state::network::Network;
use crate::state::outbox::Outbox;
use crate::state::queue::feed::{Cursors, Durable, Feed, Owner, Queue};
use crate::state::queue::marks::Marks;
use crate::state::reached::ReachedLimits;
use crate::state::space::ledger::Holder;
use crate::state::spans::Spans;
use crate::state::statistics::Traffic;
use crate::state::topic::Topic;
use crate::state::topic::collection::{Collection, DurableKey};
use crate::state::transaction::Target;
use crate::state::transaction::branch::Branches;
use crate::util::names::Names;
use crate::util::slab::{Key, Slab};
pub(super) use records::{Failures, Parked};
use records::{Records, free_numbers};

/// The destinations, subscriptions and sessions that one call of [`Boot::build`] restores.
const BUILT_MAX: usize = 1_000;

/// A broker in the making.
#[derive(Debug)]
pub struct Boot {
    limits: Limits,
    format: u32,
    records: Records,
    duplicates: Duplicates,
    partial: Option<Box<Partial>>,
}

/// A broker that has some of its records.
#[derive(Debug)]
struct Partial {
    broker: Broker,
    /// They follow the queues.
    accounts: Option<BTreeMap<u64, account::Record>>,
    topics: BTreeMap<u32, Key<Topic>>,
    collections: Option<BTreeMap<u32, Key<Collection>>>,
}

impl Boot {
    /// The first bytes of the keys that [`Self::definitions`] needs.
    pub const DEFINITIONS_KINDS: [u8; 2] = [definitions::REVISION_KIND, definitions::CURRENT_KIND];

    /// Nothing is read yet.
    #[must_use]
    pub fn new(limits: Limits) -> Self {
        Self {
            duplicates: Duplicates::new(&limits),
            format: 1,
            records: Records::default(),
            partial: None,
            limits,
        }
    }

    /// What comes next in the ranges of [`Broker::boot_ranges`]: each in the order of its keys.
    pub fn add(&mut self, pairs: Vec<(Bytes, Bytes)>) -> Result<(), BootError> {
        for (key, value) in pairs {
            let added = match key.first() {
                Some(&format::KIND) => match format::parse(&key, &value) {
                    Ok(found) if found > format::FORMAT => {
                        let known = format::FORMAT;
                        return Err(BootError::NewerFormat { found, known });
                    }
                    parsed => parsed.map(|found| self.format = found),
                },
                Some(&duplicate::PAGE_KIND) => duplicate::Page::parse(&key, value)
                    .and_then(|page| self.duplicates.restore_page(&page)),
                _ => self.records.add(&key, value),
            };
            added.map_err(|damage| BootError::Damaged {
                key,
                reason: damage.to_string(),
            })?;
        }
        Ok(())
    }

    /// The stored definitions, once everything was added. `None` if they are corrupt, which [`Self::finish`] reports.
    #[must_use]
    pub fn definitions(&self) -> Option<&StoredDefinitions> {
        let all = &self.records.definitions;
        all.is_intact().then(|| all.as_of(0))
    }

    /// Replaces the limits with which the broker is built.
    pub fn set_limits(&mut self, limits: Limits) {
        self.limits = limits;
    }

    /// Does a bounded part of [`Self::finish`], once everything was added. Returns whether little is left. After the
    /// first call, the definitions are gone and the limits are fixed.
    pub fn build(&mut self, epoch: u64) -> Result<bool, BootError> {
        let mut partial = match self.partial.take() {
            Some(partial) => partial,
            None if self.definitions().is_none() => {
                return Err(damaged(&[definitions::CURRENT_KIND], &Damage::Value));
            }
            None => Box::new(Partial {
                broker: Broker::new(epoch, self),
                accounts: Some(std::mem::take(&mut self.records.accounts)),
                topics: BTreeMap::new(),
                collections: None,
            }),
        };
        let is_built = partial.restore_some(&mut self.records)?;
        self.partial = Some(partial);
        Ok(is_built)
    }

    /// The broker of this epoch, once everything was added.
    pub fn finish(mut self, epoch: u64) -> Result<Broker, BootError> {
        while !self.build(epoch)? {}
        let mut broker = self.partial.expect("it was just built").broker;
        broker.restore_rest(self.records)?;
        Ok(broker)
    }
}

impl Partial {
    /// Restores the next records of the kinds that can be many. Returns whether none is left.
    fn restore_some(&mut self, records: &mut Records) -> Result<bool, BootError> {
        let broker = &mut self.broker;
        for restored in 0..BUILT_MAX {
            if let Some((number, record)) = records.queues.pop_first() {
                if broker.queues_by_name.get(&record.name).is_some() {
                    return Err(damaged(&queue::key(number), &Damage::Value));
                }
                broker.add_queue(number, record);
            } else if let Some(accounts) = self.accounts.take() {
                broker.restore_accounts(accounts);
            } else if let Some((number, record)) = records.topics.pop_first() {
                if broker.topics_by_name.get(&record.name).is_some() {
                    return Err(damaged(&topic::key(number), &Damage::Value));
                }
                self.topics.insert(number, broker.add_topic(number, record));
            } else if let Some(collections) = &self.collections {
                let Some((number, record)) = records.durables.pop_first() else {
                    let most = BUILT_MAX - restored;
                    let sessions = broker.restore_mqtt(&mut records.mqtt, most);
                    return Ok(sessions.map_err(|key| damaged(&key, &Damage::Value))? < most);
                };
                let marks = records.marks.remove(&number).unwrap_or_default();
                let topic = self.topics.get(&record.topic).copied();
                broker.restore_durable((number, record), (topic, collections), marks)?;
            } else {
                broker.restore_history();
                let collections = std::mem::take(&mut records.collections);
                self.collections = Some(broker.restore_collections(collections)?);
            }
        }
        Ok(false)
    }
}

/// The store holds something that no broker wrote so.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum BootError {
    /// A record does not parse.
    #[error("the stored record under key {key:02x?} is damaged: {reason}")]
    Damaged {
        /// Its key.
        key: Bytes,
        /// What is wrong.
        reason: String,
    },
    /// A later build wrote it.
    #[error(
        "the store has format {found}, but this version supports format {known}: run the version that wrote it, or a later one"
    )]
    NewerFormat {
        /// Its format.
        found: u32,
        /// Ours.
        known: u32,
    },
    /// A durable subscription without its topic.
    #[error("durable subscription {durable} belongs to topic {topic}, which has no record")]
    TopicMissing {
        /// Its number.
        durable: u32,
        /// The number of the topic.
        topic: u32,
    },
}

impl Broker {
    fn new(epoch: u64, boot: &mut Boot) -> Self {
        let (mut limits, records) = (boot.limits.clone(), &mut boot.records);
        let mut duplicates = std::mem::replace(&mut boot.duplicates, Duplicates::new(&limits));
        duplicates.restore_slots(std::mem::take(&mut records.slots));
        records.lift_topics();
        limits.policies.adapt_to(&limits.permissions);
        let mut outbox = Outbox::new();
        let mut broker = Self {
            epoch,
            ids: Ids {
                broker: records.id.take(),
                messages: 0,
                sends: 0,
            },
            formats: Formats::new(boot.format, &mut outbox.encoder),
            now_ms: 0,
            feeds: Slab::new(),
            topics: Slab::new(),
            queues_by_name: Names::new(),
            topics_by_name: Names::new(),
            temporaries: Temporaries::new(),
            advisories: Advisories::default(),
            network: Network::default(),
            mqtt: Mqtt::default(),
            numbers: free_numbers(records),
            listeners: Listeners::default(),
            clients: Clients::new(epoch),
            transactions: Slab::new(),
            branches: Branches::default(),
            staging: Staging::default(),
            transfers: Transfers::new(epoch, records.bodies.last_id()),
            outbox,
            memory: Memory::default(),
            flow: Flow::default(),
            producers: Producers::default(),
            quotas: QuotaUsage::default(),
            reached: ReachedLimits::default(),
            duplicates,
            discards: Discards::default(),
            agenda: Agenda::new(std::mem::take(&mut records.scheduled)),
            spills: Spills::default(),
            eviction: Eviction::default(),
            traffic: Traffic::default(),
            admin: Admin::new(
                std::mem::take(&mut records.imports),
                std::mem::take(&mut records.definitions),
            ),
            loads: Loads::default(),
            consumer_queues: ConsumerQueues::default(),
            dispatcher: Dispatcher::default(),
            durables: DurableSubscriptions::default(),
            expiry: Expiry::default(),
            history: std::mem::take(&mut records.history),
            idle: IdleFeeds::default(),
            redeliveries: Redeliveries::default(),
            shared: SharedSubscriptions::default(),
            slow: SlowConsumers::default(),
            spans: Spans::default(),
            sweeps: Sweeps::default(),
            limits,
        };
        broker.outbox.encoder.bodies = std::mem::take(&mut records.bodies);
        broker
            .flow
            .ledger
            .budgets
            .configure(&broker.limits.policies);
        broker
    }

    fn restore_rest(&mut self, records: Records) -> Result<(), BootError> {
        self.restore_site(records.site);
        self.restore_branches(records.branches, records.staged)?;
        self.restore_failures(records.failures, records.parked);
        self.restore_network(records.network);
        self.note_listened();
        self.assign_id();
        self.create_startup_destinations();
        Ok(())
    }

    fn restore_durable(
        &mut self,
        (number, mut record): (u32, durable::Record),
        (topic, collections): (Option<Key<Topic>>, &BTreeMap<u32, Key<Collection>>),
        marks: Marks,
    ) -> Result<(), BootError> {
        let topic = topic.ok_or(BootError::TopicMissing {
            durable: number,
            topic: record.topic,
        })?;
        let key = durable::key(number);
        let damaged = || damaged(&key, &Damage::Value);
        if record.collection.is_some() {
            // Earlier builds wrote that of the whole into each part.
            record.selector.clear();
        }
        let collection = match record.collection {
            None => None,
            Some(collection) => Some(*collections.get(&collection).ok_or_else(damaged)?),
        };
        let is_taken = match collection {
            None => {
                let name = (record.client_id.clone(), record.name.clone());
                self.durables.by_name.contains_key(&name)
            }
            Some(key) => self.durables.collections[key].parts.contains_key(&topic),
        };
        if is_taken {
            return Err(damaged());
        }
        let beside = Beside {
            marks,
            selector: match collection {
                None => stored_selector(&key, &record.selector, record.activemq_selector)?,
                Some(key) => self.durables.collections[key].selector.clone(),
            },
            collection,
        };
        self.add_durable(number, record, topic, beside);
        Ok(())
    }

    fn restore_collections(
        &mut self,
        records: BTreeMap<u32, collection::Record>,
    ) -> Result<BTreeMap<u32, Key<Collection>>, BootError> {
        let mut collections = BTreeMap::new();
        for (number, record) in records {
            let key = collection::key(number);
            let selector = stored_selector(&key, &record.selector, record.activemq_selector)?;
            let added = self.add_collection(number, record, selector);
            let added = added.map_err(|damage| damaged(&key, &damage))?;
            collections.insert(number, added);
        }
        Ok(collections)
    }

    pub(super) fn add_queue(&mut self, number: u32, record: queue::Record) -> Key<Feed> {
        let bytes = record.bytes;
        self.quotas.add_destination(&record.quota_accounts);
        let name: Arc<str> = record.name.as_str().into();
        let mut policy = self.policy(DestinationKind::Queue, &record.name);
        if record.is_mqtt {
            policy = policy.for_mqtt_queue();
            self.mqtt.queues += 1;
        }
        let policy = self.limits.policies.share(policy);
        let never_expires = record.never_expires;
        let cursors = Cursors {
            from: record.head,
            next: record.next_sequence,
            dispatched: record.dispatched,
        };
        let owner = Owner::Queue(Queue {
            record,
            volatile_depth: 0,
        });
        let mut feed = Feed::new(Log::Queue(number), (number, owner), policy, cursors);
        if never_expires {
            feed.backlog.sweep_due_ms = u64::MAX;
        }
        let key = self.feeds.insert(feed);
        self.count_destination(Target::Queue(key), (DestinationKind::Queue, &name), bytes);
        self.index_consumer_queue(key, &name);
        self.queues_by_name.insert(name, key);
        key
    }

    fn policy(&self, kind: DestinationKind, name: &str) -> Arc<Policy> {
        self.limits.policies.of(Address { kind, name })
    }

    pub(super) fn add_topic(&mut self, number: u32, record: topic::Record) -> Key<Topic> {
        let bytes = record.bytes;
        self.quotas.add_destination(&record.quota_accounts);
        let name: Arc<str> = record.name.as_str().into();
        self.advisories.topic_made(&record.name);
        let policy = self.policy(DestinationKind::Topic, &record.name);
        let policy = self.limits.policies.share(policy);
        let key = self.topics.insert(Topic::new(number, record, policy));
        self.count_destination(Target::Topic(key), (DestinationKind::Topic, &name), bytes);
        self.topics_by_name.insert(name, key);
        key
    }

    fn count_destination(
        &mut self,
        target: Target,
        (kind, name): (DestinationKind, &str),
        bytes: u64,
    ) {
        self.flow.stored_bytes += bytes;
        let budgets = &mut self.flow.ledger.budgets;
        budgets.join(target, Address { kind, name }, bytes);
    }

    fn restore_accounts(&mut self, records: BTreeMap<u64, account::Record>) {
        let queues = self
            .feeds
            .iter()
            .filter(|(_, feed)| feed.charged_bytes() > 0);
        let mut holders: BTreeMap<_, _> = queues
            .map(|(key, it)| {
                (
                    Some(it.number),
                    (Holder::Queue(key, it.number), it.charged_bytes()),
                )
            })
            .collect();
        holders.insert(None, (Holder::Schedule, self.agenda.totals.charged_bytes));
        self.flow.ledger.restore(self.epoch, records, &holders);
    }

    pub(super) fn add_durable(
        &mut self,
        number: u32,
        record: durable::Record,
        topic: Key<Topic>,
        beside: Beside,
    ) -> Key<Feed> {
        let Beside {
            mut marks,
            selector,
            collection,
        } = beside;
        let name = (record.client_id.clone(), record.name.clone());
        let log = Log::Topic(self.topics[topic].number);
        let next = self.topics[topic].record.next_sequence;
        let cursors = Cursors {
            from: record.acknowledged,
            next,
            dispatched: record.dispatched.min(next),
        };
        let listened = record.dispatched > next;
        marks.drop_below(record.acknowledged);
        if record.pending.is_none() || self.topics[topic].record.messages.is_none() {
            self.request_recount(topic);
        }
        let durable = Durable {
            record,
            topic,
            collection,
            marks,
            volatile_depth: 0,
            selector: selector.clone(),
        };
        let (is_selective, is_named) = (durable.is_selective(), self.names_topic(&durable));
        if collection.is_none() {
            self.memory.selectors += Selector::bytes(durable.selector.as_ref());
        }
        let owner = Owner::Durable(durable);
        let policy = Arc::clone(&self.topics[topic].policy);
        let feed = Feed::new(log, (number, owner), policy, cursors);
        let key = self.feeds.insert(feed);
        let lowest = self.feeds[key].backlog.lowest(next);
        if let Some(collection) = collection {
            self.durables.collections[collection]
                .parts
                .insert(topic, key);
            self.listeners.joined += 1;
        } else {
            self.durables
                .by_name
                .insert(name.clone(), DurableKey::ToOne(key));
            self.announce_durable(&name);
        }
        let topic = &mut self.topics[topic];
        topic.holders += usize::from(is_named);
        topic.durables.insert(key, lowest);
        if is_selective {
            topic.durables.set_selective(key, selector.as_ref());
        } else {
            topic.durables.set_unselective(key);
        }
        if is_selective && lowest == next {
            topic.awake.push(key, selector.as_ref());
            if topic.seen < next {
                // Uncommitted messages from before its creation must not count as skipped.
                topic.awake.pin(key);
            }
        }
        if listened {
            self.durables.listened.push(key);
        }
        key
    }
}

/// What belongs to a durable subscription beside its record.
#[derive(Debug)]
pub(super) struct Beside {
    pub(super) marks: Marks,
    pub(super) selector: Option<Arc<Selector>>,
    /// If it is a part of one.
    pub(super) collection: Option<Key<Collection>>,
}

/// That of a durable subscription whose record has this key, if it has one.
fn stored_selector(
    key: &[u8],
    text: &str,
    is_activemq: bool,
) -> Result<Option<Arc<Selector>>, BootError> {
    let dialect = if is_activemq {
        Compatibility::ActiveMq
    } else {
        Compatibility::Native
    };
    let selector = Selector::parse_in(text, StringNumbers::Keep, dialect);
    let selector = selector.map_err(|error| damaged(key, &error))?;
    Ok(selector.map(Arc::new))
}

fn damaged(key: &[u8], reason: &impl ToString) -> BootError {
    BootError::Damaged {
        key: Bytes::copy_from_slice(key),
        reason: reason.to_string(),
    }
}

#[cfg(test)]
mod tests;
