//! Connections and their subscriptions.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use replicamq_proto::store::v1::Message;

use crate::api::address::{ADVISORIES, Address};
use crate::api::command::{AcknowledgeMode, Credit, Peer, Subscribe};
use crate::api::ids::{ConnectionId, DeliveryId, Receipt, SubscriptionId, TransactionId};
use crate::policy::pending_max::PendingLimits;
use crate::policy::permission::Rights;
use crate::selector::{Selector, wants};
use crate::state::connection::behavior::Behavior;
use crate::state::connection::bundle::Bundle;
use crate::state::connection::flow::Waiting;
use crate::state::connection::origin::Origin;
use crate::state::connection::pending::Pending;
use crate::state::connection::prefetch::PrefetchPolicy;
use crate::state::entry::{Entry, Memory};
use crate::state::mqtt::Session;
use crate::state::network::stream::Stream;
use crate::state::queue::feed::{Feed, Lane};
use crate::state::topic::Topic;
use crate::state::transaction::{Target, Transaction};
use crate::state::usage::ConsumerUsage;
use crate::util::ring::Standing;
use crate::util::slab::{Key, Slab};

pub(crate) mod behavior;
mod broken;
pub(crate) mod bundle;
pub(crate) mod crashes;
pub(crate) mod ends;
pub(crate) mod flow;
pub(crate) mod holder;
pub(crate) mod origin;
mod outstanding;
pub(crate) mod pacing;
pub(crate) mod pending;
pub(crate) mod prefetch;
pub(crate) mod ranges;
mod room;
mod share;
mod throughput;

use room::Turn;

pub(crate) use room::Room;

/// Deliveries of one master have numbers of so many bits, behind the last ones of its epoch: a client that
/// acknowledges what an earlier master delivered never means another message.
const DELIVERY_BITS: u32 = 40;
/// Clients of JMS know them as positive numbers of 64 bits.
const EPOCH_MAX: u64 = (1 << (63 - DELIVERY_BITS)) - 1;

/// A client's session.
#[derive(Debug)]
pub(crate) struct Connection {
    pub(crate) id: ConnectionId,
    pub(crate) client_id: Option<String>,
    /// Its own name, if it has one.
    pub(crate) name: Option<String>,
    pub(crate) peer: Peer,
    pub(crate) behavior: Behavior,
    /// `None` if no permission rules restrict it.
    pub(crate) rights: Option<Arc<Rights>>,
    pub(crate) origin: Origin,
    /// Its session, if it is an MQTT connection that has opened one.
    pub(crate) mqtt: Option<Key<Session>>,
    pub(crate) connected_ms: u64,
    pub(crate) subscriptions: BTreeMap<SubscriptionId, Key<Subscription>>,
    /// How many of them get only advisories.
    pub(crate) advisory_subscriptions: usize,
    pub(crate) transactions: BTreeMap<TransactionId, Key<Transaction>>,
    /// Branches that it began and does no more in, until they are prepared or over.
    pub(crate) left: BTreeSet<Key<Transaction>>,
    /// The addresses of its temporary destinations, as others write them.
    pub(crate) temporaries: BTreeSet<String>,
    /// Delivered to it and not acknowledged.
    pub(crate) outstanding: usize,
    /// Bytes of those that lie ready in its client, as far as is known.
    pub(crate) ahead_bytes: usize,
    /// At which look for a [`Standstill`] something came back last.
    acknowledged_at: u64,
    /// Its subscriptions that wait for acknowledgements, because of bytes, in the order of their turns.
    blocked: BTreeMap<Turn, Key<Subscription>>,
    /// Its turn among those that wait for others' acknowledgements, if it is one.
    starved: Option<Turn>,
    /// The last batch with something that it asked for.
    pub(crate) last_batch: u64,
    /// Where its last send went: most producers have one destination. It has the right to write there.
    pub(crate) last_target: Option<(String, Target)>,
    /// What waits since sends of it found no room.
    pub(crate) waiting: Vec<Waiting>,
    /// It is read no further until nothing waits.
    pub(crate) is_held: bool,
    /// Its session ends because something was refused: nothing that came behind that is done.
    pub(crate) is_over: bool,
    pub(crate) received: throughput::Throughput,
    pub(crate) delivered: throughput::Throughput,
}

impl Connection {
    /// What waits since this turn, if it still does.
    pub(crate) fn waiting_since(&self, turn: flow::Turn) -> Option<&Waiting> {
        self.waiting.iter().find(|waiting| waiting.turn == turn)
    }
}

/// Where a subscription's messages come from.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Source {
    Feed(Key<Feed>),
    Topic(Key<Topic>),
    Browse(Key<Feed>),
    /// Several of them: each message knows from which it is.
    Several,
}

