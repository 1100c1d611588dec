//! Temporary queues and topics: they belong to a connection, which alone receives from them, and go
//! with it. Nothing of them is ever stored.
//!
//! Their owner names them as it likes (`/temp-queue/x`). Whoever gets a message with such a `reply-to`
//! finds a name there that is unique, so that nobody answers to the next one of that name. Clients of
//! JMS make unique names by themselves, and ask for the destination first (`temp-queue://x`).

mod awaited;

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;

use replicamq_proto::store::v1::Message;

use crate::api::address::{Address, DestinationKind};
use crate::api::audit::ClientAction;
use crate::api::command::Subscribe;
use crate::api::effect::Effect;
use crate::api::refusal::Refusal;
use crate::broker::Broker;
use crate::broker::access::authorize_temporary;
use crate::broker::advisory::Change;
use crate::broker::inbound::route::Route;
use crate::broker::subscriptions::subscribe::mismatch;
use crate::keyspace::message::Log;
use crate::keyspace::{queue, topic};
use crate::policy::quota::Resource;
use crate::selector::Selector;
use crate::state::connection::{Connection, Source};
use crate::state::discard::DiscardReason;
use crate::state::network::destination::Destination;
use crate::state::queue::feed::{Cursors, Feed, Owner, Queue};
use crate::state::topic::Topic;
use crate::state::transaction::Target;
use crate::util::slab::Key;
use awaited::Awaited;

/// No stored destination has this number.
const NUMBER: u32 = u32::MAX;
const REPLY_TO: &str = "reply-to";
/// What only an owner writes.
const OWN: &str = "/temp-";

/// As its owner writes it, as all others do, and as JMS clients do.
const PREFIXES: [(DestinationKind, [&str; 3]); 2] = [
    (
        DestinationKind::Queue,
        ["/temp-queue/", "/remote-temp-queue/", "temp-queue://"],
    ),
    (
        DestinationKind::Topic,
        ["/temp-topic/", "/remote-temp-topic/", "temp-topic://"],
    ),
];

/// A temporary destination as a client writes it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::broker) struct Written<'a> {
    kind: DestinationKind,
    name: &'a str,
    /// Its owner speaks.
    is_own: bool,
}

impl<'a> Written<'a> {
    /// None if the address is that of another destination.
    pub(in crate::broker) fn parse(text: &'a str) -> Option<Self> {
        PREFIXES.into_iter().find_map(|(kind, [own, others, jms])| {
            let of_own = text.strip_prefix(own).map(|name| (name, true));
            let of_others = || text.strip_prefix(others).or_else(|| text.strip_prefix(jms));
            let (name, is_own) = of_own.or_else(|| of_others().map(|name| (name, false)))?;
            Some(Self { kind, name, is_own })
        })
    }

    pub(in crate::broker) fn destination(self) -> Destination {
        Destination {
            kind: self.kind,
            is_temporary: true,
            name: self.name.into(),
        }
    }

    pub(in crate::broker) fn address(self) -> Address<'a> {
        let Self { kind, name, .. } = self;
        Address { kind, name }
    }

    pub(in crate::broker) fn url(self) -> String {
        jms_address(self)
    }
}

pub(in crate::broker) fn is_temporary(address: &str) -> bool {
    Written::parse(address).is_some()
}

/// One of them.
#[derive(Debug)]
struct Temporary {
    target: Target,
    /// None as long as it is awaited, or if its owner is on another broker.
    owner: Option<Key<Connection>>,
    /// As its owner writes it.
    address: String,
}

/// All of them, by the address that others write.
#[derive(Debug)]
pub(in crate::broker) struct Temporaries {
    by_address: BTreeMap<String, Temporary>,
    /// None once nobody is waited for any more.
    awaited: Option<Awaited>,
}

impl Temporaries {
    /// Those of a new master: none yet.
    pub(in crate::broker) fn new() -> Self {
        Self {
            by_address: BTreeMap::new(),
            awaited: Some(Awaited::default()),
        }
    }
}

