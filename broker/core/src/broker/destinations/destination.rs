//! Queues and topics come to be when they are first named.

use crate::api::address::{Address, DestinationKind};
use crate::api::admin::Destination;
use crate::api::refusal::Refusal;
use crate::broker::Broker;
use crate::broker::advisory::Change;
use crate::compatibility::Difference;
use crate::keyspace::{queue, topic};
use crate::pattern::is_wild;
use crate::state::outbox::Safe;
use crate::state::queue::feed::Feed;
use crate::state::topic::Topic;
use crate::state::transaction::Target;
use crate::util::slab::Key;

impl Broker {
    pub(in crate::broker) fn parse<'a>(&self, text: &'a str) -> Result<Address<'a>, Refusal> {
        Address::parse(text, self.name_limit(text))
    }

    /// The destination of this address; made if it is new.
    pub(in crate::broker) fn target(&mut self, address: Address<'_>) -> Result<Target, Refusal> {
        match address.kind {
            DestinationKind::Queue => self.queue(address.name).map(Target::Queue),
            DestinationKind::Topic => self.topic(address.name).map(Target::Topic),
        }
    }

    pub(in crate::broker) fn queue(&mut self, name: &str) -> Result<Key<Feed>, Refusal> {
        if let Some(key) = self.queues_by_name.get(name) {
            if self.is_hidden(Target::Queue(key)) {
                return Err(Refusal::WrongKind {
                    address: format!("/queue/{name}"),
                    reason: "it belongs to an MQTT session; `replicamq queue browse` shows its messages",
                });
            }
            self.feeds[key].rest.end();
            self.spare(Target::Queue(key))?;
            return Ok(key);
        }
        self.check_destinations()?;
        let kind = DestinationKind::Queue;
        self.check_permitted(Address { kind, name })?;
        let accounts = self.quotas.check_creation(Address { kind, name })?;
        self.check_matching_destinations(Address { kind, name })?;
        self.check_welcome(Address { kind, name })?;
        self.admit_name(name)?;
        let key = self.make_queue_for(name, accounts);
        self.spare(Target::Queue(key))?;
        Ok(key)
    }

    /// Nothing is stored until the queue gets a message to store, unless it is there to stay.
    pub(in crate::broker) fn make_queue(&mut self, name: &str) -> Key<Feed> {
        self.make_queue_for(name, Vec::new())
    }

    fn make_queue_for(&mut self, name: &str, quota_accounts: Vec<String>) -> Key<Feed> {
        let number = self.numbers.queue;
        self.numbers.queue += 1;
        let record = queue::Record {
            name: name.to_owned(),
            quota_accounts,
            sized_from: Some(0),
            ..queue::Record::default()
        };
        let key = self.add_queue(number, record);
        if !is_wild(name) {
            self.welcome_queue(key, name);
            self.route_new(Target::Queue(key));
        }
        let feed = &mut self.feeds[key];
        if feed.policy.is_lasting() || self.limits.compatibility.selects(Difference::EmptyQueue) {
            self.outbox.touch_feed(key, feed);
        }
        self.tell_destination(Target::Queue(key), Change::Made);
        key
    }

    /// A consumer of a queue that is there to stay counts on it from now on, also if nothing
    /// is in it and this master dies.
    pub(in crate::broker) fn safe_queue(&self, key: Key<Feed>) -> Safe {
        let feed = &self.feeds[key];
        if feed.policy.is_lasting() {
            Safe::Committed(feed.last_batch)
        } else {
            Safe::Now
        }
    }

    pub(in crate::broker) fn topic(&mut self, name: &str) -> Result<Key<Topic>, Refusal> {
        if let Some(key) = self.topics_by_name.get(name) {
            self.topics[key].rest.end();
            self.spare(Target::Topic(key))?;
            return Ok(key);
        }
        self.check_destinations()?;
        let kind = DestinationKind::Topic;
        self.check_permitted(Address { kind, name })?;
        let accounts = self.quotas.check_creation(Address { kind, name })?;
        self.check_matching_destinations(Address { kind, name })?;
        self.check_welcome(Address { kind, name })?;
        self.admit_name(name)?;
        let key = self.make_topic_for(name, accounts);
        self.spare(Target::Topic(key))?;
        Ok(key)
    }

    pub(in crate::broker) fn make_topic(&mut self, name: &str) -> Key<Topic> {
        self.make_topic_for(name, Vec::new())
    }

    fn make_topic_for(&mut self, name: &str, quota_accounts: Vec<String>) -> Key<Topic> {
        let number = self.numbers.free_topics.pop().unwrap_or_else(|| {
            self.numbers.topic += 1;
            self.numbers.topic - 1
        });
        let record = topic::Record {
            name: name.to_owned(),
            quota_accounts,
            messages: Some(0),
            ..topic::Record::default()
        };
        let key = self.add_topic(number, record);
        self.topics[key].is_stored = false;
        self.eviction.note_name(key, name);
        self.welcome_topic(key, name);
        self.route_new(Target::Topic(key));
        self.store_lasting_topic(key);
        self.tell_destination(Target::Topic(key), Change::Made);
        key
    }

    /// Under permission rules a lasting topic must survive a failover: its users may be unable to create it.
    pub(in crate::broker) fn store_lasting_topic(&mut self, key: Key<Topic>) {
        if !self.limits.permissions.is_empty() && self.topics[key].policy.is_lasting() {
            self.outbox.touch_topic(key, &mut self.topics);
        }
    }

    /// Refuses the address of a queue that does not exist.
    pub(in crate::broker) fn check_queue_exists(
        &self,
        address: Address<'_>,
    ) -> Result<(), Refusal> {
        if address.kind == DestinationKind::Topic || self.queues_by_name.get(address.name).is_some()
        {
            return Ok(());
        }
        self.check_permitted(address)?;
        Err(Refusal::QueueUnknown {
            address: address.to_string(),
        })
    }

    /// Enforces `matching_destinations_max`. Advisory topics are neither limited nor counted.
    fn check_matching_destinations(&self, address: Address<'_>) -> Result<(), Refusal> {
        let limit = self.limits.policies.destination_limit(address);
        let Some((pattern, limit)) = limit.filter(|_| !address.is_advisory_topic()) else {
            return Ok(());
        };
        let (kind, prefix) = (address.kind, pattern.prefix());
        let counts =
            |name: &str| pattern.matches(name) && !Address { kind, name }.is_advisory_topic();
        let count = match address.kind {
            DestinationKind::Queue => {
                let queues = self.visible_queues().beginning_with(&prefix);
                queues.filter(|(name, _)| counts(name)).count()
            }
            DestinationKind::Topic => {
                let topics = self.topics_by_name.beginning_with(&prefix);
                topics.filter(|(name, _)| counts(name)).count()
            }
        };
        if count < limit {
            return Ok(());
        }
        Err(Refusal::LimitReached {
            what: "the number of destinations that match this policy",
            limit: limit as u64,
            cure: "delete unused ones, or raise matching_destinations_max",
        })
    }

    pub(in crate::broker) fn check_deletable(&self, address: Address<'_>) -> Result<(), Refusal> {
        if !self.limits.policies.of(address).create_destinations {
            return Err(Refusal::WrongKind {
                address: address.to_string(),
                reason: "its policy does not allow clients to create or delete it (create_destinations)",
            });
        }
        Ok(())
    }

    /// Whether whoever names it may make it.
    pub(in crate::broker) fn check_permitted(&self, address: Address<'_>) -> Result<(), Refusal> {
        if self.limits.policies.of(address).create_destinations {
            return Ok(());
        }
        Err(Refusal::DestinationUnknown {
            address: address.to_string(),
        })
    }

    /// Finds or creates a destination that a policy names. `create_destinations` and permissions restrict only clients.
    pub(in crate::broker) fn configured_target(
        &mut self,
        address: Address<'_>,
    ) -> Result<Target, Refusal> {
        if self.named_target(address.kind, address.name).is_some() {
            return self.target(address);
        }
        self.ensure(&Destination {
            kind: address.kind,
            name: address.name.to_owned(),
        })
    }

    /// Creates the missing destinations with `create_at_startup`. One that a limit or the keyspace format
    /// does not allow is left to its first client, which gets the refusal.
    pub(in crate::broker) fn create_startup_destinations(&mut self) {
        for (kind, name) in self.limits.policies.startup_destinations() {
            drop(self.configured_target(Address { kind, name: &name }));
        }
        self.evict_destinations();
    }
}