impl Source {
    /// Whether messages come from this queue or topic by itself.
    pub(crate) fn is_of(self, target: Target) -> bool {
        match (self, target) {
            (Self::Feed(key) | Self::Browse(key), Target::Queue(queue)) => key == queue,
            (Self::Topic(key), Target::Topic(topic)) => key == topic,
            (Self::Feed(_) | Self::Browse(_) | Self::Topic(_) | Self::Several, _) => false,
        }
    }
}

/// How far a browser is.
#[derive(Debug)]
pub(crate) struct Browse {
    /// It shows only messages with this priority, if the queue delivers by priority.
    pub(crate) level: Option<usize>,
    /// The next sequence to read.
    pub(crate) cursor: u64,
    /// The first sequence that it will not see.
    pub(crate) end: u64,
    /// The read under way, and where it ends.
    pub(crate) loading: Option<(u64, u64)>,
    /// Other queues, or other priorities, that come after this one.
    pub(crate) rest: VecDeque<(Key<Feed>, Browse)>,
    pub(crate) has_ended: bool,
}

impl Browse {
    /// Leaves nothing more to read.
    pub(crate) fn skip_rest(&mut self) {
        self.cursor = self.end;
        for (_, later) in &mut self.rest {
            later.cursor = later.end;
        }
    }
}

/// What a subscription has to do with a [`Bundle`].
#[derive(Debug, Clone, Copy)]
struct Share {
    /// Whose credit it uses: that of the bundle's subscription, which may be itself.
    head: Key<Subscription>,
    /// It is in the bundle's line.
    waits: bool,
}

/// A consumer's interest in a destination.
#[derive(Debug)]
pub(crate) struct Subscription {
    pub(crate) connection: Key<Connection>,
    pub(crate) connection_id: ConnectionId,
    pub(crate) id: SubscriptionId,
    /// Its own name, if it has one.
    pub(crate) name: Option<String>,
    pub(crate) source: Source,
    /// Which messages of a feed it gets.
    pub(crate) lane: Lane,
    /// It comes before those with a lower one.
    pub(crate) priority: i8,
    /// Its priority in the ring of its feed, which the feed's policy derives from `priority`.
    pub(crate) rank: i64,
    /// It wants to be the only one that gets any.
    pub(crate) is_exclusive: bool,
    /// It gets nothing but advisories: small, shared by all who hear them, and acknowledged late.
    pub(crate) hears_advisories: bool,
    /// Whose messages it leaves out: its own connection's, if it wants that.
    pub(crate) leaves_out: Option<Key<Connection>>,
    /// Which of a topic, or of a queue that it browses.
    pub(crate) selector: Option<Arc<Selector>>,
    pub(crate) mode: AcknowledgeMode,
    pub(crate) credit: Credit,
    pub(crate) prefetch_policy: PrefetchPolicy,
    pub(crate) supply: pacing::Supply,
    /// Nothing follows this delivery while it is outstanding.
    isolated: Option<DeliveryId>,
    /// Its outstanding deliveries that take no room in its client.
    handed_over: HandedOver,
    /// Owed when it has used its credit, or nothing more comes for it.
    pub(crate) drained: Option<Receipt>,
    /// What it acknowledged in a transaction that is rolled back stays with it.
    pub(crate) keeps_aborted: bool,
    pub(crate) outstanding: BTreeMap<DeliveryId, Entry>,
    /// Set once a JMS consumer has done more than acknowledge single messages.
    pub(crate) ranges: Option<Box<ranges::Ranges>>,
    /// Where it stands in its lane's ring, if it is there.
    pub(crate) standing: Option<Standing>,
    /// The same among those who want to be the only one.
    pub(crate) exclusive_standing: Option<Standing>,
    /// Its turn among its connection's blocked ones, if it is one.
    blocked: Option<Turn>,
    /// Copies that wait for credit: of topics and browsers.
    pub(crate) pending: Pending,
    pub(crate) pending_max: PendingLimits,
    /// Copies that were dropped because it was too slow.
    pub(crate) dropped: u64,
    /// Copies that came.
    pub(crate) arrived: u64,
    /// Deliveries that it has been given.
    pub(crate) dispatched: u64,
    pub(crate) browse: Option<Box<Browse>>,
    pub(crate) usage: ConsumerUsage,
    share: Option<Share>,
    /// If it is to several destinations.
    pub(crate) bundle: Option<Box<Bundle>>,
    /// The stream that it feeds, if it forwards to another broker.
    pub(crate) stream: Option<Key<Stream>>,
}