impl Broker {
    /// Where a send goes. None if that is gone: who asked does not wait for an answer any more, and
    /// who answers did nothing wrong.
    pub(in crate::broker) fn route_to_temporary(&mut self, text: &str) -> Option<Route> {
        let name = Written::parse(text)?;
        let address = others_address(name.kind, name.name);
        if !self.temporaries.by_address.contains_key(&address) {
            self.await_owner(name, &address);
        }
        let temporary = self.temporaries.by_address.get(&address)?;
        Some(Route {
            temporary: Some(temporary.address.clone()),
            ..Route::to(temporary.target, Vec::new())
        })
    }

    /// Whether a message can be sent there.
    pub(in crate::broker) fn check_address(&self, text: &str) -> Result<(), Refusal> {
        if !is_temporary(text) {
            self.parse(text)?;
        }
        Ok(())
    }

    /// Where the messages of a new consumer will come from.
    pub(in crate::broker) fn temporary_source(
        &mut self,
        connection: Key<Connection>,
        subscribe: &Subscribe,
        name: Written<'_>,
        selector: Option<&Arc<Selector>>,
    ) -> Result<Source, Refusal> {
        let wrong = |reason| {
            Err(Refusal::WrongKind {
                address: subscribe.destination.clone(),
                reason,
            })
        };
        let address = self.temporary(connection, name)?;
        let temporary = self.temporaries.by_address.get(&address);
        let own = temporary.filter(|temporary| temporary.owner == Some(connection));
        let Some(temporary) = own else {
            return wrong(
                "only the connection that created a temporary destination can consume from it",
            );
        };
        if subscribe.durable.is_some() {
            return wrong("a subscription to a temporary destination cannot be durable");
        }
        if let Some(reason) = mismatch(name.kind, subscribe) {
            return wrong(reason);
        }
        match (temporary.target, &subscribe.shared) {
            (Target::Queue(queue), _) if subscribe.browse => Ok(Source::Browse(queue)),
            (Target::Queue(queue), _) => Ok(Source::Feed(queue)),
            (Target::Topic(topic), None) => Ok(Source::Topic(topic)),
            (Target::Topic(topic), Some(shared)) => {
                let shared =
                    self.shared_name(connection, (subscribe.client_id.as_deref(), shared))?;
                self.join_shared(shared, topic, selector)
            }
        }
    }

    /// A message names the temporary destinations of its sender so that everybody understands it.
    pub(in crate::broker) fn name_own(
        &mut self,
        connection: Key<Connection>,
        message: &mut Message,
    ) -> Result<(), Refusal> {
        let headers = message.headers.iter_mut();
        let replies = headers.filter(|header| header.name == REPLY_TO);
        let addresses = replies.map(|header| &mut header.value);
        for address in addresses.chain([&mut message.destination]) {
            if address.starts_with(OWN)
                && let Some(name) = Written::parse(address)
            {
                *address = self.temporary(connection, name)?;
            }
        }
        Ok(())
    }

    /// The address that others write. What is the connection's own is made if it is new.
    fn temporary(
        &mut self,
        connection: Key<Connection>,
        Written { kind, name, is_own }: Written<'_>,
    ) -> Result<String, Refusal> {
        self.parse(name)?;
        if !is_own {
            return Ok(others_address(kind, name));
        }
        let unique = format!("{}:{name}", self.connection_name(connection));
        let address = others_address(kind, &unique);
        let known = self.temporaries.by_address.get(&address);
        match known.and_then(|known| known.owner) {
            None => {
                let owners = format!("/temp-{}/{name}", kind.as_str());
                self.make_temporary(connection, (kind, unique), owners)?;
            }
            // A connection that guessed the name would get this one's replies.
            Some(owner) if owner != connection => {
                let reason = "another connection created it";
                return Err(Refusal::WrongKind { address, reason });
            }
            Some(_) => {}
        }
        Ok(address)
    }

    /// Its owner asks for it. Written as JMS clients do, it has a name that is unique already.
    pub(in crate::broker) fn create_temporary(
        &mut self,
        connection: Key<Connection>,
        name: Written<'_>,
    ) -> Result<(), Refusal> {
        let address = self.temporary(connection, name)?;
        match self.temporaries.by_address.get(&address) {
            Some(known) if known.owner == Some(connection) => Ok(()),
            Some(known) if known.owner.is_some() => Err(Refusal::WrongKind {
                address,
                reason: "another connection created it",
            }),
            _ => {
                let owners = jms_address(name);
                self.make_temporary(connection, (name.kind, name.name.to_owned()), owners)
            }
        }
    }

    /// Deletes a temporary destination, if it exists, and ends its consumers: the C++ client closes
    /// them without telling the broker.
    pub(in crate::broker) fn delete_temporary(
        &mut self,
        connection: Key<Connection>,
        name: Written<'_>,
        effects: &mut Vec<Effect>,
    ) -> Result<(), Refusal> {
        let address = if name.is_own {
            let unique = format!("{}:{}", self.connection_name(connection), name.name);
            others_address(name.kind, &unique)
        } else {
            others_address(name.kind, name.name)
        };
        let Some(known) = self.temporaries.by_address.get(&address) else {
            return Ok(());
        };
        if known.owner != Some(connection) {
            return Err(Refusal::WrongKind {
                address,
                reason: "only the connection that created a temporary destination can delete it",
            });
        }
        let target = known.target;
        // Nobody else receives from it.
        let owner = &self.clients.connections[connection];
        let mut consumers: Vec<_> = owner.subscriptions.values().copied().collect();
        let shares: Vec<_> = match target {
            Target::Topic(topic) => self.topics[topic].shared.iter().copied().collect(),
            Target::Queue(_) => Vec::new(),
        };
        consumers.retain(|key| {
            let source = self.clients.subscriptions[*key].source;
            source.is_of(target) || matches!(source, Source::Feed(feed) if shares.contains(&feed))
        });
        for key in consumers {
            self.end_drain(key, effects);
            let subscription = &self.clients.subscriptions[key];
            effects.push(Effect::Refused {
                connection: subscription.connection_id,
                receipt: None,
                refusal: Refusal::DestinationDeleted {
                    subscription: subscription.id,
                    address: address.clone(),
                },
            });
            self.end_subscription(key);
        }
        for feed in shares {
            self.bury_shared(feed);
        }
        self.clients.connections[connection]
            .temporaries
            .remove(&address);
        self.update_quota_usage(connection);
        self.forget_temporaries([address]);
        self.unblock(connection, effects);
        Ok(())
    }

    /// `address`: as its owner writes it.
    fn make_temporary(
        &mut self,
        connection: Key<Connection>,
        (kind, name): (DestinationKind, String),
        address: String,
    ) -> Result<(), Refusal> {
        if let Some(rights) = &self.clients.connections[connection].rights {
            let (name, is_own) = (name.as_str(), true);
            authorize_temporary(rights, ClientAction::Create, Written { kind, name, is_own })?;
        }
        self.quotas.check(connection, Resource::Destinations, 1)?;
        let others = others_address(kind, &name);
        let owned = &mut self.clients.connections[connection].temporaries;
        let limit = self.limits.connection_temporaries_max;
        if owned.len() >= limit {
            return Err(Refusal::LimitReached {
                what: "the number of temporary destinations on this connection",
                limit: limit as u64,
                cure: "delete unused ones, reuse one for many replies, or raise connection_temporaries_max",
            });
        }
        let limit = limit.max(self.limits.temporaries_max);
        if self.temporaries.by_address.len() >= limit {
            return Err(Refusal::LimitReached {
                what: "the number of temporary destinations",
                limit: limit as u64,
                cure: "close the connections that do not delete theirs",
            });
        }
        owned.insert(others.clone());
        self.update_quota_usage(connection);
        let awaited = self.temporaries.by_address.remove(&others);
        let target = match &awaited {
            Some(awaited) => awaited.target,
            None => self.make_target(kind, name),
        };
        let temporary = Temporary {
            target,
            owner: Some(connection),
            address,
        };
        self.temporaries
            .by_address
            .insert(others.clone(), temporary);
        self.note_temporary(&others);
        if awaited.is_none() {
            self.tell_destination(target, Change::Made);
        }
        Ok(())
    }