impl Subscription {
    fn new(new: NewSubscription, connection_id: ConnectionId) -> Self {
        Self {
            connection: new.connection,
            connection_id,
            id: new.id,
            name: new.name,
            source: new.source,
            lane: new.lane,
            priority: new.priority,
            rank: new.priority.into(),
            is_exclusive: new.is_exclusive,
            hears_advisories: new.hears_advisories,
            leaves_out: new.leaves_out,
            selector: new.selector,
            mode: new.mode,
            credit: Credit::Outstanding(new.credit),
            prefetch_policy: PrefetchPolicy::default(),
            supply: pacing::Supply::Unlimited,
            isolated: None,
            handed_over: HandedOver {
                last: DeliveryId(0),
                count: 0,
                bytes: 0,
            },
            drained: None,
            keeps_aborted: new.keeps_aborted,
            outstanding: BTreeMap::new(),
            ranges: None,
            standing: None,
            exclusive_standing: None,
            blocked: None,
            pending: Pending::default(),
            pending_max: new.pending_max,
            dropped: 0,
            arrived: 0,
            dispatched: 0,
            browse: new.browse.map(Box::new),
            usage: new.usage,
            share: None,
            bundle: None,
            stream: None,
        }
    }

    /// Where one of its deliveries came from.
    pub(crate) fn source_of(&self, entry: &Entry) -> Source {
        entry.source.unwrap_or(self.source)
    }

    /// Whether its selector, if it has one, takes a copy of this message.
    pub(crate) fn wants(&self, message: &Message) -> bool {
        wants(self.selector.as_deref(), message)
    }
}

/// Deliveries that are in the hands of an application, and still to be acknowledged.
#[derive(Debug)]
struct HandedOver {
    /// Up to this one.
    last: DeliveryId,
    count: usize,
    bytes: usize,
}

/// What a new subscription is made of.
#[derive(Debug)]
pub(crate) struct NewSubscription {
    pub(crate) connection: Key<Connection>,
    pub(crate) id: SubscriptionId,
    pub(crate) name: Option<String>,
    pub(crate) source: Source,
    pub(crate) lane: Lane,
    pub(crate) priority: i8,
    pub(crate) is_exclusive: bool,
    pub(crate) hears_advisories: bool,
    pub(crate) leaves_out: Option<Key<Connection>>,
    pub(crate) pending_max: PendingLimits,
    pub(crate) selector: Option<Arc<Selector>>,
    pub(crate) mode: AcknowledgeMode,
    pub(crate) credit: u32,
    pub(crate) keeps_aborted: bool,
    pub(crate) browse: Option<Browse>,
    pub(crate) usage: ConsumerUsage,
}

impl NewSubscription {
    /// One to several destinations that takes what they have, if nothing else is said.
    pub(crate) fn new(connection: Key<Connection>, subscribe: &Subscribe) -> Self {
        Self {
            connection,
            id: subscribe.subscription,
            name: subscribe.name.clone(),
            source: Source::Several,
            lane: Lane::All,
            priority: subscribe.priority,
            is_exclusive: subscribe.exclusive,
            hears_advisories: hears_only_advisories(subscribe),
            leaves_out: None,
            pending_max: PendingLimits::NONE,
            selector: None,
            mode: subscribe.mode,
            credit: subscribe.credit,
            keeps_aborted: subscribe.keeps_aborted,
            browse: None,
            usage: ConsumerUsage::new(subscribe),
        }
    }
}

/// Where all together have everything, each may want more before it acknowledges any.
#[derive(Debug, Default)]
struct Standstill {
    /// How often this was looked at, and when that is due again.
    looks: u64,
    next_ms: u64,
    /// Goes on all the same.
    exempt: Option<Key<Connection>>,
}

/// All connections and subscriptions.
#[derive(Debug)]
pub(crate) struct Clients {
    pub(crate) connections: Slab<Connection>,
    pub(crate) by_id: BTreeMap<ConnectionId, Key<Connection>>,
    pub(crate) by_client_id: BTreeMap<String, ConnectionId>,
    pub(crate) by_name: BTreeMap<String, Key<Connection>>,
    pub(crate) subscriptions: Slab<Subscription>,
    last_delivery: u64,
    last_blocked: u64,
    /// Connections with a blocked subscription, while all together hold too much.
    starved: BTreeMap<Turn, Key<Connection>>,
    /// See [`is_favoured`](Self::is_favoured).
    favoured: Option<Key<Connection>>,
    standstill: Standstill,
    suspects: broken::Suspects,
    pub(crate) crashes: crashes::Crashes,
    pub(crate) drain: pacing::Drain,
}