    fn make_target(&mut self, kind: DestinationKind, name: String) -> Target {
        match kind {
            DestinationKind::Queue => {
                let record = queue::Record {
                    name,
                    ..queue::Record::default()
                };
                let owner = Owner::Queue(Queue {
                    record,
                    volatile_depth: 0,
                });
                let policy = self.limits.policies.of_temporary(kind);
                let feed = Feed::new(Log::Queue(NUMBER), (NUMBER, owner), policy, Cursors::NONE);
                Target::Queue(self.feeds.insert(feed))
            }
            DestinationKind::Topic => {
                let record = topic::Record {
                    name,
                    ..topic::Record::default()
                };
                let topic = Topic::new(NUMBER, record, self.limits.policies.of_temporary(kind));
                Target::Topic(self.topics.insert(topic))
            }
        }
    }

    /// Their connection is done with them, and their consumers are gone.
    pub(in crate::broker) fn forget_temporaries(
        &mut self,
        owned: impl IntoIterator<Item = String>,
    ) {
        for address in owned {
            let temporary = self.temporaries.by_address.remove(&address);
            let target = temporary.expect("a connection knows its own").target;
            self.end_forwarding(target);
            self.note_temporary(&address);
            self.await_no_more(address);
            self.tell_destination(target, Change::Gone);
            match target {
                Target::Queue(key) => {
                    let depth = self.feeds[key].depth();
                    self.count_discards(DiscardReason::TemporaryGone, depth, target);
                    let feed = self
                        .feeds
                        .remove(key)
                        .expect("it lives with its connection");
                    // Wherever they are: some may wait for their redelivery.
                    self.memory.volatile -= feed.volatile_bytes;
                    self.flow.free_volatile(key);
                }
                Target::Topic(key) => {
                    self.wake_spill_producers(key);
                    let topic = self.topics.remove(key);
                    let topic = topic.expect("it lives with its connection");
                    topic.recovery.drop_from(&mut self.memory);
                }
            }
        }
    }

    pub(in crate::broker) fn temporary_targets(&self, kind: DestinationKind) -> Vec<Target> {
        self.temporaries_after(kind, "").collect()
    }

    /// The temporary destinations of one kind whose names follow `name`.
    pub(in crate::broker) fn temporaries_after(
        &self,
        kind: DestinationKind,
        name: &str,
    ) -> impl Iterator<Item = Target> {
        let range = (Excluded(others_address(kind, name)), Unbounded);
        let targets = self
            .temporaries
            .by_address
            .range(range)
            .map(|(_, one)| one.target);
        targets.take_while(move |target| self.address(*target).kind == kind)
    }

    pub(in crate::broker) fn named_temporary(
        &self,
        kind: DestinationKind,
        name: &str,
    ) -> Option<Target> {
        self.temporary_target(&others_address(kind, name))
    }

    /// By the address that others write.
    pub(in crate::broker) fn temporary_target(&self, address: &str) -> Option<Target> {
        Some(self.temporaries.by_address.get(address)?.target)
    }

    pub(in crate::broker) fn temporary_owner(&self, address: &str) -> Option<Key<Connection>> {
        self.temporaries.by_address.get(address)?.owner
    }

    /// Whether it is one of them, or was.
    pub(in crate::broker) fn is_temporary(&self, target: Target) -> bool {
        match target {
            Target::Queue(key) => self.feeds.get(key).is_none_or(|feed| feed.number == NUMBER),
            Target::Topic(key) => self
                .topics
                .get(key)
                .is_none_or(|topic| topic.number == NUMBER),
        }
    }

    /// Its own, or one that is unique in the cluster, for ever.
    pub(in crate::broker) fn connection_name(&self, connection: Key<Connection>) -> String {
        let known = &self.clients.connections[connection];
        let own = known.name.clone();
        own.unwrap_or_else(|| self.unique_id(known.id.0))
    }
}

fn others_address(kind: DestinationKind, name: &str) -> String {
    format!("/remote-temp-{}/{name}", kind.as_str())
}

/// As clients of JMS write it.
fn jms_address(Written { kind, name, .. }: Written<'_>) -> String {
    format!("temp-{}://{name}", kind.as_str())
}