impl Clients {
    /// Those of the master of this epoch.
    pub(crate) fn new(epoch: u64) -> Self {
        Self {
            connections: Slab::new(),
            by_id: BTreeMap::new(),
            by_client_id: BTreeMap::new(),
            by_name: BTreeMap::new(),
            subscriptions: Slab::new(),
            last_delivery: (epoch & EPOCH_MAX) << DELIVERY_BITS,
            last_blocked: 0,
            starved: BTreeMap::new(),
            favoured: None,
            standstill: Standstill::default(),
            suspects: broken::Suspects::default(),
            crashes: crashes::Crashes::default(),
            drain: pacing::Drain::default(),
        }
    }

    pub(crate) fn connect(
        &mut self,
        id: ConnectionId,
        (client_id, name, peer): (Option<String>, Option<String>, Peer),
        origin: Origin,
    ) -> Key<Connection> {
        if let Some(client_id) = &client_id {
            self.by_client_id.insert(client_id.clone(), id);
        }
        if let Some(name) = &name {
            self.crashes.reconnected(name);
        }
        let key = self.connections.insert(Connection {
            id,
            client_id,
            name: name.clone(),
            behavior: Behavior::of(peer.kind, origin.compatibility),
            peer,
            rights: None,
            origin,
            mqtt: None,
            connected_ms: 0,
            subscriptions: BTreeMap::new(),
            advisory_subscriptions: 0,
            transactions: BTreeMap::new(),
            left: BTreeSet::new(),
            temporaries: BTreeSet::new(),
            outstanding: 0,
            ahead_bytes: 0,
            acknowledged_at: 0,
            blocked: BTreeMap::new(),
            starved: None,
            last_batch: 0,
            last_target: None,
            waiting: Vec::new(),
            is_held: false,
            is_over: false,
            received: throughput::Throughput::default(),
            delivered: throughput::Throughput::default(),
        });
        self.by_id.insert(id, key);
        self.by_name.extend(name.map(|name| (name, key)));
        key
    }

    /// Forgets a connection, whose subscriptions are gone already. Gives its temporary destinations.
    pub(crate) fn disconnect(&mut self, key: Key<Connection>) -> BTreeSet<String> {
        let Some(connection) = self.connections.remove(key) else {
            return BTreeSet::new();
        };
        assert!(
            connection.subscriptions.is_empty(),
            "its subscriptions ended before"
        );
        if let Some(turn) = connection.starved {
            self.starved.remove(&turn);
        }
        self.by_id.remove(&connection.id);
        if let Some(client_id) = &connection.client_id {
            self.by_client_id.remove(client_id);
        }
        if let Some(name) = &connection.name {
            self.by_name.remove(name);
        }
        connection.temporaries
    }

    pub(crate) fn subscribe(
        &mut self,
        new: NewSubscription,
        memory: &mut Memory,
    ) -> Key<Subscription> {
        memory.selectors += Selector::bytes(new.selector.as_ref());
        let connection = &mut self.connections[new.connection];
        let id = new.id;
        connection.advisory_subscriptions += usize::from(new.hears_advisories);
        let subscription = Subscription::new(new, connection.id);
        let key = self.subscriptions.insert(subscription);
        connection.subscriptions.insert(id, key);
        key
    }

    /// Takes a subscription out; what it holds is the caller's to give back.
    pub(crate) fn unsubscribe(
        &mut self,
        key: Key<Subscription>,
        memory: &mut Memory,
    ) -> Option<Subscription> {
        let subscription = self.subscriptions.remove(key)?;
        memory.selectors -= Selector::bytes(subscription.selector.as_ref());
        let connection = &mut self.connections[subscription.connection];
        connection.subscriptions.remove(&subscription.id);
        connection.advisory_subscriptions -= usize::from(subscription.hears_advisories);
        if let Some(turn) = subscription.blocked {
            connection.blocked.remove(&turn);
        }
        let entries = subscription.outstanding.values();
        let bytes: usize = entries.map(Entry::outstanding_bytes).sum();
        connection.outstanding -= subscription.outstanding.len();
        connection.ahead_bytes -= bytes - subscription.handed_over.bytes;
        memory.outstanding -= bytes;
        Some(subscription)
    }
}

pub(crate) fn hears_only_advisories(subscribe: &Subscribe) -> bool {
    Address::parse_all(&subscribe.destination, usize::MAX).is_ok_and(|all| {
        all.iter()
            .all(|one| one.is_advisory_topic() && is_small_advisory(one.name))
    })
}

/// Whether what such a topic has is small. Advisories about messages hold what these say.
fn is_small_advisory(topic: &str) -> bool {
    let kind = topic.strip_prefix(ADVISORIES);
    kind.is_some_and(|kind| !["Message", "*", ">"].iter().any(|of| kind.starts_with(of)))
}
